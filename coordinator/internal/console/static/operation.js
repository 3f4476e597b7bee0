import { get, link, post } from "./api.js";
import { atRiskNotices } from "./atrisk.js";
import { h } from "./dom.js";
import { count, duration, number, sentence, time } from "./format.js";
import { change, checkbox, dialog, reasonField } from "./forms.js";
import { actionLink, badge, card, empty, facts, live, manual, notice, page, table } from "./widgets.js";

/** @import { Context } from "./api.js" */

const changes = {
  pause: "The operation stops before its next batch.",
  resume: "This coordinator continues the operation. That is safe even if another process still drives it.",
  abort: "No more slots are taken. A handover rolls back its current batch. Slots that have moved stay.",
};

/** @type {Record<string, string>} */
const slotSteps = { take: "Raised the epochs of", bind: "Sealed the replicated history of", serve: "Started serving", drain: "Drained", give: "Transferred", undo: "Rolled back" };

/** @param {FailoverRun} run */
const ended = (run) => run.status === "done" || run.status === "aborted";

/** @param {ConductEntry} step */
function stepText(step) {
  const slots = /^slots \[([\d ]+)\]$/.exec(step.text ?? "")?.[1];
  return slots ? `${slotSteps[step.act] ?? ""} ${count(slots.split(" ").length, "slot")}` : step.text?.replace(/(plan [0-9a-f]{16})[0-9a-f]+/, "$1");
}

/** @param {ConductEntry[]} steps */
export const auditTable = (steps) => table(["Time", "Who", "Action", "Details"], steps.map((step) => [time(step.at), step.who, step.act, h("span", { class: "lines" }, stepText(step))]));

/**
 * @param {Context} context
 * @param {FailoverRun} run
 */
function outcome(context, { plan }) {
  const policy = plan.loss && live(context.signal, () => get("status", context.signal),
    (/** @type {ApiStatus} */ status) => (status.regions ?? []).filter((r) => r.region === plan.from).flatMap((r) => atRiskNotices(context, r)), 3000);
  return live(context.signal, () => get(`operations/${encodeURIComponent(plan.id)}/outcome`, context.signal), (/** @type {ApiOutcome} */ result) => [
    result.ok ? notice("good", h("span", {}, plan.loss ? "The failover is complete." : `The ${plan.kind} is complete, and the moved accounts are usable.`), actionLink(result.next), plan.loss && h("a", { href: link("recovery") }, "Open recovery"))
      : notice("bad", h("span", { class: "lines" }, sentence(result.problem ?? "")), actionLink(result.next), manual("runbooks/handover-stuck.md")),
    policy,
    result.next?.kind === "in_doubt" && result.next.note && notice("warn", `Transactions in doubt: ${result.next.note}.`),
    plan.loss?.on_switch && notice("warn", "This failover has a traffic switch command, which only the CLI runs. If the steps do not include “switched”, run lockstep region resume."),
  ], (result) => (result.ok ? 0 : 3000));
}

/**
 * @param {Context} context
 * @param {string} id
 */
function progress(context, id) {
  const path = `operations/${encodeURIComponent(id)}`;
  /** @type {HTMLElement | undefined} */
  let checked;
  const button = (/** @type {keyof typeof changes} */ name, /** @type {FailoverPlan} */ plan) => change(context, `${sentence(name)}…`, { click: () =>
    dialog(`${sentence(name)} the ${plan.kind}`, [h("p", {}, changes[name]), reasonField(), name === "abort" && plan.loss && checkbox("leave", "The target has also failed: leave the taken slots for another failover")],
      [{ label: sentence(name), class: "primary" }], async (data) => void (await post(`${path}/${name}`, { why: data.reason, leave: Boolean(data.leave) }))) });
  return live(context.signal, () => get(path, context.signal), (/** @type {ApiProgress} */ { run, steps }) => {
    const { plan } = run;
    const moved = (run.batches ?? []).reduce((sum, batch) => sum + (batch.slots?.length ?? 0), 0);
    const total = (plan.slots?.length ?? 0) * (plan.kind === "drill" ? 2 : 1);
    const last = steps?.at(-1);
    if (ended(run)) checked ??= outcome(context, run);
    return [
      checked, last?.act === "stalled" && notice("bad", h("span", {}, sentence(last.text ?? "")), manual("runbooks/handover-stuck.md")),
      card(`${sentence(plan.kind)} from ${plan.from} to ${plan.to}`,
        h("progress", { max: total, value: moved, "aria-label": "Slots moved" }),
        facts([["Status", badge(run.status)], ["Moved", `${number(moved)} of ${count(total, "slot")}`], ["Started", time(run.begun)], ["By", plan.who],
          run.ended !== undefined && ["Took", duration(run.ended - run.begun)], ["Reason", plan.why]]),
        !ended(run) && h("div", { class: "actions" }, run.status === "running" && !plan.loss && button("pause", plan), button("resume", plan), button("abort", plan))),
      card("Steps", auditTable((steps ?? []).toReversed())),
    ];
  }, ({ run, steps }) => (ended(run) && steps?.some((step) => step.act === run.status) ? 0 : 1000));
}

/** @param {Context} context */
export function operation(context) {
  const id = context.params.get("id");
  if (id) return page("Operation", h("span", { class: "mono" }, id), progress(context, id));
  return page("Operation", "", live(context.signal, () => get("status", context.signal), (/** @type {ApiStatus} */ status) => {
    if (status.operation) location.replace(link("operation", { id: status.operation.plan.id }));
    return card("", empty("No operation is in progress. ", h("a", { href: link("audit") }, "See earlier operations")));
  }));
}
