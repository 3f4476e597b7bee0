import { get, link, query } from "./api.js";
import { h } from "./dom.js";
import { count, duration, number, time } from "./format.js";
import { change, field, form, input, select } from "./forms.js";
import { resolve, retry } from "./transactionactions.js";
import { badge, card, empty, gidLink, live, page, table } from "./widgets.js";

/** @import { Context } from "./api.js" */

const pageSize = 100;

/** @type {Record<string, {label: string, filter: Record<string, string>}>} */
const views = {
  "": { label: "All", filter: {} },
  open: { label: "Open", filter: { status: "prepared,running,committing,aborting" } },
  stuck: { label: "Stuck", filter: { stuck: "true" } },
  "in-doubt": { label: "In doubt", filter: { status: "in-doubt" } },
  stopped: { label: "Stopped", filter: { status: "stopped" } },
  committed: { label: "Committed", filter: { status: "committed" } },
  aborted: { label: "Aborted", filter: { status: "aborted" } },
};

/** @param {AdminTransaction} tx */
export const elapsed = (tx) => (tx.begun_at ? (tx.finished_at ?? Date.now()) - tx.begun_at : 0);

/** @type {Record<string, (tx: AdminTransaction) => string | number>} */
const sortKeys = { Gid: (tx) => tx.gid, Status: (tx) => tx.status, Mode: (tx) => tx.mode, Began: (tx) => tx.begun_at, Duration: elapsed, "Failed calls": (tx) => tx.fails };

/**
 * @param {Context} context
 * @param {Record<string, string>} params
 */
function searchForm(context, params) {
  return form((data, button) => (location.hash = button === "open" && data.gid ? link("transaction", { gid: data.gid }) : link("transactions", data)),
    h("div", { class: "fields" },
      field("Gid or its beginning", input("gid", { type: "search", value: params.gid })),
      context.regions.length > 0 && field("Region", select("region", context.regions, params.region ?? context.info.region)),
      field("Show", select("view", Object.entries(views).map(([name, view]) => [name, view.label]), params.view)),
      field("Mode", select("mode", [["", "Any"], "tcc", "saga", "msg", "xa", "workflow"], params.mode)),
      field("Began before", input("before", { type: "datetime-local", value: params.before }))),
    h("div", { class: "actions" }, h("button", { class: "primary" }, "Search"), h("button", { name: "open", title: "Looks in every region" }, "Open exact gid")));
}

/** @param {Context} context */
export function transactions(context) {
  const params = Object.fromEntries(context.params);
  const filter = { region: params.region, gid_prefix: params.gid, mode: params.mode, begun_before: params.before ? new Date(params.before).getTime() : undefined, ...views[params.view ?? ""]?.filter };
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
  function render({ page: { transactions: found, next_cursor: cursor } }) {
    const rows = [...(found ?? [])];
    const key = sortKeys[sort.column];
    if (key) rows.sort((a, b) => sort.direction * (key(a) < key(b) ? -1 : Number(key(a) > key(b))));
    const none = !selected.size || context.locked !== "";
    return [
      h("div", { class: "actions" },
        change(context, "Retry now", { disabled: none, click: () => retry([...selected], refresh) }),
        change(context, "Resolve…", { disabled: none, click: () => resolve([...selected], refresh) }),
        h("span", { class: "muted grow" }, selected.size ? `${number(selected.size)} selected` : `${count(rows.length, "transaction")} on this page. Open ones come first, then the newest.`),
        h("button", { type: "button", click: refresh }, "Refresh")),
      rows.length ? table([h("th", {}, selector("Select all on this page", rows.map((tx) => tx.gid))), ...Object.keys(sortKeys).map(header)],
        rows.map((tx) => [selector(`Select ${tx.gid}`, [tx.gid]), gidLink(tx.gid), badge(tx.status), tx.mode, time(tx.begun_at), duration(elapsed(tx)), tx.fails ? badge(number(tx.fails), "bad") : "0"]))
        : empty("No transaction matches."),
      h("nav", { class: "actions", "aria-label": "Pages" },
        params.cursor && h("a", { href: link("transactions", { ...params, cursor: "" }) }, "First page"),
        cursor && h("a", { href: link("transactions", { ...params, cursor }) }, "Next page")),
    ];
  }

  const list = live(context.signal, async () => {
    loaded ??= /** @type {AdminList} */ (await get("transactions" + query({ ...filter, cursor: params.cursor, limit: pageSize }), context.signal));
    return { page: loaded, sort, selected: [...selected] };
  }, render);
  return page("Transactions", "", card("", searchForm(context, params)), card("", list));
}
