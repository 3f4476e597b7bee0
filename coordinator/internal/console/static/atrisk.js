// Shows and changes what a failed region's accounts may spend.
import { post } from "./api.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { change, dialog, field, input, reasonField, select, typedConfirmation } from "./forms.js";
import { notice } from "./widgets.js";

/** @import { Context } from "./api.js" */

/**
 * The first is the default, as in the CLI.
 * @type {Array<[string, string]>}
 */
export const policies = [["block", "Block spending"], ["limit", "Limit spending"], ["allow", "Allow spending"]];

/**
 * @param {string} region
 * @param {ApiAtRisk} current
 */
function edit(region, current) {
  const policy = select("at_risk", policies, current.policy);
  const cap = input("cap", { type: "number", min: 1, required: true, value: current.cap, disabled: current.policy !== "limit" });
  policy.addEventListener("input", () => (cap.disabled = policy.value !== "limit"));
  dialog(`Change the at-risk policy of ${region}`, [
    h("p", {}, `The replicas may lack the last payments of ${region}. An account can be overdrawn by as much as you let it spend.`),
    field("Until it recovers", policy), field("Limit per account", cap, "In minor units. Earlier debits under a limit count."), reasonField(), typedConfirmation(region),
  ], [{ label: "Preview", name: "preview" }, { label: "Approve for another admin", name: "approve" }, { label: "Change policy", name: "change", class: "danger" }], async (data, button) => {
    const approve = button === "approve";
    const preview = !approve && button !== "change";
    /** @type {ApiAtRisk} */
    const result = await post("recovery/at-risk", { ...data, from: region, cap: Number(data.cap ?? 0), approve, dry_run: preview });
    const outcome = preview ? "Nothing was changed." : approve ? "Approved. Another admin can set it within 15 minutes." : "Every participant now enforces it.";
    return notice("info", `With this policy: ${result.refuses} ${outcome}`);
  });
}

/**
 * @param {Context} context
 * @param {ApiRegion} region
 */
export const atRiskNotices = (context, region) => (region.at_risk ?? []).map((risk) => notice(risk.policy === "block" || risk.differing ? "bad" : "warn",
  h("span", {}, h("strong", {}, `At-risk policy of ${count(risk.slots, "slot")}: ${risk.policy}. `), risk.refuses, risk.differing && ` It is not in force at ${risk.differing.join(", ")}; set it again.`),
  change(context, "Change policy…", { click: () => edit(region.region, risk) })));
