import { get, post } from "./api.js";
import { h } from "./dom.js";
import { change, checkbox, dialog, field, input, select } from "./forms.js";
import { componentBadge } from "./health.js";
import { badge, card, empty, live, manual, page, table } from "./widgets.js";

/** @import { Context } from "./api.js" */

/** @param {RegistryCapabilities | undefined} can */
function capabilities(can) {
  if (!can) return badge("not probed", "warn");
  const optional = { replicas: can.apply, "moves accounts": can.movable, "lists holds": can.tries, batches: can.batch };
  return h("span", { class: "badges" }, can.fenced ? badge("fenced", "good") : badge("unfenced", "warn"), Object.entries(optional).map(([name, has]) => has && badge(name)));
}

/**
 * @param {Context} context
 * @param {RegistryParticipant | undefined} p
 * @param {() => void} changed
 */
function edit(context, p, changed) {
  dialog(p ? `Change ${p.name}` : "Register a participant", [
    field("Name", input("name", { required: true, value: p?.name, readonly: Boolean(p) })),
    context.regions.map((region) => field(`Endpoint in ${region}`, input(`endpoint:${region}`, { value: p?.endpoints?.[region], placeholder: "https://host:port" }))),
    field("Placement", select("placement", [["", p?.placement ? "Unchanged" : "Infer it"], ["replicated", "Replicated: Lockstep keeps a replica in each region"],
      ["shared", "Shared: all regions use one database"], ["pinned", "Pinned: each account is in one region"]], p?.placement)),
    field("Account field", input("account_field", { value: p?.account_field }), "The field of the JSON payload that names the account"),
    field("Tenants", input("tenants", { value: p?.tenants?.join(", ") }), "The tenants that may use it, separated by commas, or * for all"),
    checkbox("force", "Accept lost capabilities, or a placement that may serve stale data"),
  ], [{ label: "Probe and save", class: "primary" }], async (data) => {
    const endpoints = Object.fromEntries(context.regions.map((region) => [region, data[`endpoint:${region}`]]).filter(([, url]) => url));
    const tenants = (data.tenants ?? "").split(",").map((name) => name.trim()).filter(Boolean);
    await post("participants", { name: data.name, endpoints, tenants, placement: data.placement, account_field: data.account_field, force: Boolean(data.force) }).finally(changed);
  });
}

/** @param {ApiStatus} status */
const health = (status) => table(["Region", "As its coordinators see them"], (status.regions ?? []).map((region) => [region.region, region.status
  ? (region.components ?? []).filter((c) => c.kind === "participant").map((c) => h("div", {}, componentBadge(c), " ", c.cause, " ", c.runbook && manual(c.runbook)))
  : badge("unknown")]));

/** @param {Context} context */
export function participants(context) {
  const list = live(context.signal, () => get("participants", context.signal), (/** @type {ApiParticipant[]} */ all) => (all.length
    ? table(["Name", "Placement", "Endpoints", "Capabilities", "Tenants", ""], all.map((p) => [
      h("strong", {}, p.name), p.placement ?? `${p.effective_placement} (inferred)`,
      context.regions.map((region) => h("div", {}, `${region}: `, p.endpoints?.[region] ? h("span", { class: "mono" }, p.endpoints[region]) : badge("none", "warn"))),
      capabilities(p.can), p.tenants?.join(", ") ?? badge("not restricted", "warn"),
      change(context, "Change…", { "aria-label": `Change ${p.name}`, click: () => edit(context, p, list.reload) })]))
    : empty("No participant is registered. Branches with absolute URLs still run, but their effects are not replicated.")), 10_000);
  return page("Participants", ["The services that transactions call, with an endpoint in each region. ", manual("regions.md#placements", "Placements")],
    card("Health", live(context.signal, () => get("status", context.signal), health, 3000)),
    card("", list, h("div", { class: "actions" }, change(context, "Register a participant…", { click: () => edit(context, undefined, list.reload) }))));
}
