import { get, link, post, query } from "./api.js";
import { h } from "./dom.js";
import { ago, amount, count, duration, number, sentence, time } from "./format.js";
import { change, checkbox, dialog, field, reasonField, run, select } from "./forms.js";
import { scanSummary } from "./overview.js";
import { badge, card, empty, facts, gidLink, live, manual, notice, page, table } from "./widgets.js";

/** @import { Context } from "./api.js" */

const rowsMax = 200;

/** @type {Record<string, string>} */
const classes = {
  D01: "Lost confirm", D02: "Lost cancel", D03: "Confirmed twice", D04: "Cancelled twice", D05: "Confirmed and cancelled", D06: "Account differs", D07: "Wrong amount",
  D08: "Wrong account", D09: "Entry without a transfer", D10: "Hold without a transaction", D11: "Missing barrier row", D12: "Missing effect", D13: "Committed without a try",
  D14: "Missing transaction", D15: "Conflicting decision", D16: "Missing event", D17: "Applied twice", D18: "Overwritten record", D19: "Stalled replication", D20: "Altered record",
  D21: "Restored from an older backup", D22: "Missing in Kafka", D23: "Offsetting alterations", D24: "Wrong unit or currency", INVARIANT: "Invariant violated", CHAIN: "Hash chains differ",
  UNREPLICATED: "Posting not replicated", UNVERIFIED: "Never compared", SETTLEMENT: "Settlement missing",
};

/** @type {Record<string, string>} */
const decisions = { accept: "Accept: leave it as it is", confirm: "Confirm the branch", cancel: "Cancel the branch", again: "Try the repair again" };

/** @param {ReconcileFinding} f */
const title = (f) => `${classes[f.class] ?? "Drift"} (${f.class})`;

/** @param {ReconcileFinding} f */
const subject = (f) => h("span", { class: "mono lines" }, [f.account, f.gid].filter(Boolean).join("\n") || `slot ${f.slot}`);

/**
 * Shows the Unix times in a finding's text as dates.
 * @param {string} text
 */
const withDates = (text) => text.replace(/\b(at|since|from|to) (1\d{12})\b/g, (_, word, ms) => `${word} ${new Date(Number(ms)).toLocaleString()}`);

/**
 * Flattens a record into its fields. An amount is shown in its currency if the record names one.
 * @param {unknown} record
 * @param {string} path
 * @returns {Array<[string, string]>}
 */
function fields(record, path = "") {
  if (record === null || record === undefined) return [];
  if (typeof record !== "object") return [[path || "value", typeof record === "string" ? record : JSON.stringify(record)]];
  const currency = "currency" in record && typeof record.currency === "string" ? record.currency : "";
  return Object.entries(record).flatMap(([name, value]) => {
    const money = currency && typeof value === "number" && /amount|balance|held|debits|credits/.test(name);
    return fields(money ? amount(value, currency) : value, `${path}${path && " › "}${name.replaceAll("_", " ")}`);
  });
}

/** @param {ReconcileFinding} f */
function differences({ differences: all, region }) {
  return table(["Field", `Found in ${region}`, "Expected"], (all ?? []).map((d) => [d.field, h("del", { class: "mono" }, d.actual), h("ins", { class: "mono" }, d.expected)]));
}

/** @param {ReconcileFinding} f */
function sideBySide({ comparison, region }) {
  if (!comparison) return empty("This finding has no second record to compare. See its description.");
  const [actual, expected] = [new Map(fields(comparison.actual)), new Map(fields(comparison.expected))];
  return table(["Field", `Found in ${region}`, `Expected from ${comparison.source}`], [...new Set([...expected.keys(), ...actual.keys()])].map((name) => {
    const differs = actual.get(name) !== expected.get(name);
    return [name, h(differs ? "del" : "span", { class: "mono" }, actual.get(name) ?? "missing"), h(differs ? "ins" : "span", { class: "mono" }, expected.get(name) ?? "absent")];
  }));
}

/**
 * @param {ReconcileFinding[]} findings
 * @param {() => void} changed
 */
function repair(findings, changed) {
  dialog(`Repair ${count(findings.length, "finding")}`, [table(["Finding", "Subject", "Repair"], findings.slice(0, rowsMax).map((f) => [`${title(f)} in ${f.region}`, subject(f), sentence(f.repair ?? "")])), reasonField()],
    [{ label: "Repair", class: "primary" }], async (data) => void (await post("drift/repairs", { ids: findings.map((f) => f.id), reason: data.reason }).finally(changed)));
}

/**
 * @param {ApiFinding} f
 * @param {() => void} changed
 */
function decide(f, changed) {
  dialog(`Decide finding ${f.id}`, [field("Decision", select("decision", (f.options ?? []).map((option) => [option, decisions[option] ?? option]), "")), reasonField(),
    checkbox("alike", "Also decide all findings of this class, region and participant")],
  [{ label: "Decide", class: "danger" }], async (data) => void (await post("drift/decisions", { id: f.id, decision: data.decision, reason: data.reason, alike: Boolean(data.alike) }).finally(changed)));
}

/**
 * @param {Context} context
 * @param {string} id
 */
function finding(context, id) {
  const view = live(context.signal, async () => (/** @type {ApiFinding[]} */ (await get("drift/findings?all=true", context.signal))).find((f) => f.id === id) ?? null, (f) => {
    if (!f) return card("", empty("There is no such finding."));
    return [
      card(title(f), facts([["Status", badge(f.status)], ["Region", f.region], Boolean(f.participant) && ["Participant", f.participant], Boolean(f.account) && ["Account", f.account],
        f.gid !== undefined && ["Transaction", gidLink(f.gid)], ["Found", time(f.found)]]), h("p", { class: "lines" }, sentence(withDates(f.text))),
        Boolean(f.account) && h("p", { class: "muted" }, "Amounts in this description are in minor units.")),
      Boolean(f.differences?.length) && card("What differs", differences(f)),
      Boolean(f.comparison || !f.differences?.length) && card(f.status === "repaired" ? "Records before the repair" : "Records", sideBySide(f)),
      card(f.status === "open" ? "Proposed repair" : "Resolution",
        h("p", {}, sentence(f.repair ?? "no record can serve as the source of truth, so this finding needs manual review") + "."),
        f.outcome && notice(f.status === "repaired" || f.status === "accepted" ? "good" : "warn", `${sentence(f.status)}: ${f.outcome}`),
        f.decision && h("p", {}, `${f.decision.who} decided to ${f.decision.what}: ${f.decision.reason}`),
        h("div", { class: "actions" }, f.status === "open" && change(context, "Repair…", { class: "primary", click: () => repair([f], view.reload) }),
          f.options && change(context, "Decide…", { click: () => decide(f, view.reload) }), manual("runbooks/drift-quarantined.md"))),
    ];
  }, 5000);
  return page("Drift finding", [h("span", { class: "mono" }, id), " · ", h("a", { href: link("drift") }, "All findings")], view);
}

/** @param {Context} context */
export function drift(context) {
  const id = context.params.get("id");
  if (id) return finding(context, id);
  const all = context.params.get("all") ?? "";
  const output = h("div", { class: "stack" });
  const list = live(context.signal, () => get("drift/findings" + query({ all }), context.signal), (/** @type {ApiFinding[]} */ findings) => {
    const sorted = [...findings].sort((a, b) => a.class.localeCompare(b.class) || (a.gid ?? "").localeCompare(b.gid ?? ""));
    const open = findings.filter((f) => f.status === "open");
    return [
      findings.length ? table(["Finding", "ID", "Status", "Region", "Subject", "Proposed repair", "Found"], sorted.slice(0, rowsMax).map((f) => [
        h("a", { href: link("drift", { id: f.id }) }, title(f)), h("span", { class: "mono" }, f.id), badge(f.status), f.region, subject(f), sentence(f.repair ?? "needs manual review"), time(f.found)]))
        : empty(all ? "No drift has been found." : "There are no unresolved findings."),
      h("div", { class: "actions" }, open.length > 0 && change(context, `Repair ${count(open.length, "finding")}…`, { class: "primary", click: () => repair(open, list.reload) }),
        findings.length > rowsMax && h("span", { class: "muted" }, `The first ${rowsMax} of ${count(findings.length, "finding")} are shown.`),
        h("a", { href: link("drift", { all: all ? "" : "true" }) }, all ? "Hide resolved findings" : "Show resolved findings")),
    ];
  }, 5000);
  const scan = () => run(output, "Scanning the last hour…", async () => {
    /** @type {ApiScan} */
    const result = await post("drift/scans", {}).finally(list.reload);
    const gaps = [...(result.skipped ?? []), ...(result.unread ?? [])];
    return [notice(result.findings?.length || gaps.length ? "warn" : "good", `Compared ${count(result.transactions, "transaction")} and ${count(result.books, "ledger")}: ${count(result.findings?.length ?? 0, "finding")}.`),
      gaps.slice(0, 10).map((gap) => notice("warn", `Not compared: ${gap}`))];
  });
  return page("Drift", ["Records that should agree and do not. ", manual("drift.md", "How it works")],
    card("Scanning", live(context.signal, () => get("status", context.signal), (/** @type {ApiStatus} */ { drift: status }) => [
      h("p", {}, scanSummary(status), status.scanner && ` Coordinator ${status.scanner} scans ${status.repairs ? "and repairs" : "without repairing"}.`),
      ...(status.passes ?? []).map((pass) => {
        const progress = `The pass over ${pass.participant} has compared ${number(pass.compared)} of ${count(pass.total, "account")}.`;
        return pass.overdue ? notice("warn", `${progress} It takes about ${duration(pass.expected_ms)} instead of ${duration(pass.period_ms)}.`) : h("p", {}, progress);
      }),
      ...(status.loops ?? []).map((loop) => h("p", {}, `A round over ${loop.over} takes ${loop.covered_ms ? "about" : "at least"} ${duration(Math.max(loop.expected_ms, 1000))}. `,
        loop.covered_ms ? `The last complete one began ${ago(loop.covered_ms)}.` : "None is complete yet.")),
      status.unverified && notice("warn", sentence(status.unverified)),
      status.unreadable && notice("warn", `Not verified: ${status.unreadable}`),
      status.problem && notice("warn", `The last scan was incomplete: ${status.problem}`)], 3000),
    output, h("div", { class: "actions" }, change(context, "Scan now", { click: scan }))),
    card("Findings", list));
}
