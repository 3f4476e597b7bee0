import { get, link, query } from "./api.js";
import { h } from "./dom.js";
import { count, duration, number, sentence, time } from "./format.js";
import { change, field, form, input, select } from "./forms.js";
import { resolve, retry } from "./transactionactions.js";
import { badge, card, empty, gidLink, live, notice, page, table } from "./widgets.js";

/** @import { Context } from "./api.js" */

const pageSize = 100;

/** @type {Record<string, {label: string, filter: Record<string, string>}>} */
const views = {
  "": { label: "All", filter: {} },
  open: { label: "Open", filter: { status: "prepared,running,committing,aborting" } },
  stuck: { label: "Stuck", filter: { stuck: "true" } },
  "in-doubt": { label: "In doubt", filter: { status: "in-doubt" } },
  stopped: { label: "Stopped", filter: { status: "stopped" } },
  "set-aside": { label: "Message set aside", filter: { status: "set-aside" } },
  committed: { label: "Committed", filter: { status: "committed" } },
  aborted: { label: "Aborted", filter: { status: "aborted" } },
  tests: { label: "All, with test writes", filter: { hide_test_writes: "false" } },
};

/** @param {AdminTransaction} tx */
export const elapsed = (tx) => (tx.begun_at ? (tx.finished_at ?? Date.now()) - tx.begun_at : 0);

/** @param {AdminTransaction} tx */
export const nextRetry = (tx) => (tx.status === "stopped" ? "none, stopped" : tx.next_at ? time(tx.next_at) : "due now");

/** @param {AdminTransaction} tx */
export const labels = (tx) => Object.entries(tx.labels ?? {}).map(([name, value]) => `${name}=${value}`);

/** @param {AdminAccount} account */
export const accountText = (account) => [account.id, account.amount, account.currency && `(${account.currency})`].filter(Boolean).join(" ");

/** @param {AdminTransaction} tx */
function summary(tx) {
  const accounts = tx.accounts ?? [];
  const shown = accounts.some((account) => account.amount) ? accounts.filter((account) => account.amount) : accounts;
  const more = shown.length > 4 ? [`${shown.length - 4} more`] : [];
  return h("div", { class: "muted lines" }, [labels(tx).join(", "), [...shown.slice(0, 4).map(accountText), ...more].join(", ")].filter(Boolean).join("\n"));
}

/** @type {Record<string, (tx: AdminTransaction) => string | number>} */
const sortKeys = { Gid: (tx) => tx.gid, Status: (tx) => tx.status, Mode: (tx) => tx.mode, Began: (tx) => tx.begun_at, Duration: elapsed, "Failed calls": (tx) => tx.fails };

/**
 * @param {Context} context
 * @param {Record<string, string>} params
 */
function searchForm(context, params) {
  return form((data, button) => (location.hash = button === "open" && data.gid ? link("transaction", { gid: data.gid }) : link("transactions", data)),
    h("div", { class: "fields" },
      field("Find", input("gid", { type: "search", value: params.gid }), "Order number, payment id, account or part of a gid"),
      context.regions.length > 0 && field("Region", select("region", [["*", "All"], ...context.regions], params.region ?? "*")),
      field("Show", select("view", Object.entries(views).map(([name, view]) => [name, view.label]), params.view)),
      field("Mode", select("mode", [["", "Any"], "tcc", "saga", "msg", "xa", "workflow"], params.mode)),
      field("Began before", input("before", { type: "datetime-local", value: params.before }))),
    h("div", { class: "actions" }, h("button", { class: "primary" }, "Search"), h("button", { name: "open", title: "Looks in every region" }, "Open exact gid")));
}

/** @param {Context} context */
export function transactions(context) {
  const params = Object.fromEntries(context.params);
  const filter = { region: params.region ?? "*", search: params.gid, hide_test_writes: "true", mode: params.mode, begun_before: params.before ? new Date(params.before).getTime() : undefined, ...views[params.view ?? ""]?.filter };
  /** @type {Set<string>} */
  const selected = new Set();
  /** @type {AdminList | undefined} */
  let loaded;
  let sort = { column: "", direction: 1 };

  /** @param {string} column */
  const header = (column) => h("th", { scope: "col", "aria-sort": sort.column === column && (sort.direction > 0 ? "ascending" : "descending") },
    h("button", { type: "button", class: "sort", title: "Sort this page", click: () => {
      sort = { column, direction: sort.column === column ? -sort.direction : 1 };
      void list.reload();
    } }, column));

  /**
   * @param {string} label
   * @param {string[]} gids
   */
  const selector = (label, gids) => {
    const checked = gids.every((gid) => selected.has(gid));
    return h("input", { type: "checkbox", "aria-label": label, checked, change: () => {
      for (const gid of gids) selected[checked ? "delete" : "add"](gid);
      void list.reload();
    } });
  };

  const refresh = () => {
    loaded = undefined;
    selected.clear();
    void list.reload();
  };

  /** @param {{page: AdminList}} data */
  function render({ page: { transactions: found, next_cursor: cursor, warnings } }) {
    const rows = [...(found ?? [])];
    const key = sortKeys[sort.column];
    if (key) rows.sort((a, b) => sort.direction * (key(a) < key(b) ? -1 : Number(key(a) > key(b))));
    const none = !selected.size || context.locked !== "";
    return [
      ...(warnings ?? []).map((warning) => notice("warn", sentence(warning))),
      h("div", { class: "actions" },
        change(context, "Retry now", { disabled: none, click: () => retry([...selected], refresh) }),
        change(context, "Resolve…", { disabled: none, click: () => resolve([...selected], refresh) }),
        h("span", { class: "muted grow" }, selected.size ? `${number(selected.size)} selected` : `${count(rows.length, "transaction")} on this page. Open ones come first, then the newest.`),
        h("button", { type: "button", click: refresh }, "Refresh")),
      rows.length ? table([h("th", {}, selector("Select all on this page", rows.map((tx) => tx.gid))), ...Object.keys(sortKeys).map(header)],
        rows.map((tx) => [selector(`Select ${tx.gid}`, [tx.gid]), [gidLink(tx.gid), summary(tx)], [badge(tx.status), tx.region && h("p", { class: "muted" }, `in ${tx.region}`)], tx.mode, time(tx.begun_at), duration(elapsed(tx)), tx.fails ? [badge(number(tx.fails), "bad"), h("p", { class: "muted" }, "Next retry: ", nextRetry(tx))] : "0"]))
        : empty("No transaction matches."),
      h("nav", { class: "actions", "aria-label": "Pages" },
        params.cursor && h("a", { href: link("transactions", { ...params, cursor: "" }) }, "First page"),
        cursor && h("a", { href: link("transactions", { ...params, cursor }) }, "Next page")),
    ];
  }

  /**
   * A search returns empty pages while it works through a large journal.
   * @param {string | undefined} cursor
   * @returns {Promise<AdminList>}
   */
  async function loadPage(cursor) {
    const found = /** @type {AdminList} */ (await get("transactions" + query({ ...filter, cursor, limit: pageSize }), context.signal));
    return found.transactions?.length || !found.next_cursor ? found : { ...found, ...(await loadPage(found.next_cursor)) };
  }

  const list = live(context.signal, async () => {
    loaded ??= await loadPage(params.cursor);
    return { page: loaded, sort, selected: [...selected] };
  }, render);
  return page("Transactions", "", card("", searchForm(context, params)), card("", list));
}
