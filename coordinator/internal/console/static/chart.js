// Line charts of up to five minutes.
import { h, svg } from "./dom.js";
import { duration, number, percent } from "./format.js";

/** @typedef {{label: string, value: (point: ActivityPoint) => number | null}} Line */

const [width, height, left, top, bottom] = [360, 130, 54, 8, 20];

/** @param {number} value */
function roundUp(value) {
  const magnitude = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return ([1, 2, 4, 6, 10].find((step) => step * magnitude >= value) ?? 10) * magnitude;
}

/**
 * @param {string} title
 * @param {ActivityPoint[]} points
 * @param {Line[]} lines A null value leaves a gap.
 * @param {(value: number) => string} format
 * @param {number} [limit] The top of the scale.
 */
function chart(title, points, lines, format, limit) {
  const most = limit ?? roundUp(Math.max(...lines.flatMap((line) => points.map((point) => line.value(point) ?? 0))));
  const x = (/** @type {number} */ i) => left + (i * (width - left - 4)) / (points.length - 1);
  const y = (/** @type {number} */ value) => top + (1 - value / most) * (height - top - bottom);
  const path = (/** @type {Line} */ line) => points.map((point, i) => {
    const [value, before] = [line.value(point), points[i - 1]];
    return value === null ? "" : `${before && line.value(before) !== null ? "L" : "M"}${x(i).toFixed(1)} ${y(value).toFixed(1)}h0`;
  }).join("");
  const span = duration((points.at(-1)?.at ?? 0) - (points[0]?.at ?? 0));
  const latest = lines.map((line) => {
    const value = points.slice(-3).map(line.value).findLast((candidate) => candidate !== null) ?? null;
    return `${line.label} ${value === null ? "–" : format(value)}`.trim();
  });
  return h("figure", { class: "chart" },
    h("figcaption", {}, h("span", { class: "muted" }, title), h("span", {}, latest.map((text, i) => h("strong", { class: `series${i}` }, text)))),
    svg("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": `${title} in the last ${span}. Now: ${latest.join(", ")}` },
      [0, most / 2, most].map((value) => [
        svg("line", { x1: left, x2: width, y1: y(value), y2: y(value), class: "grid" }),
        svg("text", { x: left - 6, y: y(value) + 4, "text-anchor": "end" }, format(value))]),
      svg("text", { x: left, y: height - 3 }, `${span} ago`), svg("text", { x: width, y: height - 3, "text-anchor": "end" }, "now"),
      lines.map((line, i) => svg("path", { d: path(line), class: `line series${i}` }))));
}

/**
 * The charts start at the first traffic, but cover at least 16 points.
 * @param {ActivityPoint[]} all
 * @param {string} unit
 */
export function activityCharts(all, unit) {
  const points = all.slice(Math.max(0, Math.min(all.findIndex((point) => point.per_second > 0), all.length - 16)));
  const ifBusy = (/** @type {keyof ActivityPoint} */ key) => (/** @type {ActivityPoint} */ point) => (point.per_second ? point[key] : null);
  return h("div", { class: "charts" },
    chart(`${unit} per second`, points, [{ label: "", value: (point) => point.per_second }], number),
    chart("Success rate", points, [{ label: "", value: ifBusy("success") }], percent, 1),
    chart("Latency", points, [{ label: "p50", value: ifBusy("p50_ms") }, { label: "p99", value: ifBusy("p99_ms") }], duration));
}
