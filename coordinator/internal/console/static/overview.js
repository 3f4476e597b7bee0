import { get, link, query } from "./api.js";
import { callCharts, moveLegend, transactionCharts, withEarlierPoints } from "./chart.js";
import { h } from "./dom.js";
import { ago, count, duration, number, percent, sentence } from "./format.js";
import { field, select } from "./forms.js";
import { componentTable, pathTable, regionHealth } from "./health.js";
import { orderButtons } from "./orders.js";
import { diagram, exposed, owned, slotMap } from "./topology.js";
import { verdictCard } from "./verdict.js";
import { actionLink, badge, card, empty, gidLink, live, manual, notice, page, table } from "./widgets.js";

/** @import { Context, Session } from "./api.js" */
/** @import { Memory } from "./widgets.js" */

/** @param {ApiDriftStatus} drift */
export function scanSummary(drift) {
  const excluded = drift.excluded?.length ? ` Not verified: ${drift.excluded.join("; ")}.` : "";
  const last = drift.verified_ms ? `Every transaction that finished until ${ago(drift.verified_ms)} is verified${drift.unreadable ? ", except at the participants that cannot be read" : ""}.${excluded}`
    : "No transaction has been verified yet.";
  if (drift.without) return `${last} Until ${drift.without} has recovered, only the other regions are scanned.`;
  return drift.paused ? `${last} Scanning is paused while slots move or recover.` : last;
}

/**
 * Counts stuck and in-doubt transactions. A region that does not answer is already among the status's issues.
 * @param {Context} context
 * @param {string[]} regions
 */
async function troubledTransactions(context, regions) {
  const limit = 100;
  const kinds = [
    { view: "in-doubt", filter: { status: "in-doubt" }, text: "in doubt", runbook: "runbooks/in-doubt.md" },
    { view: "stuck", filter: { stuck: "true" }, text: "stuck on a failing call", runbook: "runbooks/alerts.md#transactions-stuck" },
  ];
  const found = await Promise.all(regions.flatMap((region) => kinds.map(async (kind) => {
    const href = link("transactions", { region, view: kind.view });
    try {
      /** @type {AdminList} */
      const list = await get("transactions" + query({ region, limit, ...kind.filter }), context.signal);
      const n = list.transactions?.length ?? 0;
      return { href, runbook: kind.runbook, text: n ? `${n === limit ? "At least " : ""}${count(n, "transaction")} in ${region} ${n === 1 ? "is" : "are"} ${kind.text}.` : "" };
    } catch (error) {
      return { href, runbook: kind.runbook, text: `Transactions in ${region} that are ${kind.text} could not be counted: ${error instanceof Error ? error.message : ""}` };
    }
  })));
  return found.filter((item) => item.text);
}

/**
 * Returns a function that starts troubledTransactions, and soon returns its latest result. A database that hangs must not delay the status.
 * @param {Context} context
 */
function troubleCounter(context) {
  /** @type {Awaited<ReturnType<typeof troubledTransactions>>} */
  let latest = [];
  /** @type {Promise<void> | null} */
  let counting = null;
  return async (/** @type {string[]} */ regions) => {
    counting ??= troubledTransactions(context, regions).then((found) => {
      latest = found;
      counting = null;
    });
    await Promise.race([counting, new Promise((resolve) => setTimeout(resolve, 1000))]);
    return latest;
  };
}

/**
 * A failed call's response is not part of the status, but the page of its transaction has it.
 * @param {string} text
 */
function withGidLink(text) {
  const [, before, gid] = /^(.*); lockstep tx show has the details of ([^\s…]+?)\.?$/.exec(text) ?? [];
  return gid ? h("span", {}, `${before}. The participant's response is in transaction `, gidLink(gid)) : text;
}

/**
 * @param {ApiIssue[]} issues
 * @param {Awaited<ReturnType<typeof troubledTransactions>>} troubled
 * @param {string} allClear
 */
function attention(issues, troubled, allClear) {
  if (!issues.length && !troubled.length) return notice("good", h("span", {}, h("strong", {}, "Nothing needs action. "), allClear));
  const lists = troubled.map((item) => [h("span", {}, item.text), h("a", { href: item.href }, "List them"), manual(item.runbook)]);
  const foldsLists = issues[0]?.critical === true;
  return h("section", { class: "stack tight", "aria-label": "Needs action" },
    issues.map((issue, i) => !issue.caused_by && incident(issue, issues.slice(i + 1), i === 0 && foldsLists ? lists : [])),
    !foldsLists && lists.map((list) => notice("warn", list)));
}

/**
 * Shows a cause, with its consequences folded below it.
 * @param {ApiIssue} cause
 * @param {ApiIssue[]} later The issues that follow it.
 * @param {Node[][]} more Further consequences.
 */
function incident(cause, later, more) {
  const end = later.findIndex((issue) => !issue.caused_by);
  const consequences = [...later.slice(0, end < 0 ? later.length : end).map((issue) => [withGidLink(sentence(issue.summary)), actionLink(issue.action)]), ...more];
  return notice(cause.critical ? "bad" : cause.planned ? "info" : "warn",
    h("span", {}, h("strong", {}, withGidLink(sentence(cause.summary))), cause.effect && h("span", { class: "effect" }, cause.effect)),
    actionLink(cause.action), manual(cause.runbook),
    consequences.length > 0 && h("details", { class: "consequences" }, h("summary", {}, count(consequences.length, "consequence")), h("ul", {}, consequences.map((item) => h("li", {}, item)))));
}

/** @param {ApiRegion[]} regions */
function regionTable(regions) {
  return table(["Region", "State", "Slots", "Open transactions", "Exposed events", "Replica lag", "Arbiter last heard", "Version"], regions.map((region) => {
    const s = region.status;
    const { label, tone } = regionHealth(region);
    return [h("strong", {}, region.region), badge(label, tone), number(owned(region)),
      ...(s ? [number(s.open), number(exposed(s)), count(s.apply_lag, "event"), s.arbiter_ms < 0 ? "never" : `${duration(s.arbiter_ms)} ago`, s.version] : ["–", "–", "–", "–", "–"])];
  }));
}

/**
 * Listing transactions without etcd or the journal would only delay the page.
 * @param {ApiRegion} region
 */
const canList = ({ status }) => status && !status.failing?.etcd && !status.failing?.journal;

/**
 * The charts count transactions, but many requests fail before one exists.
 * @param {ApiStatus} status
 */
function clientFailures(status) {
  const paths = (status.regions ?? []).flatMap((region) => region.status?.paths ?? []).filter((path) => path.kind === "clients" && (path.failed > 0 || path.waiting));
  return paths.map((path) => notice("warn", `Clients of ${path.participant} in ${path.entry} had a success rate of ${percent(path.succeeded / (path.succeeded + path.failed + (path.waiting ?? 0)))} in the last 30 seconds. `
    + "The charts leave out the requests that failed without a transaction."));
}

/**
 * The last status of each session, which the overview shows while it waits for the next one.
 * @type {WeakMap<Session, Memory<{status: ApiStatus, troubled: Awaited<ReturnType<typeof troubledTransactions>>}>>}
 */
const lastStatus = new WeakMap();

/**
 * @param {Context} context
 * @param {HTMLElement} clients It gets the failures of clients.
 */
function deployment(context, clients) {
  const countTrouble = troubleCounter(context);
  const memory = lastStatus.get(context.session) ?? {};
  lastStatus.set(context.session, memory);
  return live(context.signal, async () => {
    /** @type {ApiStatus} */
    const status = await get("status", context.signal);
    clients.replaceChildren(...clientFailures(status));
    return { status, troubled: await countTrouble((status.regions ?? []).filter(canList).map((r) => r.region)) };
  }, ({ status, troubled }) => [
    status.verdict && verdictCard(status.verdict, ...orderButtons(context, status.survival)),
    attention(status.issues ?? [], troubled, scanSummary(status.drift)),
    card("Regions", h("div", { class: "scroll" }, diagram(status.regions ?? [])), regionTable(status.regions ?? []), componentTable(status), pathTable(status),
      status.owners && [h("h3", {}, "Slot ownership"), slotMap(status)]),
  ], 2000, memory);
}

/** @param {Context} context */
function singleRegion(context) {
  const countTrouble = troubleCounter(context);
  return live(context.signal, async () => {
    /** @type {AdminStatus} */
    const status = await get("coordinators", context.signal);
    return { status, troubled: await countTrouble([context.info.region]) };
  }, ({ status, troubled }) => [
    attention([...(status.warnings ?? []), ...(status.slots_without_holder ? [`${count(status.slots_without_holder, "slot")} have no coordinator.`] : [])]
      .map((text) => ({ summary: text, runbook: "infrastructure.md", action: { kind: "" }, critical: true })), troubled, ""),
    card("Coordinators", table(["Coordinator", "Slots", "gRPC", "HTTP", "Admin"], (status.members ?? []).map((m) => [m.id, number(m.slots), m.grpc, m.http, m.admin]))),
  ], 2000);
}

/**
 * @param {Context} context
 * @param {HTMLElement} clients
 */
function traffic(context, clients) {
  const region = select("region", [["", "All regions"], ...context.regions], "");
  /** @type {Map<string, ActivityPoint[]>} */
  const history = new Map();
  const charts = live(context.signal, () => get("activity" + query({ region: region.value }), context.signal), (/** @type {ApiActivity} */ activity) => {
    const participants = Object.entries(activity.participants ?? {});
    const moves = activity.moves ?? [];
    const regions = Object.entries(activity.regions ?? { [context.info.region]: activity.transactions });
    for (const [name, points] of regions) history.set(name, withEarlierPoints(points ?? [], history.get(name) ?? []));
    return [
      activity.missing && h("p", { class: "muted" }, `Traffic of unreachable coordinators in ${activity.missing.join(", ")} is missing.`),
      activity.moves_error && h("p", { class: "muted" }, `Failovers and handovers are not marked: ${activity.moves_error}`),
      moveLegend(moves),
      h("div", { class: "stack tight" }, regions.map(([name]) => [h("h3", {}, `Transactions in ${name}`), transactionCharts(history.get(name) ?? [], moves)])),
      h("h3", {}, "Calls by participant"),
      participants.length ? h("div", {}, participants.map(([name, points], i) => h("details", { open: i === 0 }, h("summary", {}, name), callCharts(points ?? [], moves))))
        : empty("No participant was called in the last 15 minutes."),
    ];
  }, 2000);
  region.addEventListener("change", charts.reload);
  return h("section", { class: "card" }, h("div", { class: "heading" }, h("h2", {}, "Traffic"), context.regions.length > 0 && field("Region", region)), clients, charts);
}

/** @param {Context} context */
export function overview(context) {
  const clients = h("div", { class: "stack tight" });
  return page("Overview", "", context.regions.length ? deployment(context, clients) : singleRegion(context), traffic(context, clients));
}
