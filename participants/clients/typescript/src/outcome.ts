// Reads a transaction's decision from a coordinator's answer.

import { decodeObject, type Json } from "./json.js";

const phases = ["PHASE_PREPARED", "PHASE_RUNNING", "PHASE_COMMITTING", "PHASE_COMMITTED", "PHASE_ABORTING", "PHASE_ABORTED"] as const;
const codes = [
  "below_min", "above_max", "column_full", "other_value", "locked", "account_closed", "account_not_open", "account_not_empty",
  "account_at_risk", "column_not_adopted", "rejected_value", "invalid_argument", "refused",
] as const;

export type Phase = (typeof phases)[number];

/** Lockstep's own codes. A participant may have others. */
export type RefusalCode = (typeof codes)[number];

export interface Refusal {
  readonly code: RefusalCode | (string & {});
  readonly message: string;
  /** Empty if several branches have refused, or if only the outcome is still kept. */
  readonly branch: string;
}

/** A transaction's state. Test committed and aborted: a repeat of a long-committed transaction has an aborted phase. */
export interface Outcome {
  readonly gid: string;
  readonly phase: Phase;
  readonly committed: boolean;
  readonly aborted: boolean;
  readonly reason: string;
  readonly cause: string;
  readonly refusal?: Refusal;
}

interface Answer {
  gid?: string;
  phase?: Phase;
  reason?: string;
  labels?: Record<string, string>;
  branches?: { id: string; try_status?: string }[];
}

const refusedPattern = /^url:\S* return failed: (.*)/s;
const rejectedPattern = /^branch (\S+) rejected its try: (.*)/s;
// A message can quote a user's input, so nothing less than this whole text counts as a commit.
const alreadyCommitted = "already_committed: this branch was confirmed before, and its details have expired; it was not run again";

/** Returns undefined if the answer is not a transaction. */
export function outcomeOf(answer: Json): Outcome | undefined {
  const { gid, phase, reason = "", labels = {}, branches = [] } = answer as Answer;
  if (gid === undefined || phase === undefined || !phases.includes(phase)) {
    return undefined;
  }
  if (phase !== "PHASE_ABORTING" && phase !== "PHASE_ABORTED") {
    return { gid, phase, committed: phase === "PHASE_COMMITTING" || phase === "PHASE_COMMITTED", aborted: false, reason: "", cause: "" };
  }
  const label = labels["lockstep.abort_cause"] ?? "unspecified";
  const cause = label === "unspecified" ? causeInText(reason) : label;
  const outcome = { gid, phase, committed: false, aborted: true, reason, cause };
  const [, branch, message = ""] = rejectedPattern.exec(reason) ?? [];
  if (branch !== undefined) {
    return { ...outcome, cause: "invalid_argument", refusal: { code: "invalid_argument", message, branch } };
  }
  if (cause === "already_committed") {
    return { ...outcome, committed: true, aborted: false };
  }
  if (cause === "timed_out" || cause === "aborted") {
    return outcome;
  }
  const [refused, another] = branches.filter((state) => state.try_status === "refused");
  return { ...outcome, refusal: { code: cause, message: explain(reason).message, branch: refused && !another ? refused.id : "" } };
}

function causeInText(reason: string): string {
  if (!refusedPattern.test(reason)) {
    return reason.startsWith("Timeout after ") ? "timed_out" : "aborted";
  }
  const { message, code } = explain(reason);
  return message === alreadyCommitted ? "already_committed" : code || "refused";
}

/** Returns the participant's message in a reason, and the code that it names or "". */
export function explain(reason: string): { message: string; code: string } {
  const text = refusedPattern.exec(reason)?.[1]?.trim() ?? reason;
  const body = decodeObject(text) ?? decodeObject(`${text}"}`) ?? {}; // The coordinator truncates a long body.
  const message = String(body.message ?? text).replace(/^refused: /, "");
  return { message, code: String(body.code || codes.find((code) => message.split(":")[0] === code) || "") };
}
