import { link, post } from "./api.js";
import { fill, h } from "./dom.js";
import { count, duration, slotList } from "./format.js";
import { change, checkbox, field, form, input, reasonField, run, select, typedConfirmation } from "./forms.js";
import { card, checkTable, manual, notice, page } from "./widgets.js";

/** @import { Context } from "./api.js" */

const waivable = { lag: "Replication lag", version: "Different versions", clock: "Clock skew", kafka: "Kafka failures" };

/**
 * @param {Context} context
 * @param {ApiMoveRequest} request
 * @param {ApiMovePlan} planned
 */
function review(context, request, { plan, hash, checks, passed }) {
  const output = h("div");
  const start = (/** @type {Record<string, string>} */ data) => run(output, "Starting…", async () => {
    /** @type {ApiStarted} */
    const started = await post("moves", { ...request, plan: hash, why: data.reason });
    location.hash = link("operation", { id: started.operation });
  });
  const batches = Math.ceil((plan.slots?.length ?? 0) / plan.batch);
  return [
    card("Preflight", passed ? notice("good", `All ${count(checks?.length ?? 0, "check")} passed or were waived.`) : notice("bad", "The preflight failed. Nothing was moved."),
      h("details", { open: !passed }, h("summary", {}, "Checks"), checkTable(checks ?? []))),
    passed && card("Confirm", form(start,
      h("p", {}, `Move ${slotList(plan.slots ?? [])} from ${plan.from} to ${plan.to} in ${batches === 1 ? "one batch" : `${batches} batches`}. `,
        `Payments in a batch wait while it moves. A batch that takes longer than ${duration(plan.deadline_ms)} is rolled back.`),
      h("div", { class: "fields" }, reasonField(), typedConfirmation(plan.from)), output,
      h("div", { class: "actions" }, change(context, `Start ${plan.kind}`, { type: "submit", class: "primary" })))),
  ];
}

/** @param {Context} context */
export function handover(context) {
  const { params, regions } = context;
  const output = h("div", { class: "stack" });
  const settings = form((data) => run(output, "Running the preflight…", async () => {
    const request = { kind: data.kind ?? "", from: data.from ?? "", to: data.to ?? "", slots: data.slots ?? "", batch: Number(data.batch), waive: Object.keys(waivable).filter((name) => data[name]) };
    return review(context, request, await post("moves/plan", request));
  }),
  h("div", { class: "fields" },
    field("Kind", select("kind", [["handover", "Handover"], ["failback", "Failback to the original owner"]], params.get("kind"))),
    field("From", select("from", regions, params.get("from") ?? regions[0])), field("To", select("to", regions, params.get("to") ?? regions[1])),
    field("Slots", input("slots", { value: params.get("slots") ?? "", placeholder: "All, or 0-31,40" })),
    field("Slots per batch", input("batch", { type: "number", min: 1, max: 1024, value: 32, required: true }))),
  h("details", {}, h("summary", {}, "Waive checks"), Object.entries(waivable).map(([name, label]) => checkbox(name, label))),
  h("div", { class: "actions" }, h("button", { class: "primary" }, "Run preflight")));
  settings.addEventListener("input", () => fill(output)); // The plan on screen must match the settings.
  return page("Handover", ["Move slots between healthy regions without losing a transaction. ", manual("failover.md", "How it works")], card("", settings), output);
}
