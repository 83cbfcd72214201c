// The tree beside one znode: its data, stat, ACL and history, and changing it.
import { call, me } from "./api.js";
import { history as changesOf } from "./changes.js";
import { formDialog, confirm, confirmation, field, toast } from "./dialogs.js";
import { h, link } from "./dom.js";
import { bytes, count, editable, hex, number, time, whole } from "./format.js";
import { download, readJson, taskButton } from "./transfer.js";
import { treeSearchPage } from "./tree-search.js";
import { ancestry, childOf, parentOf, tree } from "./tree.js";
import { action, badge, button, card, creation, facts, header, live, search } from "./widgets.js";

const OPEN = "world:anyone:cdrwa";
/** How long the selection must stay unchanged before the log is searched for its history. */
const IDLE_MS = 250;
/** The status of a deletion that would remove more than was confirmed. */
const SUBTREE_CHANGED = 412;

export function znodesPage(signal, { name = "/", tab, search: text }) {
  if (tab === "search") return treeSearchPage(signal, name, text);
  const beside = h("div.stack");
  let current;
  let shown = new AbortController();
  signal.addEventListener("abort", () => shown.abort());
  const choose = (path) => {
    shown.abort();
    shown = new AbortController();
    current = path;
    history.replaceState(null, "", link("znodes", path));
    beside.replaceChildren(...znode(shown.signal, path, go));
  };
  const znodes = tree(signal, choose);
  const go = (path) => (znodes.select(path, true), znodes.refresh(), choose(path));
  const find = (text) => (text.startsWith("/") ? go(text.replace(/(.)\/+$/, "$1")) : znodes.search(current, text));
  go(name.startsWith("/") ? name : "/");
  const searchBelow = (path) => (location.hash = link("znodes", path, { tab: "search" }));
  const searches = [button("Search this subtree", () => searchBelow(current)), button("Search all znodes", () => searchBelow("/"))];
  return [header("Znodes", null, searches), h("div.split", h("section.card.browser", search("Go to /a/path, or filter children", find), znodes), beside)];
}

function znode(signal, path, go) {
  const step = (ancestor, at) => [at > 1 && "/", h("a.quiet", { href: link("znodes", ancestor) }, ancestor.split("/").at(-1) || "/")];
  const draw = (node) => h("section.card",
    h("header.znode",
      h("h2.path", ancestry(path).map(step), node.kind !== "persistent" && badge(node.kind, "warn")),
      h("div.actions",
        taskButton("Export", () => save(path), "plain"), node.kind !== "ephemeral" && action("Import", () => restore(path, go), "plain"),
        path !== "/" && action("Delete", () => remove(path, go).catch((error) => toast(error.message, "bad")), "risky"), action("ACL", () => protect(path, node, view.refresh)),
        !node.data?.cut && action("Edit", () => edit(path, node, view.refresh)), node.kind !== "ephemeral" && creation("Child", () => create(path, go)))),
    whole(node.data),
    facts([
      ["Size", bytes(node.data?.size ?? 0)], ["Version", number(node.version)], ["Children", number(node.children)],
      ["Changed", [time(node.mtime), h("small", `mzxid ${hex(node.mzxid)}`)]], ["Created", [time(node.ctime), h("small", `czxid ${hex(node.czxid)}`)]],
      node.owner && ["Session", h("a.path", { href: link("sessions", node.owner) }, node.owner)],
      ["ACL", node.acl.length ? node.acl.map((entry) => h("code.line", entry)) : "none"],
    ]));
  const view = live(signal, 1000, () => call("znode", { path }), draw);
  const past = card("History");
  setTimeout(() => past.append(changesOf(signal, path)), IDLE_MS);
  return me.sees_kafka ? [view, past] : [view];
}

const lines = (text) => text.split("\n").map((line) => line.trim()).filter(Boolean);
const aclField = (entries) => field("ACL", "acl", { lines: 3, value: entries.join("\n"), required: true, hint: "One scheme:id:perms entry per line." });

function create(parent, go) {
  formDialog(`New znode in ${parent}`, "Create", [
    field("Name", "name", { required: true }), field("Data", "text", { lines: 6 }), aclField([OPEN]),
    field("Append a sequence number", "sequential", { type: "checkbox" }),
  ], async ({ name, text, acl, sequential, confirm }) => {
    const { path } = await call("znode/create", { path: childOf(parent, name), data: { text }, acl: lines(acl), sequential: Boolean(sequential), confirm });
    go(path);
    return `Created ${path}.`;
  });
}

function edit(path, { data, version, czxid }, refresh) {
  // A text field would normalize the line endings.
  const asDigits = Boolean(data?.hex) || Boolean(data?.text.includes("\r"));
  const digits = () => [...new TextEncoder().encode(data.text)].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const value = editable(asDigits && !data.hex ? { hex: digits() } : data);
  formDialog(path, "Save", field(asDigits ? "Data, as hexadecimal digits" : "Data", "text", { lines: 14, value }), async ({ text, confirm }) => {
    await call("znode/set", { path, version, czxid, confirm, data: asDigits ? { hex: text } : { text } });
    refresh();
    return `Saved ${path}.`;
  });
}

function protect(path, { acl, aversion, czxid }, refresh) {
  formDialog(`ACL of ${path}`, "Save", aclField(acl), async (values) => {
    await call("znode/acl", { path, version: aversion, czxid, acl: lines(values.acl) });
    refresh();
    return `Saved the ACL of ${path}.`;
  });
}

async function remove(path, go, preface = "") {
  const { children } = await call("znode", { path });
  const request = { path, recursive: children > 0 };
  const { znodes, ephemerals, warning, newest_czxid } = await call("znode/delete", { ...request, dry_run: true });
  const sessions = ephemerals ? ` This includes ${count(ephemerals, "ephemeral znode")}: running clients will lose their locks or registrations.` : "";
  confirm(`Delete ${path}`, `${preface}${count(znodes, "znode")} will be deleted.${sessions}`, async (values) => {
    try {
      const { deleted } = await call("znode/delete", { ...request, newest_czxid, confirm: values.confirm });
      go(parentOf(path));
      return `Deleted ${count(deleted, "znode")}.`;
    } catch (error) {
      if (error.status !== SUBTREE_CHANGED) throw error;
      await remove(path, go, `${error.message} `);
    }
  }, children > 0 && field("Also delete all descendants", "recursive", { type: "checkbox", required: true }), warning && confirmation(warning));
}

const save = async (path) => download(`${path.split("/").at(-1) || "root"}.json`, [JSON.stringify(await call("znode/export", { path }), null, 1)]);

function restore(path, go) {
  const file = field("File", "file", { type: "file", required: true, hint: "Select a file saved by Export. Its znodes are created atomically." });
  formDialog(`Import into ${path}`, "Import", file, async ({ file, confirm }) => {
    const znodes = (await readJson(file))?.znodes;
    if (!Array.isArray(znodes)) throw new Error(`${file.name} has no "znodes" array. Select a file saved by Export.`);
    const { created } = await call("znode/import", { path, znodes, confirm });
    go(path);
    return `Created ${count(created, "znode")}.`;
  });
}
