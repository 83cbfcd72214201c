// The application shell: routing, the current user, keyboard shortcuts and the colour theme.
import { call, me, setToken } from "./api.js";
import { balancingPage } from "./balancing.js";
import { changesPage } from "./changes.js";
import { clientsPage } from "./clients.js";
import { details, dialog, field, form } from "./dialogs.js";
import { h, link, show } from "./dom.js";
import { groupsPage } from "./groups.js";
import { historyPage } from "./history.js";
import { icon } from "./icons.js";
import { linkPage } from "./link.js";
import { locksPage } from "./locks.js";
import { nodesPage } from "./nodes.js";
import { overviewPage } from "./overview.js";
import { banner } from "./problems.js";
import { schemasPage } from "./schemas.js";
import { sessionsPage } from "./sessions.js";
import { securityPage } from "./security.js";
import { settingsPage } from "./settings.js";
import { finishSignOn, startSignOn } from "./single-sign-on.js";
import { sqlPage } from "./sql.js";
import { topicsPage } from "./topics.js";
import { button, card, facts, notice, problem } from "./widgets.js";
import { znodesPage } from "./znodes.js";

/** Each page with its shortcut key after `g`, its heading in the menu, and the protocol that it needs. */
const PAGES = [
  ["overview", "Overview", "o", null, null, overviewPage],
  ["topics", "Topics", "t", "Kafka", "kafka", topicsPage],
  ["groups", "Groups", "g", "Kafka", "kafka", groupsPage],
  ["schemas", "Schemas", "m", "Kafka", "kafka", schemasPage],
  ["sql", "SQL", "q", "Kafka", "kafka", sqlPage],
  ["znodes", "Znodes", "z", "ZooKeeper", "zookeeper", znodesPage],
  ["changes", "Changes", "c", "ZooKeeper", "kafka", changesPage],
  ["history", "History", "h", "ZooKeeper", "zookeeper", historyPage],
  ["locks", "Locks", "l", "ZooKeeper", "zookeeper", locksPage],
  ["sessions", "Sessions", "s", "ZooKeeper", "zookeeper", sessionsPage],
  ["nodes", "Nodes", "n", "Cluster", null, nodesPage],
  ["clients", "Clients", "e", "Cluster", "kafka", clientsPage],
  ["balancing", "Balancing", "b", "Cluster", "kafka", balancingPage],
  ["link", "Link", "i", "Cluster", "kafka", linkPage],
  ["settings", "Settings", ",", "Cluster", "kafka", settingsPage],
  ["security", "Security", "a", "Cluster", "kafka", securityPage],
].map(([name, title, key, section, protocol, make]) => ({ name, title, key, section, protocol, make }));
const THEME = "zoolog-theme";

const [side, main] = ["side", "main"].map((id) => document.getElementById(id));
const offered = () => PAGES.filter(({ name, protocol }) => (!protocol || me[`has_${protocol}`]) && (name !== "sql" || me.has_sql));
let shown = new AbortController();

function route() {
  shown.abort();
  shown = new AbortController();
  const [, name, query] = location.hash.match(/^#\/(\w+)\??(.*)/s) ?? [];
  const page = offered().find((page) => page.name === name) ?? PAGES[0];
  const queryParameters = Object.fromEntries(new URLSearchParams(query));
  const isLetIn = page.protocol ? me[`sees_${page.protocol}`] : me.sees_kafka || me.sees_zookeeper;
  document.title = [queryParameters.name, page.title, "Zoolog"].filter(Boolean).join(" · ");
  document.querySelector("dialog")?.close();
  show(side, menu(page));
  const hasBanner = page.name !== "overview" && (me.sees_kafka || me.sees_zookeeper);
  main.replaceChildren(h("div.stack", hasBanner && banner(shown.signal), isLetIn || me.name || !me.demands_login ? page.make(shown.signal, queryParameters) : gate()));
  main.focus({ preventScroll: true });
  scrollTo(0, 0);
}

function menu(current) {
  const entries = offered().map((page, at, all) => [
    page.section && page.section !== all[at - 1].section && h("h2", page.section),
    h("a", { href: link(page.name), "aria-current": page === current && "page" }, icon(page.name), page.title),
  ]);
  return [
    h("a.brand", { href: link("overview") }, h("img", { src: "logo.svg", alt: "" }), h("span", "Zoolog", h("small", `node ${me.node} · ${me.version}`))),
    h("nav", { "aria-label": "Pages" }, entries),
    h("footer",
      !me.may_write && h("p.note", "Read-only access"),
      me.name ? button([icon("user"), `Log out ${me.name}`], logOut, "plain") : button([icon("user"), "Log in"], () => dialog("Log in", "", login()), "plain"),
      button([icon("theme"), "Toggle theme"], switchTheme, "plain"),
      button([h("kbd", "?"), "Keyboard shortcuts"], help, "plain")),
  ];
}

const gate = () => h("div.gate", card("Log in", h("p.note", "This node requires authentication."), login()));

function login() {
  if (!me.has_oidc) return passwordForm();
  return h("div.stack.sign-on", form([], h("button.primary", "Log in with single sign-on"), startSignOn),
    h("details", h("summary", "Use a password"), passwordForm()));
}

function passwordForm() {
  return form([
    field("Name", "name", { required: true, autocomplete: "username", autofocus: true }),
    field("Password", "password", { type: "password", autocomplete: "current-password" }),
    me.has_zookeeper && field("Use only for znode digest authentication (addauth)", "digest", { type: "checkbox" }),
    !isSecureContext && notice("This connection does not use TLS, so the password is sent unencrypted."),
  ], h("button.primary", "Log in"), async ({ name, password, digest }) => {
    setToken((await call("login", { name, password, digest: Boolean(digest) })).token);
  });
}

/** Shown once the page has been drawn again, because that closes all dialogs. */
let logoutError = null;

async function logOut() {
  const error = await call("logout").then(() => null, (error) => error);
  if (error && error.status !== 401) logoutError = error;
  setToken(null);
}

function switchTheme() {
  const isDark = (localStorage.getItem(THEME) ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light")) === "dark";
  localStorage.setItem(THEME, (document.documentElement.dataset.theme = isDark ? "light" : "dark"));
}

function help() {
  const keys = (...names) => names.map((name) => h("kbd", name));
  details("Keyboard shortcuts", facts([
    ...offered().map((page) => [page.title, keys("g", page.key)]),
    ["Search", keys("/")], ["Next and previous row", keys("j", "k")], ["Open", keys("Enter")], ["Navigate the tree", keys("←", "↑", "↓", "→")], ["Close", keys("Esc")],
  ]));
}

function moveFocus(step) {
  const rows = [...main.querySelectorAll("tr.opens")];
  rows[Math.max(0, Math.min(rows.length - 1, rows.indexOf(document.activeElement) + step))]?.focus();
}

let isGoing = false;
addEventListener("keydown", (event) => {
  const wasGoing = isGoing;
  isGoing = false;
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog")) return;
  if (event.target.matches("input, textarea, select")) return void (event.key === "Escape" && main.focus());
  const page = wasGoing && offered().find(({ key }) => key === event.key);
  if (page) location.hash = link(page.name);
  else if (event.key === "g") isGoing = true;
  else if (event.key === "/") main.querySelector("input[type=search]")?.focus();
  else if (event.key === "?") help();
  else if (event.key === "j" || event.key === "k") moveFocus(event.key === "j" ? 1 : -1);
  else return;
  event.preventDefault();
});

async function begin() {
  try {
    Object.assign(me, await call("me"));
    route();
    if (logoutError) details("Logout incomplete", problem(logoutError));
    logoutError = null;
  } catch (error) {
    // An expired session restarts the login automatically.
    if (error.status !== 401) main.replaceChildren(problem(error));
  }
}

document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? "";
addEventListener("hashchange", route);
addEventListener("login", begin);
finishSignOn().then((token) => (token ? setToken(token) : begin()), (error) => begin().then(() => details("Login failed", problem(error))));
