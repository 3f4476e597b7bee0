// The dialogs that retry and resolve transactions.
import { post } from "./api.js";
import { h } from "./dom.js";
import { count, number } from "./format.js";
import { dialog, field, reasonField, select } from "./forms.js";
import { badge, manual, notice, table } from "./widgets.js";

/**
 * @param {ApiBulkResult} result
 * @param {string} outcome
 */
function report(result, outcome) {
  const items = result.items ?? [];
  return [
    notice(result.failed ? "bad" : "good", `${number(items.length - result.failed)} of ${count(items.length, "transaction")} ${outcome}`),
    ...items.filter((item) => item.warning).map((item) => notice("bad", `${item.gid}: ${item.warning}`)),
    table(["Gid", "Result"], items.toSorted((a, b) => Number(!a.error) - Number(!b.error)).map((item) => [h("span", { class: "mono" }, item.gid), item.error ?? badge(item.status ?? "")])),
  ];
}

/**
 * @param {string[]} gids
 * @param {() => void} changed
 */
export function retry(gids, changed) {
  dialog(`Retry ${count(gids.length, "transaction")}`, h("p", {}, "Lockstep repeats their pending calls now and resumes stopped ones. No decision changes."),
    [{ label: "Retry", class: "primary" }], async () => report(await post("transactions/retry", { gids }).finally(changed), "retried."));
}

/**
 * @param {string[]} gids
 * @param {() => void} changed
 */
export function resolve(gids, changed) {
  const decision = select("decision", [["", "Choose…"], ["commit", "Commit"], ["abort", "Abort"]], "");
  decision.required = true;
  dialog(`Resolve ${count(gids.length, "transaction")}`, [
    notice("warn", h("span", {}, "A decision is final. The failed region may already have told the client an outcome."), manual("runbooks/in-doubt.md")),
    field("Decision", decision), reasonField(),
  ], [{ label: "Check only", name: "check" }, { label: "Resolve", name: "resolve", class: "danger" }], async (data, button) => {
    const body = { gids, decision: data.decision, reason: data.reason };
    if (button !== "resolve") return report(await post("transactions/resolve", { ...body, dry_run: true }), "can take this decision. Nothing was changed.");
    return report(await post("transactions/resolve", body).finally(changed), "resolved.");
  });
}
