// Shared parts of the pages: tables, notices, and the loading, empty and error states.
import { ApiError, link } from "./api.js";
import { fill, h, refill } from "./dom.js";
import { ago, duration, sentence } from "./format.js";

/** @import { Child } from "./dom.js" */
/** @typedef {"good" | "warn" | "bad" | "info" | "plain"} Tone */

/** @type {Record<string, Tone>} */
const tones = {
  up: "good", committed: "good", done: "good", repaired: "good", ok: "good", commit: "good",
  running: "info", prepared: "info", committing: "info", calling: "info",
  aborting: "warn", paused: "warn", stopped: "warn", "set-aside": "warn", open: "warn", waived: "warn", warning: "warn", refused: "warn", unknown: "warn",
  unreachable: "bad", "in-doubt": "bad", "in doubt": "bad", quarantined: "bad", failed: "bad",
};

/**
 * @param {string} label
 * @param {Tone} [tone]
 */
export const badge = (label, tone) => h("span", { class: `badge ${tone ?? tones[label] ?? "plain"}` }, label === "in-doubt" ? "in doubt" : label);

/**
 * @param {string} title
 * @param {Child} intro
 * @param {Child[]} content
 */
export const page = (title, intro, ...content) => h("div", { class: "page" }, h("header", {}, h("h1", { tabindex: -1 }, title), intro && h("p", { class: "muted" }, intro)), ...content);

/**
 * @param {string} title
 * @param {Child[]} content
 */
export const card = (title, ...content) => h("section", { class: "card" }, title && h("h2", {}, title), ...content);

/**
 * @param {Tone} tone
 * @param {Child[]} content
 */
export const notice = (tone, ...content) => h("div", { class: `notice ${tone}`, role: tone === "bad" ? "alert" : "status" }, ...content);

/** @param {Child[]} content */
export const empty = (...content) => h("p", { class: "state" }, ...content);

/** @param {string} text */
export const busy = (text) => h("p", { class: "state busy", role: "status" }, text);

/**
 * @param {string} name A page of the manual.
 * @param {string} label
 */
export const manual = (name, label = "Runbook") => h("a", { href: "manual/" + name, target: "_blank" }, label);

/** @param {string} gid */
export const gidLink = (gid) => h("a", { href: link("transaction", { gid }), class: "mono" }, gid);

/** @param {Array<[string, Child] | false>} rows */
export const facts = (rows) => h("dl", { class: "facts" }, rows.map((row) => row && h("div", {}, h("dt", {}, row[0]), h("dd", {}, row[1]))));

/**
 * @param {Array<string | HTMLTableCellElement>} headers
 * @param {Child[][]} rows
 */
export function table(headers, rows) {
  const head = h("tr", {}, headers.map((header) => (typeof header === "string" ? h("th", { scope: "col" }, header) : header)));
  return h("div", { class: "scroll" }, h("table", {}, h("thead", {}, head), h("tbody", {}, rows.map((cells) => h("tr", {}, cells.map((cell) => h("td", {}, cell)))))));
}

/**
 * The link for a suggested next step, if the console has a page for it.
 * @param {ApiAction | undefined} action
 */
export function actionLink(action) {
  if (!action) return null;
  const { from, to, slots, region, id } = action;
  /** @type {Array<[string, string, string]>} */
  const targets = [
    ["status status_details check_region", "Open the overview", link("")],
    ["history", "Open the audit", link("audit")],
    ["watch", "Plan a failover", link("failover", { from, to })],
    ["handover", "Plan a handover", link("handover", { from, to, slots })],
    ["resume abort", "Open the operation", link("operation")],
    ["verify", "Verify the regions", link("recovery")],
    ["unstop divergence settle_divergence", "Open recovery", link("recovery")],
    ["recover", "Recover and fail back", link("recovery")],
    ["at_risk", "Change the policy", link("recovery")],
    ["in_doubt", "List transactions in doubt", link("transactions", { region, view: "in-doubt" })],
    ["stuck", "List stuck transactions", link("transactions", { region, view: "stuck" })],
    ["resolve transaction end_transaction", "Open the transaction", link("transaction", { gid: id })],
    ["participants set_endpoint set_placement probe_participant check_participant recover_participant", "Open participants", link("participants")],
    ["scan_drift findings all_findings plan_repairs finding", "Open drift", link("drift", { id })],
  ];
  const target = targets.find(([kinds]) => kinds.split(" ").includes(action.kind));
  return target && target[2] !== (location.hash || link("")) ? h("a", { href: target[2] }, target[1]) : null;
}

/**
 * @param {unknown} error
 * @param {Child[]} more
 */
export function failure(error, ...more) {
  const problem = error instanceof ApiError ? error.problem : undefined;
  const message = error instanceof Error ? error.message : String(error);
  return notice("bad", h("span", { class: "lines" }, sentence(problem?.field ? message.replace(problem.field, problem.field.replaceAll("_", " ")) : message)),
    actionLink(problem?.action), problem?.code === "mfa_required" && h("a", { href: "../auth/login?mfa=1", target: "_blank" }, "Sign in with a second factor"), ...more);
}

/**
 * @template T
 * @typedef {{last?: {data: T, at: number}}} Memory The latest result of a load, and when it arrived.
 */

/** Milliseconds after which a load counts as slow. */
const slowAfter = 4000;

/**
 * Shows loaded data, and reloads it while the page is visible. While a load hangs or fails, the last data stays, with its age.
 * @template T
 * @param {AbortSignal} signal
 * @param {() => Promise<T>} load
 * @param {(data: T) => Child} render
 * @param {number | ((data: T) => number)} every Milliseconds between loads. 0 means never again.
 * @param {Memory<T>} memory It may have the data of an earlier visit.
 */
export function live(signal, load, render, every = 0, memory = {}) {
  const problem = h("div");
  const content = h("div", { class: "stack" }, busy("Loading…"));
  const age = h("span", { role: "timer" });
  let shown = "";
  let timer = 0;
  let latest = 0;
  const showAge = () => fill(age, memory.last && `The data below is out of date. It was loaded ${ago(memory.last.at)}.`);
  /** @param {number} began */
  function showWait(began) {
    showAge();
    if (!shown) return fill(content, empty(`The coordinator has not answered for ${duration(Math.round((Date.now() - began) / 1000) * 1000)}. It may be waiting for a server that hangs. Another region's console may answer sooner.`));
    if (!every || problem.hasChildNodes()) return;
    content.classList.add("stale");
    fill(problem, notice("warn", h("span", {}, "Waiting for the coordinator. ", age)));
  }
  async function reload() {
    clearTimeout(timer);
    const turn = ++latest;
    const began = Date.now();
    let wait = every ? 3000 : 0;
    const slow = setInterval(() => turn === latest && Date.now() - began >= slowAfter && showWait(began), 1000);
    try {
      const data = await load().finally(() => clearInterval(slow));
      if (turn !== latest) return;
      memory.last = { data, at: Date.now() };
      const json = JSON.stringify(data);
      const selecting = getSelection()?.isCollapsed === false && content.contains(getSelection()?.anchorNode ?? null);
      const clicking = every !== 0 && content.matches(":active"); // Replacing a pressed link would lose the click.
      if ((json !== shown && !selecting && !clicking) || !shown) {
        refill(content, render(data));
        shown = json;
      }
      fill(problem);
      content.classList.remove("stale");
      wait = typeof every === "number" ? every : every(data);
    } catch (error) {
      if (signal.aborted || turn !== latest) return;
      if (!shown) fill(content);
      content.classList.add("stale");
      showAge();
      refill(problem, failure(error, shown && age, h("button", { type: "button", click: reload }, "Try again")));
    }
    const later = () => (timer = setTimeout(() => signal.aborted || (document.hidden ? later() : reload()), wait));
    if (wait) later();
  }
  if (memory.last) {
    fill(content, render(memory.last.data));
    shown = JSON.stringify(memory.last.data);
    if (Date.now() - memory.last.at >= slowAfter) showWait(Date.now());
  }
  void reload();
  return Object.assign(h("div", { class: "stack" }, problem, content), { reload });
}

/** @param {ApiCheck[]} checks Failures come first. */
export function checkTable(checks) {
  const row = (/** @type {ApiCheck} */ c) => [badge(c.warning ? "warning" : c.ok ? "ok" : c.waived ? "waived" : "failed"), sentence(c.name), [h("span", { class: "lines" }, sentence(c.text)), " ", actionLink(c.action)]];
  return table(["Result", "Check", "Details"], [...checks.filter((c) => !c.ok), ...checks.filter((c) => c.ok)].map(row));
}
