// The commands with which an operator steers --survive region.
import { link, post } from "./api.js";
import { h } from "./dom.js";
import { change, checkbox, dialog, field, reasonField, select } from "./forms.js";
import { notice } from "./widgets.js";

/** @import { Context } from "./api.js" */

/**
 * Opens a dialog that shows an order's effect, and records the order only when it is submitted again with that effect on screen.
 * @param {string} title
 * @param {string} path
 * @param {Node[]} fields
 * @param {(values: Record<string, string>) => Record<string, unknown>} request
 */
function order(title, path, fields, request) {
  let previewed = "";
  dialog(title, [fields, reasonField()], [{ label: "Continue", name: "continue", class: "primary" }], async (data) => {
    const body = request(data);
    const isPreview = previewed !== JSON.stringify(body);
    /** @type {ApiOrder} */
    const result = await post(path, { ...body, why: data.reason, dry_run: isPreview });
    previewed = isPreview ? JSON.stringify(body) : "";
    return isPreview ? notice("warn", `${result.effect} Nothing was changed yet. Continue to confirm.`) : notice("good", "The order is recorded. The overview shows its progress.");
  });
}

/**
 * @param {Context} context
 * @param {ApiSurvival | undefined} survival
 * @returns {Node[]}
 */
export function orderButtons(context, survival) {
  if (!survival?.regions) return [];
  const drained = Object.keys(survival.drains ?? {});
  const isOff = survival.automation_off === true;
  const drain = () => order("Drain a region", "drains",
    [field("Region", select("region", context.regions, null)), checkbox("keep_out", "Keep it out, even if no other region can serve", false)],
    (data) => ({ region: data.region, keep_out: Boolean(data.keep_out) }));
  const giveBack = () => order("Return a region", "returns", [field("Region", select("region", context.regions, drained[0] ?? null))], (data) => ({ region: data.region }));
  const automation = `Turn automation ${isOff ? "on" : "off"}`;
  return [
    h("button", { type: "button", click: () => (location.hash = link("failover")) }, "Fail over…"),
    change(context, "Drain…", { click: drain }),
    change(context, "Return…", { click: giveBack }),
    change(context, `${automation}…`, { click: () => order(automation, "automation", [], () => ({ on: isOff })) }),
  ];
}
