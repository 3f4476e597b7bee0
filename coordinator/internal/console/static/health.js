// The state of each region's components and of the arbiter.
import { h } from "./dom.js";
import { number, percent } from "./format.js";
import { badge, table } from "./widgets.js";

/** @param {HealthComponent} c */
export const componentBadge = (c) => badge(`${[c.kind, c.name].filter(Boolean).join(" ")}: ${c.up ? "up" : "down"}`, c.up ? "good" : c.critical ? "bad" : "warn");

/**
 * A region is up only if its clients succeed and all of its components are up.
 * @param {ApiRegion} region
 * @returns {{label: string, tone: "good" | "info" | "warn" | "bad"}}
 */
export function regionHealth({ state, status, components, clients, maintenance }) {
  if (maintenance) return { label: "drained", tone: "info" };
  if (!status) return { label: state, tone: "bad" };
  if (clients?.failing && clients.failed > 0) return { label: `${percent(Math.round((100 * clients.failed) / clients.requests) / 100)} fail`, tone: "bad" };
  const down = (components ?? []).filter((c) => !c.up);
  if (down.some((c) => c.critical)) return { label: "failing", tone: "bad" };
  return { label: state, tone: down.length ? "warn" : "good" };
}

/** @param {ApiStatus} status */
export function componentTable(status) {
  const groups = [...(status.regions ?? []), { region: "Arbiter", components: status.arbiter?.slice(status.arbiter_unread ? 1 : 0) }];
  return table(["Where", "Components"], groups.map(({ region, components }) => [h("strong", {}, region), h("span", { class: "badges" }, (components ?? []).map(componentBadge))]));
}

/**
 * Shows the outcomes of the last 30 seconds on each path that had traffic or has a failing probe.
 * @param {ApiStatus} status
 */
export function pathTable(status) {
  const paths = (status.regions ?? []).flatMap((region) => region.status?.paths ?? []).filter((p) => p.succeeded + p.failed > 0 || p.waiting || p.probe_error);
  return paths.length > 0 && table(["Last 30 seconds", "Entry", "Home", "Participant", "Succeeded", "Failed or stalled", "Waiting for recovery"], paths.map((p) =>
    [p.kind, p.entry, p.home, p.participant ?? "–", number(p.succeeded), p.probe_error ? badge("probe fails", "bad") : number(p.failed), number(p.waiting ?? 0)]));
}
