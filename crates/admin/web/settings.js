// Settings of a topic or a broker, with where each value comes from.
import { call, me } from "./api.js";
import { ask, field } from "./dialogs.js";
import { h, link } from "./dom.js";
import { action, badge, empty, header, live, search, table } from "./widgets.js";

const SOURCES = { topic: "this topic", broker: "this node", cluster: "all nodes", file: "file" };

export function settingsPage(signal, { name = me.node }) {
  const note = ["Broker configuration of ", h("a", { href: link("nodes") }, `node ${name}`), ". Explicit settings are listed first."];
  return [header("Settings", note), settingsTab(signal, { broker: Number(name) }, "broker")];
}

/** The settings `of` something; `own` is the source of those that were set for just that. */
export function settingsTab(signal, of, own) {
  let wanted = "";
  const value = (row) => (row.secret ? h("span.faint", "hidden") : row.value ? h("code", row.value) : h("span.faint", row.value == null ? "not set" : "empty"));
  const draw = (answer) => {
    const rows = answer.rows.filter((row) => row.name.toLowerCase().includes(wanted));
    rows.sort((one, other) => (one.source === "default") - (other.source === "default"));
    return rows.length ? table([
      ["Key", (row) => [h("code.name", row.name), h("small.about", row.about)], "half"],
      ["Value", value, "wrap"],
      ["Source", (row) => (row.source === "default" ? h("span.faint", "default") : badge(SOURCES[row.source], row.source === "file" ? "" : "info")), "tight"],
      ["", (row) => !row.fixed && action("Change", () => change(of, own, row, list.refresh), "plain"), "tight"],
    ], rows, (row) => ({ "data-key": row.name })) : empty("No matching keys.");
  };
  const list = live(signal, 5000, () => call("settings", { of }), draw);
  return [h("div.tools", search("Search keys", (text) => ((wanted = text.toLowerCase()), list.refresh()))), list];
}

function change(of, own, row, refresh) {
  const options = [["broker", `node ${of.broker}`], ["cluster", "all nodes"]];
  ask(row.name, "Save", [
    h("p.note", row.about),
    field("Value", "value", { value: row.value, type: row.secret ? "password" : "text" }),
    own === "broker" && field("Apply to", "scope", { options: row.source === "broker" ? options : options.reverse() }),
    [own, "cluster"].includes(row.source) && !(own === "topic" && row.source === "cluster") && field("Remove this override", "reset", { type: "checkbox" }),
  ], async ({ value, scope, reset }) => {
    await call("setting/set", { of: scope === "cluster" ? "cluster" : of, name: row.name, value: reset ? null : value });
    refresh();
    return `Saved ${row.name}.`;
  });
}
