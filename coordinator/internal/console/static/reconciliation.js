import { get, link, post, query } from "./api.js";
import { h } from "./dom.js";
import { amount, sentence, time } from "./format.js";
import { change, checkbox, dialog, field, form, input, reasonField } from "./forms.js";
import { badge, card, empty, facts, live, manual, notice, page, table } from "./widgets.js";

/** @import { Context } from "./api.js" */

/** @type {Record<string, string>} */
const classes = {
  long: "Only in our records", short: "Only in the statement", "lost-answer": "Missed payment result", amount: "Amounts differ", state: "States differ", duplicate: "Duplicate",
  "late-original": "Listed after our refund", "bad-line": "Unreadable line", "taken-back": "Taken back", corrected: "Corrected", revised: "Changed after an adjustment", uncompared: "Channel not reconciled",
  time: "Times differ", dispute: "Dispute or chargeback", fee: "Fee", adjustment: "Adjustment", unreferenced: "Without our reference",
};

/** @param {DayendFinding} f */
const title = (f) => classes[f.class] ?? f.class;
/** @param {string | undefined} text */
const mono = (text) => h("span", { class: "mono" }, (text ?? "").replaceAll("\u001f", " "));
/** @param {DayendRow | undefined} row */
const money = (row) => (row ? amount(row.Amount, row.Currency) + (row.Outgoing ? " out" : "") : "–");
/** @param {string} day */
const date = (day) => `${day.slice(0, 4)}-${day.slice(4, 6)}-${day.slice(6)}`;

/**
 * @param {DayendFinding} f
 * @param {() => void} changed
 */
function settle(f, changed) {
  dialog(`Settle case ${f.id}`, [h("p", {}, "This closes the case. It makes no payment or refund."),
    f.class === "bad-line" && !f.id.startsWith("pay-") && notice("warn", "Settling the last unreadable line releases this channel's automatic refunds."),
    f.class === "long" && f.status === "due" && notice("warn", "This cancels the pending automatic refund."), reasonField()],
  [{ label: "Settle", class: "danger" }], async (data) => void (await post("recon/settlements", { id: f.id, reason: data.reason }).finally(changed)));
}

/**
 * Returns the correction that the payment service offers for one of its cases, if any.
 * @param {DayendFinding} f
 */
function correction(f) {
  const paid = 1;
  if (!f.id.startsWith("pay-") || !f.order_no || !["long", "short", "state", "lost-answer"].includes(f.class)) return undefined;
  return f.theirs?.State === paid
    ? { action: "book", label: "Book", text: `This posts ${money(f.theirs)} as the statement lists it. It calls no channel.` }
    : { action: "reverse", label: "Reverse", text: `This takes back our posting of ${money(f.ours)}. It calls no channel. Do it only if the channel confirms that no money moved.` };
}

/**
 * @param {Context} context
 * @param {DayendFinding} f
 * @param {() => void} changed
 */
function correctionButton(context, f, changed) {
  const offer = correction(f);
  return offer && change(context, offer.label + "…", { click: () => dialog(`${offer.label} order ${f.order_no}`, [h("p", {}, offer.text), reasonField()],
    [{ label: offer.label, class: "danger" }], async (data) => void (await post("recon/settlements", { id: f.id, reason: data.reason, action: offer.action }).finally(changed))) });
}

/**
 * @param {Context} context
 * @param {string} id
 */
function detail(context, id) {
  const view = live(context.signal, () => get("recon/cases/" + encodeURIComponent(id), context.signal), (/** @type {DayendFinding} */ f) => [
    card(title(f), facts([["Status", badge(f.status)], ["Statement", `${f.channel} ${f.kind}, ${date(f.day)}`], Boolean(f.key) && ["Reference", mono(f.key)],
      Boolean(f.order_no) && ["Order", mono(`${f.merchant ?? ""} ${f.order_no}`)], ["Found", time(f.found_ms)]]), h("p", { class: "lines" }, sentence(f.text))),
    card("Records", table(["Side", "Amount", "Time", "Source"], [["Ours", money(f.ours), time(f.ours?.AtMS), ""],
      ["Statement", money(f.theirs), time(f.theirs?.AtMS), f.line ? [`${f.file} line ${f.line} `, mono(f.raw)] : ""]])),
    f.candidates && card("Candidates", notice("warn", "If a candidate is the same payment, settle both cases. Do not book or refund it."),
      table(["Case", "Amount", "Time", "Record"], f.candidates.map((c) => [c.case ? h("a", { href: link("reconciliation", { id: c.case }) }, c.case) : "–",
        amount(c.amount, c.currency), time(c.at_ms), mono(c.raw ?? c.key)]))),
    card("Resolution", f.outcome && notice(f.status === "ended" ? "good" : "warn", `${sentence(f.outcome)} (${f.who})`),
      h("div", { class: "actions" }, f.status !== "ended" && correctionButton(context, f, () => void view.reload()),
        f.status !== "ended" && change(context, "Settle…", { click: () => settle(f, view.reload) }), manual("runbooks/day-end-differences.md"))),
  ], 10000);
  return page("Reconciliation case", [mono(id), " · ", h("a", { href: link("reconciliation") }, "All cases")], view);
}

/** @param {Context} context */
export function reconciliation(context) {
  const [id, channel = "", day = "", all] = ["id", "channel", "day", "all"].map((name) => context.params.get(name) ?? "");
  if (id) return detail(context, id);
  const intro = ["Differences between channel statements and our records. ", manual("reconciliation.md", "How it works")];
  if (!context.info.reconciliation && !context.info.regions?.length) return page("Reconciliation", intro, card("", empty("Start this coordinator with --recon-state to review cases here.")));
  const list = live(context.signal, () => get("recon/cases" + query({ channel, day, all: all ? "true" : "" }), context.signal), (/** @type {ApiCaseList} */ { cases, more, warning }) => [
    warning && notice("warn", sentence(warning)),
    cases?.length ? table(["Case", "Status", "Channel", "Day", "Reference", "Ours", "Statement"], cases.toSorted((a, b) => b.day.localeCompare(a.day)).map((f) => [
      h("a", { href: link("reconciliation", { id: f.id }) }, title(f)), badge(f.status), f.channel, date(f.day), mono(f.order_no ?? f.key), money(f.ours), money(f.theirs)]))
      : empty(all ? "No case matches." : "No unresolved case matches."),
    more && notice("warn", `Only ${cases?.length} cases are shown. Filter by channel or day, or use lockstep recon cases.`),
  ], 10000);
  return page("Reconciliation", intro, card("Cases", form((data) => (location.hash = link("reconciliation", data)),
    h("div", { class: "fields" }, field("Channel", input("channel", { value: channel })), field("Day", input("day", { type: "date", value: day }))),
    h("div", { class: "actions" }, checkbox("all", "Include resolved cases", Boolean(all)), h("button", {}, "Filter"))), list));
}
