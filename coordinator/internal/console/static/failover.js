import { link, post } from "./api.js";
import { policies } from "./atrisk.js";
import { fill, h } from "./dom.js";
import { amount, count, duration, number, posting, sentence, slotList } from "./format.js";
import { change, checkbox, field, form, input, reasonField, run, select, typedConfirmation } from "./forms.js";
import { card, facts, manual, notice, page, table } from "./widgets.js";

/** @import { Context } from "./api.js" */

/** @type {Array<[string, string]>} */
const fencing = [["", "Not needed with --survive region"], ["power", "Its machines are off"], ["network", "Its network is isolated"], ["quorum", "Its etcd has lost quorum permanently"], ["may_spend", "Not fenced: it may still spend"]];

/** @param {ApiFailoverPlan} planned */
function exposure({ plan, exposure: x, will_block: blocked, unserved, stranded, refuses }) {
  const open = Object.entries(x.tries ?? {});
  /** @type {Map<string, number>} */
  const held = new Map();
  for (const branch of open.flatMap(([, branches]) => branches ?? [])) {
    if (branch.debit && branch.state === "tried") held.set(branch.currency, (held.get(branch.currency) ?? 0) + branch.amount);
  }
  const warnings = [
    refuses && `${refuses} You can change this policy after the failover.`,
    x.unasked && `These participants did not answer: ${x.unasked.join(", ")}.`,
    x.unfenced && `These participants cannot list their open transactions: ${x.unfenced.join(", ")}.`,
    blocked && `${count(blocked.length, "account")} will stay blocked until repaired: ${blocked.slice(0, 10).map((p) => p.account).join(", ")}.`,
    unserved && `The failover also completes ${slotList(unserved)} of an aborted failover.`,
    stranded && `The failover also promotes the replicas of ${slotList(stranded)}, whose accounts did not follow a handover.`,
  ];
  return card("Exposure",
    facts([["Slots", number(plan.slots?.length ?? 0)], ["Unfinished at participants", count(open.length, "transaction")],
      ["Debits on hold", held.size ? [...held].map(([currency, sum]) => amount(sum, currency)).join(", ") : "None"], ["Safe in the arbiter", count(x.decisions, "decision")]]),
    warnings.map((text) => text && notice("warn", text)),
    table(["Surviving region", `Last heartbeat of ${plan.from}`, "Open then", "Unpublished decisions", "Events not received"], Object.entries(x.views ?? {}).map(([region, view]) =>
      (view.error || view.heard_ms < 0 ? [region, view.error ?? "Never", "–", "–", "–"] : [region, `${duration(view.heard_ms)} ago`, number(view.open), number(view.unpublished), number(view.unapplied)]))),
    h("p", { class: "muted" }, `Regional transactions that ${plan.from} decided after its last heartbeat may be lost or left in doubt.`),
    h("ul", {}, (x.placements ?? []).map((line) => h("li", {}, sentence(line)))),
    open.length > 0 && h("details", {}, h("summary", {}, open.length > 50 ? "The first 50 unfinished transactions" : "Unfinished transactions"),
      table(["Gid", "Branches"], open.slice(0, 50).map(([gid, branches]) => [h("span", { class: "mono" }, gid),
        (branches ?? []).map((b) => h("div", {}, `${b.participant}, ${b.state}${b.account ? ": " + posting(b) : ""}`))]))));
}

/**
 * @param {Context} context
 * @param {ApiFailoverRequest} request
 * @param {ApiFailoverPlan} planned
 */
function confirmation(context, request, { hash, policy, approvals, complete, ends_protection: endsProtection }) {
  const output = h("div");
  const approver = approvals?.find((approval) => approval.who !== context.session.name)?.who;
  const waiting = notice("info", "A second admin must approve this plan. Send them this page's address. Once they have approved, start the failover here.");
  return card("Confirm", form((data, button) => run(output, "Checking the plan again…", async () => {
    const body = { ...request, why: data.reason, plan: hash, confirm_region: data.confirm_region };
    if (button === "approve") {
      await post("failovers/approvals", body);
      waiting.remove();
      return notice("good", "Approved. Another admin can start this plan within 15 minutes.");
    }
    /** @type {ApiStarted} */
    const started = await post("failovers", body);
    location.hash = link("operation", { id: started.operation });
    return null;
  }),
  endsProtection && notice("bad", endsProtection),
  !complete && notice("warn", `A failover cannot be undone or paused. Lockstep does not verify that ${request.from} is fenced.`),
  policy.require_approval && (approver ? notice("good", `Approved by ${approver}.`) : waiting),
  policy.mfa_within_ms > 0 && notice("info", h("span", {}, `You need a multi-factor login from the last ${duration(policy.mfa_within_ms)}.`), h("a", { href: "../auth/login?mfa=1", target: "_blank" }, "Sign in again")),
  h("div", { class: "fields" }, reasonField(), typedConfirmation(request.from)), output,
  h("div", { class: "actions" }, policy.require_approval && !approver && change(context, "Approve for another admin", { type: "submit", name: "approve" }),
    change(context, `Fail over ${request.from} to ${request.to}`, { type: "submit", name: "start", class: "danger" }), h("span", { class: "muted mono" }, `plan ${hash}`))));
}

/** @param {Context} context */
export function failover(context) {
  const { params, regions, info } = context;
  const output = h("div", { class: "stack" });
  const fenced = select("fenced", fencing, params.get("fenced"));
  const atRisk = select("at_risk", policies, params.get("at_risk"));
  const cap = input("cap", { type: "number", min: 1, required: true, value: params.get("cap") ?? "" });
  const settings = form((data) => run(output, "Measuring the exposure…", async () => {
    history.replaceState(null, "", link("failover", data));
    const request = {
      from: data.from ?? "", to: data.to ?? "", slots: data.slots ?? "", at_risk: data.at_risk ?? "", cap: Number(data.cap ?? 0),
      ...(data.fenced === "may_spend" ? { may_spend: true } : { fenced_by: data.fenced ?? "" }),
      although_it_answers: Boolean(data.answers), although_unsettled: Boolean(data.unsettled),
    };
    /** @type {ApiFailoverPlan} */
    const planned = await post("failovers/plan", request);
    if (!planned.complete && !data.fenced) return notice("bad", "This failover can lose commits. Choose how you fenced the region.");
    const summary = planned.complete ? card("A complete failover", h("p", {}, planned.refuses ?? "")) : exposure(planned);
    return [summary, confirmation(context, request, planned)];
  }),
  h("div", { class: "fields" },
    field("Failed region", select("from", regions, params.get("from") ?? regions.find((region) => region !== info.region))),
    field("Target region", select("to", regions, params.get("to") ?? info.region)),
    field("How you fenced it", fenced), field("Until it recovers", atRisk), field("Limit per account", cap, "In minor units, such as cents")),
  h("details", { open: ["slots", "answers", "unsettled"].some((name) => params.has(name)) }, h("summary", {}, "Advanced"),
    h("div", { class: "fields" }, field("Slots", input("slots", { value: params.get("slots") ?? "", placeholder: "All, or 0-31,40" }))),
    checkbox("answers", "Continue although the failed region answers", params.has("answers")),
    checkbox("unsettled", "Continue although an earlier failover has not recovered", params.has("unsettled"))),
  h("div", { class: "actions" }, change(context, "Review exposure", { type: "submit", class: "primary" }), h("span", { class: "muted" }, context.locked || "This changes nothing.")));
  cap.disabled = atRisk.value !== "limit";
  settings.addEventListener("input", () => {
    cap.disabled = atRisk.value !== "limit";
    fill(output); // The plan on screen must match the settings.
  });
  return page("Failover", ["Force a failed region's slots over to another region. Only the arbiter and the target must be reachable. ", manual("runbooks/region-lost.md")], card("", settings), output);
}
