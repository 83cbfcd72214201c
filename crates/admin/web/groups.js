// Groups of consumers: how far they are behind, and moving where they go on.
import { call } from "./api.js";
import { ask, confirm, field } from "./dialogs.js";
import { h, link } from "./dom.js";
import { count, number } from "./format.js";
import { action, badge, card, crumb, empty, facts, header, meter, notice, opening, paged, table } from "./widgets.js";

export const groupsPage = (signal, { name }) => (name ? one(signal, name) : all(signal));

const state = (name) => badge(name, { Stable: "good.dot", Empty: "", Dead: "bad" }[name] ?? "warn");
const topic = (name) => h("a.spaced", { href: link("topics", name) }, name);
const lag = (rows) => {
  const most = Math.max(1, ...rows.map((row) => row.lag ?? 0));
  return ["Lag", (row) => meter(row.lag, most), "number.tight"];
};

function all(signal) {
  const draw = ({ rows, silent }, search) => [
    silent.length > 0 && notice(`The groups of node ${silent.join(", ")} are missing: the coordinator is unavailable.`),
    rows.length ? table([
      ["Name", (row) => h("a.name", { href: link("groups", row.name), tabindex: -1 }, row.name), "clip"],
      ["State", (row) => state(row.state), "tight"],
      ["Members", (row) => number(row.members), "number.tight"],
      ["Topics", (row) => row.topics.map(topic), "clip"],
      lag(rows),
    ], rows, (row) => opening(row.name, () => (location.hash = link("groups", row.name))))
      : empty(search ? "No matching groups." : "No consumer has joined a group yet."),
  ];
  return [header("Groups"), paged(signal, { name: "groups", label: "Search groups" }, draw)];
}

function one(signal, name) {
  let topics = [];
  const list = paged(signal, { name: "group", body: { name } }, (group) => {
    topics = group.topics;
    return [
      facts([
        ["State", state(group.state)], ["Lag", number(group.lag)], ["Members", number(group.member_count)],
        ["Protocol", [group.type, group.protocol].filter(Boolean).join(", ")], ["Coordinator", `node ${group.coordinator}`],
      ]),
      group.members.length > 0 && card("Members", table([
        ["Client", (row) => row.client], ["Host", (row) => row.host],
        ["Member", (row) => h("code.note", row.id), "clip"], ["Partitions", (row) => number(row.partitions), "number"],
      ], group.members)),
      card("Partitions", group.rows.length ? table([
        ["Topic", (row) => topic(row.topic), "clip"],
        ["Partition", (row) => row.partition],
        ["Consumer", (row) => row.reader ?? h("span.faint", "nobody")],
        ["Committed", (row) => number(row.offset), "number"],
        ["End offset", (row) => number(row.end), "number"],
        lag(group.rows),
      ], group.rows) : empty("No committed offsets.")),
    ];
  });
  const actions = [action("Delete", () => remove(name), "risky"), action("Reset offsets", () => seek(name, topics, list.refresh), "primary")];
  return [header(crumb("Groups", link("groups"), name), null, actions), list];
}

function seek(name, topics, refresh) {
  const at = { offset: field("Offset", "offset", { type: "number", min: 0 }), time: field("Time", "time", { type: "datetime-local", step: 1 }) };
  const reveal = (to) => Object.entries(at).forEach(([kind, label]) => (label.querySelector("input").required = !(label.hidden = kind !== to)));
  const options = [["oldest", "the oldest record"], ["newest", "the end"], ["time", "a time"], ["offset", "an offset"]];
  reveal(null);
  ask(`Reset offsets of ${name}`, "Reset", [
    h("p.note", "Stop the group's consumers first. They resume from the new offsets when they restart."),
    field("Topic", "topic", topics.length ? { options: topics.map((topic) => [topic, topic]) } : { required: true }),
    field("Partition", "partition", { type: "number", min: 0, placeholder: "all" }),
    field("Reset to", "to", { options, onchange: (event) => reveal(event.target.value) }),
    at.offset, at.time,
  ], async ({ topic, partition, to, offset, time }) => {
    const target = { offset: { offset: Number(offset) }, time: { time: new Date(time).getTime() } }[to] ?? to;
    const { moved } = await call("group/seek", { name, topic, partition: partition === "" ? null : Number(partition), to: target });
    refresh();
    return `Reset ${count(moved, "partition")}.`;
  });
}

function remove(name) {
  confirm(`Delete ${name}`, "All committed offsets of the group will be deleted.", async () => {
    await call("group/delete", { name });
    location.hash = link("groups");
    return `Deleted ${name}.`;
  });
}
