// Signs the user in, draws the navigation and shows the page that the address names.
import { get, link, request } from "./api.js";
import { audit } from "./audit.js";
import { fill, h } from "./dom.js";
import { drift } from "./drift.js";
import { failover } from "./failover.js";
import { field, form, input, run } from "./forms.js";
import { handover } from "./handover.js";
import { operation } from "./operation.js";
import { overview } from "./overview.js";
import { participants } from "./participants.js";
import { reconciliation } from "./reconciliation.js";
import { recovery } from "./recovery.js";
import { transaction } from "./transaction.js";
import { transactions } from "./transactions.js";
import { card, empty, failure, manual, page } from "./widgets.js";

/** @import { Context, Session } from "./api.js" */

/**
 * Pages with a label are in the navigation, and others highlight their parent. Local pages work without a regions file.
 * @type {Array<{path: string, render: (context: Context) => HTMLElement, label?: string, parent?: string, local?: boolean}>}
 */
const pages = [
  { path: "", render: overview, label: "Overview", local: true },
  { path: "transactions", render: transactions, label: "Transactions", local: true },
  { path: "transaction", render: transaction, parent: "transactions", local: true },
  { path: "handover", render: handover, label: "Handover" },
  { path: "failover", render: failover, label: "Failover" },
  { path: "recovery", render: recovery, label: "Recovery" },
  { path: "operation", render: operation, parent: "audit" },
  { path: "drift", render: drift, label: "Drift" },
  { path: "reconciliation", render: reconciliation, label: "Reconciliation", local: true },
  { path: "participants", render: participants, label: "Participants" },
  { path: "audit", render: audit, label: "Audit" },
];

const root = document.getElementById("app") ?? document.body;
const brand = () => h("div", { class: "brand" }, h("img", { src: "icon.svg", alt: "", width: 26, height: 26 }), "Lockstep");
let current = new AbortController();

function leavePage() {
  current.abort();
  current = new AbortController();
  for (const open of document.querySelectorAll("dialog")) open.close();
}

/** @param {Session} session */
function signIn(session) {
  const output = h("div");
  const token = input("token", { type: "password", required: true });
  fill(root, h("main", { class: "signin" }, card("", brand(), h("h1", {}, "Sign in"),
    session.oidc && h("a", { class: "button primary", href: "../auth/login" }, "Sign in with your identity provider"),
    form((data) => run(output, "Signing in…", async () => {
      await request("auth/token", { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(data) });
      await start();
    }), field(session.oidc ? "Or use a Lockstep token" : "Lockstep token", token), output, h("button", { class: session.oidc ? "" : "primary" }, "Sign in")))));
  if (!session.oidc) token.focus();
}

async function signOut() {
  try {
    await request("auth/logout", { method: "POST" });
    await start();
  } catch (error) {
    root.querySelector("main")?.prepend(failure(error));
  }
}

/**
 * @param {Session} session
 * @param {ApiInfo} info
 */
function show(session, info) {
  leavePage();
  const [path = "", ...search] = location.hash.replace(/^#\/?/, "").split("?");
  const regions = info.regions ?? [];
  const available = pages.filter((p) => p.local || regions.length);
  const target = available.find((p) => p.path === path);
  const locked = info.read_only_console ? "This console is read-only." : session.role === "admin" ? "" : "Changes require the admin role.";
  const content = target?.render({ params: new URLSearchParams(search.join("?")), signal: current.signal, info, session, regions, locked })
    ?? page("Page not found", "", empty(regions.length ? "There is no such page." : "There is no such page on a coordinator without a regions file."));
  const heading = content.querySelector("h1");
  const navigated = root.querySelector("nav") !== null;
  fill(root, h("div", { class: "shell" },
    h("aside", {}, h("button", { class: "skip", click: () => heading?.focus() }, "Skip to content"), brand(),
      h("nav", { "aria-label": "Main" }, available.map((p) => p.label && h("a", { href: link(p.path), "aria-current": p.path === (target?.parent ?? path) && "page" }, p.label))),
      h("footer", {}, h("div", {}, "Served by ", h("strong", {}, info.region)), h("div", {}, h("strong", {}, session.name), ` (${session.role})`), locked && h("div", {}, locked),
        h("div", {}, manual("console.md", "Help"), ` · ${info.version}`), ["token", "oidc"].includes(session.how) && h("button", { click: signOut }, "Sign out"))),
    h("main", {}, content)));
  document.title = `${heading?.textContent ?? ""} · Lockstep ${info.region}`;
  if (navigated) heading?.focus();
}

/** Milliseconds to wait for the answers without which no page can be drawn. */
const startLimit = 15_000;

async function start() {
  leavePage();
  window.onhashchange = null;
  try {
    /** @type {Session} */
    const session = await request("auth/session", { signal: AbortSignal.timeout(startLimit) });
    if (!session.authenticated) return signIn(session);
    /** @type {ApiInfo} */
    const info = await get("info", AbortSignal.timeout(startLimit));
    window.onhashchange = () => show(session, info);
    show(session, info);
  } catch (error) {
    fill(root, h("main", { class: "signin" }, card("", brand(), failure(error), h("div", { class: "actions" }, h("button", { click: start }, "Try again"), h("button", { click: signOut }, "Sign out")))));
  }
}

addEventListener("signedout", () => window.onhashchange && start());
void start();
