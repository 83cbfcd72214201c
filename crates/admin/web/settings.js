// Settings of a topic or a broker, with where each value comes from.
import { call, me } from "./api.js";
import { formDialog, field } from "./dialogs.js";
import { h, link, parameters, setParameters } from "./dom.js";
import { action, badge, empty, header, live, notice, ordering, search, table } from "./widgets.js";

const SOURCES = { topic: "this topic", broker: "this node", cluster: "all nodes", file: "file", zookeeper: "ZooKeeper" };
/** The keys that decide which records are kept. */
const RETENTION_KEY = /^(log\.)?(retention\.(ms|bytes)|cleanup\.policy|remote\.storage\.enable)$/;

export function settingsPage(signal, { name = me.node }) {
  const note = ["Configuration of ", h("a", { href: link("nodes") }, `node ${name}`), ". Explicit settings are listed first."];
  return [header("Settings", note), settingsTab(signal, { broker: Number(name) }, "broker")];
}

/** The settings `of` something; `own` is the source of those that were set for just that. */
export function settingsTab(signal, of, own) {
  const initial = parameters();
  let wanted = initial.search ?? "";
  const order = ordering((sort) => (setParameters(signal, { sort }), list.refresh()), initial.sort);
  // An override without effect can still be removed.
  const isEditable = (row) => !row.fixed && (!row.no_effect || isOverride(row, own));
  const value = (row) => (row.secret ? h("span.faint", "hidden") : row.value ? h("code", row.value) : h("span.faint", row.value == null ? "not set" : "empty"));
  const draw = (response) => {
    const rows = [...response.rows, ...(response.zookeeper ?? [])].filter((row) => row.name.toLowerCase().includes(wanted.toLowerCase()));
    rows.sort((one, other) => (one.source === "default") - (other.source === "default"));
    return rows.length ? table([
      ["Key", (row) => [h("code.name", row.name), row.no_effect && [" ", badge("no effect", "warn")], h("small.about", row.no_effect ?? row.about)], "half.wrap", "name"],
      ["Value", value, "wrap", "value"],
      ["Source", (row) => (row.source === "default" ? h("span.faint", "default") : badge(SOURCES[row.source], row.source === "file" ? "" : "info")), "tight", "source"],
      ["", (row) => isEditable(row) && action("Change", () => change(of, own, row, list.refresh), "plain"), "tight"],
    ], order.apply(rows), (row) => ({ "data-key": row.name, class: "setting" }), order) : empty("No matching keys.");
  };
  const list = live(signal, 5000, () => call("settings", { of }), draw);
  const find = (text) => (setParameters(signal, { search: (wanted = text) }), list.refresh());
  return [h("div.tools", search("Search keys", find, wanted)), list];
}

const isOverride = (row, own) => row.source === own || (own === "broker" && row.source === "cluster");

function change(of, own, row, refresh) {
  const options = [["broker", `node ${of.broker}`], ["cluster", "all nodes"]];
  formDialog(row.name, "Save", [
    h("p.note", row.about),
    RETENTION_KEY.test(row.name) && notice("Existing records that the new value does not retain will be permanently deleted."),
    field("Value", "value", { value: row.value, type: row.secret ? "password" : "text", hint: row.units }),
    own === "broker" && field("Apply to", "scope", { options: row.source === "broker" ? options : options.reverse() }),
    isOverride(row, own) && field("Remove this override", "reset", { type: "checkbox" }),
  ], async ({ value, scope, reset, confirm }) => {
    if (reset && scope === "broker" && row.source === "cluster") throw new Error(`Node ${of.broker} has no override of its own. Apply the removal to all nodes.`);
    const target = scope === "cluster" ? "cluster" : of;
    const { overridden_by } = await call("setting/set", { of: target, name: row.name, value: reset ? null : value, confirm });
    refresh();
    if (overridden_by.length && !reset) throw new Error(`Saved, but it has no effect on node ${overridden_by.join(", ")} until you remove the override there.`);
    return `Saved ${row.name}.`;
  });
}
