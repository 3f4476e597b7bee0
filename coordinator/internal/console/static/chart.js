// Line charts of the last 15 minutes.
import { h, svg } from "./dom.js";
import { duration, number, sentence, time } from "./format.js";

/** @typedef {{label: string, tone: string, value: (point: ActivityPoint) => number | null}} Line */

const [width, height, left, top, bottom] = [540, 130, 54, 8, 20];

/** @param {number} value */
function roundUp(value) {
  const magnitude = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return ([1, 2, 4, 6, 10].find((step) => step * magnitude >= value) ?? 10) * magnitude;
}

/**
 * @param {string} title
 * @param {ActivityPoint[]} points
 * @param {Line[]} given A null value or an unknown point leaves a gap.
 * @param {(value: number) => string} format
 * @param {ApiSlotMove[]} moves
 */
function chart(title, points, given, format, moves) {
  /** @type {Line[]} */
  const lines = given.map((line) => ({ ...line, value: (point) => (point.unknown ? null : line.value(point)) }));
  const most = roundUp(Math.max(...lines.flatMap((line) => points.map((point) => line.value(point) ?? 0))));
  const x = (/** @type {number} */ i) => left + (i * (width - left - 4)) / (points.length - 1);
  const y = (/** @type {number} */ value) => top + (1 - value / most) * (height - top - bottom);
  const path = (/** @type {Line} */ line) => points.map((point, i) => {
    const [value, before] = [line.value(point), points[i - 1]];
    return value === null ? "" : `${before && line.value(before) !== null ? "L" : "M"}${x(i).toFixed(1)} ${y(value).toFixed(1)}h0`;
  }).join("");
  const [first, last] = [points[0]?.at ?? 0, points.at(-1)?.at ?? 1];
  const span = duration(last - first);
  const xAt = (/** @type {number} */ at) => x(Math.min(Math.max((at - first) / (last - first), 0), 1) * (points.length - 1));
  const bands = moves.map((move) => svg("rect", { class: `move ${moveTone(move)}`, x: xAt(move.begun), y: top, width: Math.max(2, xAt(move.ended) - xAt(move.begun)), height: height - top - bottom },
    svg("title", {}, moveText(move))));
  const latest = lines.map((line) => {
    const value = points.slice(-3).map(line.value).findLast((candidate) => candidate !== null) ?? null;
    return `${line.label} ${value === null ? "–" : format(value)}`.trim();
  });
  return h("figure", { class: "chart" },
    h("figcaption", {}, h("span", { class: "muted" }, title), h("span", {}, latest.map((text, i) => h("strong", { class: lines[i]?.tone }, text)))),
    svg("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": `${title} in the last ${span}. Now: ${latest.join(", ")}` },
      [0, most / 2, most].map((value) => [
        svg("line", { x1: left, x2: width, y1: y(value), y2: y(value), class: "grid" }),
        svg("text", { x: left - 6, y: y(value) + 4, "text-anchor": "end" }, format(value))]),
      svg("text", { x: left, y: height - 3 }, `${span} ago`), svg("text", { x: width, y: height - 3, "text-anchor": "end" }, "now"),
      bands, lines.map((line) => svg("path", { d: path(line), class: `line ${line.tone}` }))));
}

/**
 * @param {"p50_ms" | "p99_ms"} key
 * @returns {Line["value"]}
 */
const ifBusy = (key) => (point) => (point.per_second ? point[key] : null);

/** @type {Line[]} */
const latency = [{ label: "p50", tone: "info", value: ifBusy("p50_ms") }, { label: "p99", tone: "warn", value: ifBusy("p99_ms") }];

/**
 * @param {ActivityPoint[]} points
 * @param {ApiSlotMove[]} moves
 */
export function transactionCharts(points, moves) {
  return h("div", { class: "charts" },
    chart("Per second", points, [
      { label: "aborted", tone: "plain", value: (point) => point.per_second * Math.max(0, 1 - point.success - point.failure) },
      { label: "failed", tone: "bad", value: (point) => point.per_second * point.failure },
      { label: "committed", tone: "good", value: (point) => point.per_second * point.success },
    ], number, moves),
    chart("Latency", points, latency, duration, moves));
}

/**
 * @param {ActivityPoint[]} points
 * @param {ApiSlotMove[]} moves
 */
export function callCharts(points, moves) {
  return h("div", { class: "charts" },
    chart("Calls per second", points, [
      { label: "refused or failed", tone: "bad", value: (point) => point.per_second * (1 - point.success) },
      { label: "done", tone: "good", value: (point) => point.per_second * point.success },
    ], number, moves),
    chart("Latency", points, latency, duration, moves));
}

/**
 * Fills unknown points from an earlier answer, so that a region's history stays on the page when the region dies.
 * @param {ActivityPoint[]} points
 * @param {ActivityPoint[]} earlier
 */
export function withEarlierPoints(points, earlier) {
  const byTime = new Map(earlier.map((point) => [point.at, point]));
  return points.map((point) => (point.unknown ? byTime.get(point.at) ?? point : point));
}

/** @param {ApiSlotMove} move */
const moveTone = (move) => (move.kind === "failover" ? "bad" : "info");

/** @param {ApiSlotMove} move */
const moveText = (move) => `${sentence(move.kind)} from ${move.from} to ${move.to}`;

/** @param {ApiSlotMove[]} moves */
export function moveLegend(moves) {
  return moves.length > 0 && h("p", { class: "legend muted" }, moves.map((move) =>
    h("span", {}, h("i", { class: `move ${moveTone(move)}` }), `${moveText(move)} at `, time(move.begun, { timeStyle: "medium" }))));
}
