// The diagram of regions and replication links, and the map of slot ownership.
import { h, svg } from "./dom.js";
import { count, duration, number } from "./format.js";
import { regionHealth } from "./health.js";

const [boxWidth, boxHeight, width] = [220, 104, 800];

/** @param {ApiRegion} region */
export const owned = (region) => Object.values(region.slots ?? {}).reduce((sum, n) => sum + n, 0);

/**
 * Events that a peer would lack if the region failed now.
 * @param {AdminclientRegionStatus} status
 * @param {string} [peer] By default, the peer that is furthest behind.
 */
export function exposed(status, peer) {
  const pending = status.unacknowledged ?? {};
  return status.unpublished + (peer ? (pending[peer] ?? 0) : Math.max(0, ...Object.values(pending)));
}

/**
 * @param {ApiRegion} from
 * @param {ApiRegion} to
 */
function linkState(from, to) {
  const origin = to.status?.origins?.find((candidate) => candidate.region === from.region);
  if (!origin) return { tone: "bad", text: "no status" };
  if (origin.heard_ms < 0) return { tone: "bad", text: "no heartbeat yet" };
  if (!from.status || origin.heard_ms >= 10_000) return { tone: "bad", text: `last heartbeat ${duration(origin.heard_ms)} ago` };
  const troubled = origin.lag_ms >= 5000 || origin.kafka_error || origin.stopped?.length;
  return { tone: troubled ? "warn" : "good", text: `lag ${duration(origin.lag_ms)} · ${count(exposed(from.status, to.region), "event")} exposed` };
}

/** @param {ApiRegion[]} regions */
export function diagram(regions) {
  const height = regions.length > 2 ? 440 : boxHeight + 12;
  const placed = regions.map((region, i) => {
    const angle = (2 * Math.PI * i) / regions.length + (regions.length > 2 ? -Math.PI / 2 : Math.PI);
    return { region, i, x: width / 2 + (Math.cos(angle) * (width - boxWidth - 8)) / 2, y: height / 2 + (Math.sin(angle) * (height - boxHeight - 8)) / 2 };
  });
  const links = placed.flatMap((a) => placed.filter((b) => b !== a).map((b) => {
    const [dx, dy] = [b.x - a.x, b.y - a.y];
    const length = Math.hypot(dx, dy);
    const margin = length * Math.min((boxWidth / 2 + 10) / Math.abs(dx), (boxHeight / 2 + 16) / Math.abs(dy));
    const { tone, text } = linkState(a.region, b.region);
    const flipped = dx < 0;
    return svg("g", { class: `link ${tone}`, transform: `translate(${a.x} ${a.y}) rotate(${(Math.atan2(dy, dx) * 180) / Math.PI})` },
      svg("title", {}, `${a.region.region} to ${b.region.region}: ${text}`),
      svg("path", { d: `M${margin} -10H${length - margin}`, class: "shaft" }), svg("path", { d: `M${length - margin - 9} -15l9 5-9 5` }),
      svg("text", { transform: `translate(${length / 2} ${flipped ? -30 : -20}) rotate(${flipped ? 180 : 0})`, "text-anchor": "middle" }, text));
  }));
  const boxes = placed.map(({ region, i, x, y }) => svg("g", { class: `region ${regionHealth(region).tone}`, transform: `translate(${x - boxWidth / 2} ${y - boxHeight / 2})` },
    svg("rect", { width: boxWidth, height: boxHeight, rx: 10, class: "box" }), svg("rect", { x: 16, y: 19, width: 12, height: 12, rx: 3, class: `owner${i % 6}` }),
    svg("text", { x: 36, y: 31, class: "name" }, region.region), svg("text", { x: boxWidth - 16, y: 30, "text-anchor": "end", class: "health" }, regionHealth(region).label),
    svg("text", { x: 16, y: 60 }, count(owned(region), "slot") + (region.forced ? ` · ${number(region.forced)} recovering` : "")),
    svg("text", { x: 16, y: 83 }, region.status ? `${number(region.status.open)} open · ${number(exposed(region.status))} exposed` : region.lost ? "failed over" : "no coordinator answers")));
  return svg("svg", { class: "diagram", viewBox: `0 0 ${width} ${height}`, role: "group", "aria-label": "Regions and replication links" }, links, boxes);
}

/** @param {ApiStatus} status */
export function slotMap(status) {
  const [owners, regions, columns] = [status.owners ?? [], status.regions ?? [], 128];
  const legend = regions.map((region) => `${region.region} ${number(owned(region))}`);
  const cells = regions.map((region, i) => svg("path", { class: `owner${i % 6}`,
    d: owners.map((owner, n) => (owner === region.region ? `M${n % columns} ${Math.floor(n / columns)}h.82v.82h-.82z` : "")).join("") }));
  return [
    svg("svg", { class: "slots", viewBox: `0 0 ${columns} ${owners.length / columns}`, role: "img", "aria-label": `Slots by owner: ${legend.join(", ")}` }, cells),
    h("p", { class: "legend muted" }, legend.map((text, i) => h("span", {}, h("i", { class: `owner${i % 6}` }), text)), h("span", {}, `One square per slot, ${columns} per row`)),
  ];
}
