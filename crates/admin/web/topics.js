// Topics: all of them, and one with its records, partitions and settings.
import { call, me } from "./api.js";
import { formDialog, confirm, field } from "./dialogs.js";
import { h, link, show } from "./dom.js";
import { count, number } from "./format.js";
import { groupList, missingGroups } from "./groups.js";
import { STATES, STATE_FILTER, allPartitions, partitionsLink, partitionsTab, sizeColumns } from "./partitions.js";
import { recordsTab } from "./records.js";
import { settingsTab } from "./settings.js";
import { queryButton } from "./sql.js";
import { action, badge, creation, crumb, empty, facts, header, live, notice, opening, paged, table, tabs } from "./widgets.js";

export const topicsPage = (signal, { name, tab = "records" }) => (name ? one(signal, name, tab) : all(signal, tab));

function health(topic) {
  if (topic.stale) return badge("unknown");
  const found = STATES.find(({ field }) => topic[field] > 0);
  if (!found) return badge("in sync", "good.dot");
  return h(`a.badge.${found.tone}`, { href: partitionsLink({ state: found.state }, topic.name) }, `${number(topic[found.field])} ${found.label}`);
}

const sizeFacts = (topic) => sizeColumns([topic]).map(([label, cell]) => [label, cell(topic)]);

const columns = (rows) => [
  ["Name", (row) => [h("a.name", { href: link("topics", row.name), tabindex: -1 }, row.name), row.internal && badge("internal")], "clip", "name"],
  ["Partitions", (row) => number(row.partitions), "number", "-partitions"],
  ["Replicas", (row) => number(row.copies), "number", "-copies"],
  ["Records", (row) => number(row.records), "number", "-records"],
  ...sizeColumns(rows),
  ["State", health, "number", "-severity"],
];

function all(signal, tab) {
  const draw = ({ rows }, _, order) => rows.length ? table(columns(rows), rows, (row) => opening(row.name, () => (location.hash = link("topics", row.name))), order)
    : empty("No matching topics.");
  return [
    header("Topics", null, creation("New topic", create)),
    tabs(tab === "partitions" ? tab : "topics", [["topics", "Topics", link("topics")], ["partitions", "Partitions", partitionsLink()]]),
    tab === "partitions" ? allPartitions(signal) : paged(signal, { name: "topics", label: "Search topics", filters: [STATE_FILTER], noun: "topic" }, draw),
  ];
}

function create() {
  const amount = { type: "number", min: 1, placeholder: "broker default" };
  const fields = [field("Name", "name", { required: true }), field("Partitions", "partitions", amount), field("Replication factor", "copies", amount)];
  formDialog("New topic", "Create", fields, async ({ name, partitions, copies }) => {
    await call("topic/create", { name, partitions: Number(partitions) || null, copies: Number(copies) || null });
    location.hash = link("topics", name);
    return `Created ${name}.`;
  });
}

function one(signal, name, tab) {
  const summary = ({ topic }) => facts([
    ["Records", number(topic.records)], ...sizeFacts(topic), ["Partitions", number(topic.partitions)], ["Replicas", number(topic.copies)], ["State", health(topic)],
  ]);
  const content = { partitions: partitionsTab, groups: groupList, settings: (signal) => settingsTab(signal, { topic: name }, "topic") };
  return [
    header(crumb("Topics", link("topics"), name), null, me.has_sql && queryButton(name), tab === "partitions" && action("Add partitions", () => grow(name)),
      action("Delete", () => remove(name), "risky"), creation("Write a record", () => write(name))),
    live(signal, 2000, () => call("topic", { name }), summary),
    tabs(tab, [["records", "Records"], ["partitions", "Partitions"], ["groups", "Consumer groups"], ["settings", "Settings"]].map(([tab, label]) => [tab, label, link("topics", name, { tab })])),
    (Object.hasOwn(content, tab) ? content[tab] : recordsTab)(signal, name),
  ];
}

function grow(name) {
  formDialog(`Add partitions to ${name}`, "Add", [
    notice("Partitions cannot be removed. Keys will map to different partitions, so their old and new records are no longer ordered or compacted together."),
    field("New total", "total", { type: "number", min: 2, required: true }),
  ], async ({ total }) => {
    await call("topic/grow", { name, count: Number(total) });
    return `${name} has ${total} partitions.`;
  });
}

function parseHeader(line) {
  const match = line.match(/^([^=]+)=(.*)$/s);
  if (!match) throw new Error(`The header ${line} is not in the form name=value.`);
  return match.slice(1);
}

function write(topic) {
  formDialog(`Write to ${topic}`, "Write", [
    field("Key", "key", { placeholder: "null" }),
    field("Value", "value", { lines: 7 }),
    field("Headers", "headers", { lines: 2, placeholder: "name=value, one per line" }),
    field("Partition", "partition", { type: "number", min: 0, placeholder: "by the hash of the key" }),
    field("Null value (tombstone)", "isNull", { type: "checkbox" }),
    me.has_registry && field("Encode JSON with the topic's schemas, if it has any", "useSchemas", { type: "checkbox", checked: true }),
  ], async ({ key, value, headers, partition, isNull, useSchemas, confirm }) => {
    const written = await call("record/create", {
      topic, confirm, partition: partition === "" ? null : Number(partition), key: key ? { text: key } : null, value: isNull ? null : { text: value },
      headers: headers.split("\n").filter((line) => line.trim()).map(parseHeader), use_schemas: Boolean(useSchemas),
    });
    return [`Written to partition ${written.partition} at offset ${number(written.offset)}.`, ...written.encodings].join(" ");
  });
}

function remove(name) {
  const describe = ([{ topic }, groups]) => [
    facts([
      ["Records", number(topic.records)], ...sizeFacts(topic),
      groups.total > 0 && [`Offsets of ${count(groups.total, "group")}`, groups.rows.map((row) => row.name).join(", ")],
    ]),
    missingGroups(groups),
  ];
  const losses = h("div.stack");
  Promise.all([call("topic", { name }), call("groups", { topic: name })]).then(describe, (error) => notice(error.message))
    .then((content) => show(losses, content));
  confirm(`Delete ${name}`, "The topic and all its records will be permanently deleted.", async ({ typed }) => {
    if (typed !== name) throw new Error("That is not the topic's name.");
    await call("topic/delete", { name });
    location.hash = link("topics");
    return `Deleted ${name}.`;
  }, losses, field("Type its name", "typed", { required: true }));
}
