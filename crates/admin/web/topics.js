// Topics: all of them, and one with its records, partitions and settings.
import { call } from "./api.js";
import { ask, confirm, field } from "./dialogs.js";
import { h, link } from "./dom.js";
import { bytes, number } from "./format.js";
import { recordsTab } from "./records.js";
import { settingsTab } from "./settings.js";
import { askAbout } from "./sql.js";
import { action, badge, creation, crumb, empty, facts, header, live, opening, paged, table, tabs } from "./widgets.js";

export const topicsPage = (signal, { name, tab = "records" }) => (name ? one(signal, name, tab) : all(signal));

function health({ offline, lagging }) {
  if (offline) return badge(`${offline} without a leader`, "bad");
  return lagging ? badge(`${lagging} under-replicated`, "warn") : badge("in sync", "good.dot");
}

const COLUMNS = [
  ["Name", (row) => [h("a.name", { href: link("topics", row.name), tabindex: -1 }, row.name), row.internal && badge("internal")], "clip"],
  ["Partitions", (row) => number(row.partitions), "number"],
  ["Replicas", (row) => number(row.copies), "number"],
  ["Records", (row) => number(row.records), "number"],
  ["Size", (row) => bytes(row.bytes), "number"],
  ["State", health, "number"],
];

function all(signal) {
  const draw = ({ rows }, search) => rows.length ? table(COLUMNS, rows, (row) => opening(row.name, () => (location.hash = link("topics", row.name))))
    : empty(search ? "No matching topics." : "No topics yet.");
  return [header("Topics", null, creation("New topic", create)), paged(signal, { name: "topics", label: "Search topics" }, draw)];
}

function create() {
  const amount = { type: "number", min: 1, placeholder: "broker default" };
  const fields = [field("Name", "name", { required: true }), field("Partitions", "partitions", amount), field("Replication factor", "copies", amount)];
  ask("New topic", "Create", fields, async ({ name, partitions, copies }) => {
    await call("topic/create", { name, partitions: Number(partitions) || null, copies: Number(copies) || null });
    location.hash = link("topics", name);
    return `Created ${name}.`;
  });
}

function one(signal, name, tab) {
  const summary = ({ topic }) => facts([
    ["Records", number(topic.records)], ["Size", bytes(topic.bytes)], ["Partitions", number(topic.partitions)], ["Replicas", number(topic.copies)], ["State", health(topic)],
  ]);
  const content = { partitions: partitionsTab, settings: (signal) => settingsTab(signal, { topic: name }, "topic") };
  return [
    header(crumb("Topics", link("topics"), name), null, askAbout(name), action("Delete", () => remove(name), "risky"), creation("Write a record", () => write(name))),
    live(signal, 2000, () => call("topic", { name }), summary),
    tabs(tab, [["records", "Records"], ["partitions", "Partitions"], ["settings", "Settings"]].map(([tab, label]) => [tab, label, link("topics", name, { tab })])),
    (Object.hasOwn(content, tab) ? content[tab] : recordsTab)(signal, name),
  ];
}

function partitionsTab(signal, name) {
  const copy = (row) => (node) => badge(node, node === row.leader ? "info" : row.in_sync.includes(node) ? "" : "warn.struck");
  return paged(signal, { name: "topic", body: { name } }, ({ rows }) => table([
    ["Partition", (row) => row.partition, "number.tight"],
    ["Leader", (row) => (row.leader == null ? badge("none", "bad") : `node ${row.leader}`)],
    ["Replicas", (row) => row.replicas.map(copy(row))],
    ["State", (row) => badge(`${row.in_sync.length} in sync`, row.in_sync.length < row.replicas.length ? "warn" : "good.dot")],
    ["Start offset", (row) => number(row.start), "number"],
    ["End offset", (row) => number(row.end), "number"],
    ["Size", (row) => bytes(row.bytes), "number"],
  ], rows));
}

function write(topic) {
  ask(`Write to ${topic}`, "Write", [
    field("Key", "key", { placeholder: "null" }),
    field("Value", "value", { lines: 7 }),
    field("Partition", "partition", { type: "number", min: 0, value: 0, required: true }),
    field("Null value (tombstone)", "isNull", { type: "checkbox" }),
  ], async ({ key, value, partition, isNull }) => {
    const record = { topic, partition: Number(partition), key: key ? { text: key } : null, value: isNull ? null : { text: value } };
    return `Written at offset ${number((await call("record/create", record)).offset)}.`;
  });
}

function remove(name) {
  confirm(`Delete ${name}`, "The topic and all its records will be permanently deleted.", async ({ typed }) => {
    if (typed !== name) throw new Error("That is not the topic's name.");
    await call("topic/delete", { name });
    location.hash = link("topics");
    return `Deleted ${name}.`;
  }, field("Type its name", "typed", { required: true }));
}
