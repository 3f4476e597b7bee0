// The coordinators' native API.

import type { Response } from "./endpoint.js";
import { AbortedError, KeyReusedError, RefusedError, RequestRejectedError } from "./errors.js";
import { encode } from "./json.js";
import { type Outcome, outcomeOf } from "./outcome.js";
import { Regions, unexpected } from "./regions.js";
import { type CallOptions, positive, type Settings } from "./settings.js";
import { type Branch, branchFields, keyFields, type Message, messageFields } from "./transaction.js";

const api = "/lockstep.v1.Coordinator/";
const rejections = new Set(["invalid_argument", "already_exists", "failed_precondition", "not_found", "unauthenticated", "permission_denied"]);

export interface ExecuteOptions extends CallOptions {
  messages?: readonly Message[];
  /** The default is "decided", at which confirms may still be running. */
  wait?: "decided" | "settled" | "finished";
  durability?: "regional" | "global";
  labels?: Record<string, string>;
  /** Sent with every branch call. A repeat must have the same. */
  branchHeaders?: Record<string, string>;
  /** The coordinator aborts a transaction that is still undecided after this time. */
  abortAfterMs?: number;
  /** The coordinator waits this long (3 s by default) for the answer to each try, confirm, cancel or message, and then repeats that. */
  branchTimeoutMs?: number;
}

/** Runs transactions, with retries and failover to other regions. */
export class Client {
  private readonly regions: Regions;

  /** Takes the addresses of one deployment, nearest first, as a list or with commas between them. */
  constructor(urls: string | readonly string[], settings: Settings = {}) {
    this.regions = new Regions(urls, settings);
  }

  /**
   * Runs a transaction once for its key, and resolves only if it has committed.
   * Derive the key from your own data, so that a repeat after a crash has the same key. The key "{ann}order-7" runs in ann's home region.
   *
   * @throws RefusedError, another AbortedError, RequestRejectedError or OutcomeUnknownError
   */
  async execute(key: string, branches: readonly Branch[], options: ExecuteOptions = {}): Promise<Outcome> {
    const { messages = [], wait = "decided", durability, labels = {}, branchHeaders = {}, abortAfterMs, branchTimeoutMs } = options;
    const body = encode({
      ...keyFields(key),
      branches: branches.map(branchFields),
      messages: messages.map(messageFields),
      wait: `WAIT_${wait.toUpperCase()}`,
      labels,
      options: {
        headers: branchHeaders,
        durability: durability && `DURABILITY_${durability.toUpperCase()}`,
        timeout_ms: abortAfterMs === undefined ? undefined : Math.ceil(positive("abortAfterMs", abortAfterMs)),
        request_timeout_ms: branchTimeoutMs === undefined ? undefined : Math.ceil(positive("branchTimeoutMs", branchTimeoutMs)),
      },
    });
    const outcome = await this.regions.call({ method: "POST", path: `${api}Execute`, body, writes: true }, decision, options);
    if (outcome.aborted) {
      throw outcome.refusal ? new RefusedError(outcome, outcome.refusal) : new AbortedError(outcome);
    }
    return outcome;
  }

  /** Reads the transaction of a key, and executes nothing. Undefined does not exclude a request that is still in flight. */
  async lookup(key: string, options: CallOptions = {}): Promise<Outcome | undefined> {
    return this.regions.call({ method: "POST", path: `${api}Get`, body: encode(keyFields(key)), writes: false }, stateIfKnown, options);
  }

  /** Reads a transaction. It is undefined if the gid is unknown or its outcome has expired. */
  async get(gid: string, options: CallOptions = {}): Promise<Outcome | undefined> {
    return this.regions.call({ method: "POST", path: `${api}Get`, body: encode({ gid }), writes: false }, stateIfKnown, options);
  }
}

function state(response: Response): Outcome {
  const code = String(response.json.code);
  if (Math.floor(response.status / 100) === 4 && rejections.has(code)) {
    throw new (code === "already_exists" ? KeyReusedError : RequestRejectedError)(code, String(response.json.message ?? ""));
  }
  const outcome = response.status === 200 && outcomeOf(response.json);
  if (!outcome) {
    throw unexpected(response);
  }
  return outcome;
}

function stateIfKnown(response: Response): Outcome | undefined {
  return response.status === 404 && response.json.code === "not_found" ? undefined : state(response);
}

function decision(response: Response): Outcome {
  const outcome = state(response);
  if (!outcome.committed && !outcome.aborted) {
    throw unexpected(response);
  }
  return outcome;
}
