import { get, query } from "./api.js";
import { h } from "./dom.js";
import { duration, number, sentence, time } from "./format.js";
import { change } from "./forms.js";
import { resolve, retry } from "./transactionactions.js";
import { accountText, elapsed, labels, nextRetry } from "./transactions.js";
import { badge, card, empty, facts, live, manual, notice, page, table } from "./widgets.js";

/** @import { Context } from "./api.js" */

/** @param {AdminBranch} branch */
const branchRow = (branch) => [
  branch.id, branch.op, badge(branch.status), number(branch.attempts),
  [h("span", { class: "mono" }, branch.url), branch.last_error && h("p", { class: "error lines" }, branch.last_error),
    branch.next_at !== undefined && h("p", { class: "muted" }, "Next attempt: ", time(branch.next_at)), branch.payload && h("pre", { "aria-label": "Payload" }, branch.payload)],
];

/**
 * @param {AdminMoment} moment
 * @param {number} began
 */
const momentRow = (moment, began) => [
  time(moment.at, { hour: "numeric", minute: "numeric", second: "numeric", fractionalSecondDigits: 3 }), began ? `+${duration(Math.max(0, moment.at - began))}` : "",
  moment.branch ? `${sentence(moment.op ?? "")} of branch ${moment.branch}, attempt ${moment.attempt}` : h("strong", {}, sentence(moment.what)),
  moment.outcome ? badge(moment.outcome) : moment.what === "missing" && badge("unknown"), moment.took_us ? duration(moment.took_us / 1000) : "", h("span", { class: "lines" }, moment.text),
];

/** @param {Context} context */
export function transaction(context) {
  const gid = context.params.get("gid") ?? "";
  const view = live(context.signal, () => get("transaction" + query({ gid }), context.signal), (/** @type {AdminTransaction} */ tx) => [
    tx.status === "in-doubt" && notice("bad", h("span", {}, "A failed region may have decided this transaction. It keeps its holds until that region returns or you resolve it."), manual("runbooks/in-doubt.md")),
    card("", facts([
      ["Status", badge(tx.status)], ["Mode", tx.mode], ["Slot", tx.slot], ["Epoch", tx.epoch], ["Began", time(tx.begun_at)],
      tx.region !== undefined && ["Region", tx.region], tx.fails > 0 && !tx.finished_at && ["Next retry", nextRetry(tx)],
      tx.labels !== undefined && ["Labels", labels(tx).join(", ")], tx.accounts !== undefined && ["Accounts", tx.accounts?.map(accountText).join(", ")],
      tx.caller !== undefined && ["Caller", tx.caller], tx.tenant !== undefined && ["Tenant", tx.tenant],
      tx.finished_at !== undefined && ["Duration", duration(elapsed(tx))], tx.reason !== undefined && ["Reason", tx.reason],
    ]), !tx.finished_at && h("div", { class: "actions" },
      change(context, "Retry now", { click: () => retry([gid], view.reload) }),
      tx.status === "in-doubt" && change(context, "Resolve…", { click: () => resolve([gid], view.reload) }))),
    card("Branches", tx.branches?.length ? table(["Branch", "Operation", "Status", "Attempts", "URL and payload"], tx.branches.map(branchRow))
      : empty(tx.bodies ? "This transaction has no branches." : "Only the outcome of this transaction is still kept."),
    context.session.role === "viewer" && h("p", { class: "muted" }, "Payloads and error texts are masked for viewers.")),
    card("Timeline", table(["Time", "Offset", "Event", "Outcome", "Took", "Details"], (tx.timeline ?? []).map((moment) => momentRow(moment, tx.begun_at)))),
  ], (tx) => (tx.finished_at ? 0 : 2000));
  return page("Transaction", h("span", { class: "mono" }, gid), view);
}
