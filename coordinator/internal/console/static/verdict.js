// The summary with which the overview begins.
import { h } from "./dom.js";
import { actionLink } from "./widgets.js";

/** @type {Record<string, string>} */
const tones = { ok: "good", planned: "info", warning: "warn", critical: "bad" };

/**
 * @param {ApiVerdict} verdict
 * @param {Node[]} commands Buttons to show beside the headline.
 */
export function verdictCard(verdict, ...commands) {
  return h("section", { class: `card verdict ${tones[verdict.level] ?? "plain"}`, "aria-label": "Verdict" },
    h("div", { class: "heading" }, h("h2", {}, verdict.headline), h("div", { class: "actions" }, commands)),
    h("dl", {},
      h("dt", {}, "Requests"), h("dd", {}, verdict.traffic),
      h("dt", {}, "Protection"), h("dd", {}, verdict.protection),
      h("dt", {}, "To do"), h("dd", {}, h("strong", {}, verdict.advice), " ", actionLink(verdict.action))));
}
