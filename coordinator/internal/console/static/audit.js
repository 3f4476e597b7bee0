import { get, link } from "./api.js";
import { h } from "./dom.js";
import { count, number, sentence, time } from "./format.js";
import { field, form, input } from "./forms.js";
import { auditTable } from "./operation.js";
import { badge, card, empty, live, manual, notice, page, table } from "./widgets.js";

/** @import { Context } from "./api.js" */

const pageSize = 100;

/** @param {Context} context */
export function audit(context) {
  const search = context.params.get("search") ?? "";
  const skip = Math.max(0, Number(context.params.get("skip")) || 0);
  return page("Audit", ["Changes to slots, participants and drift findings. Coordinators log retries and resolutions. ", manual("access.md#audit", "Details")],
    live(context.signal, () => get("history", context.signal), (/** @type {ApiHistory} */ history) => {
      const all = history.audit ?? [];
      const lines = all.filter((line) => [line.who, line.act, line.text, line.op].join(" ").toLowerCase().includes(search.toLowerCase())).reverse();
      const runs = (history.runs ?? []).toSorted((a, b) => b.begun - a.begun).slice(0, 20);
      return [
        history.problem ? notice("bad", `The audit cannot be trusted: ${history.problem}`)
          : notice("good", h("span", {}, `The hash chain of ${count(all.length, "line")} is intact. Head: `, h("span", { class: "mono" }, all.at(-1)?.hash ?? "none"))),
        card("Latest operations", runs.length ? table(["Operation", "Status", "Slots", "Started", "By", "Reason"], runs.map(({ plan, status, begun }) => [
          h("a", { href: link("operation", { id: plan.id }) }, `${sentence(plan.kind)} from ${plan.from} to ${plan.to}`), badge(status), number(plan.slots?.length ?? 0), time(begun), plan.who, plan.why]))
          : empty("No slots have been moved.")),
        card("Audit lines", form((data) => (location.hash = link("audit", data)), h("div", { class: "fields" }, field("Search", input("search", { type: "search", value: search, placeholder: "Name, action or text" })))),
          lines.length ? auditTable(lines.slice(skip, skip + pageSize)) : empty("No line matches."),
          h("nav", { class: "actions", "aria-label": "Pages" }, skip > 0 && h("a", { href: link("audit", { search, skip: skip - pageSize }) }, "Newer"),
            skip + pageSize < lines.length && h("a", { href: link("audit", { search, skip: skip + pageSize }) }, "Older"))),
      ];
    }));
}
