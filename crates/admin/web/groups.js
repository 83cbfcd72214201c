// Consumer groups: lag and offset resets.
import { call } from "./api.js";
import { chart } from "./charts.js";
import { formDialog, confirm, field, toast } from "./dialogs.js";
import { h, link } from "./dom.js";
import { count, number } from "./format.js";
import { partitionsLink } from "./partitions.js";
import { action, badge, card, crumb, empty, facts, header, meter, notice, opening, ordering, paged, table } from "./widgets.js";

export const groupsPage = (signal, { name }) => (name ? one(signal, name) : [header("Groups"), groupList(signal)]);

const state = (name) => badge(name, { Stable: "good.dot", Empty: "", Dead: "bad" }[name] ?? "warn");
const topic = (name) => h("a.spaced", { href: link("topics", name) }, name);
const lag = (rows) => {
  const most = Math.max(1, ...rows.map((row) => row.lag ?? 0));
  return ["Lag", (row) => meter(row.lag, most), "number.tight", "-lag"];
};

/** The reasons why a response to `groups` may be incomplete. */
export const missingGroups = ({ silent, stale, offsets_offline }) => [
  stale ? notice("Groups may be missing: this node has no quorum.") : offsets_offline && notice(["Groups may be missing: __consumer_offsets has ", h("a", { href: partitionsLink({ state: "offline" }, "__consumer_offsets") }, "offline partitions"), "."]),
  ...silent.map((id) => notice(["Groups may be missing: their coordinator, ", h("a", { href: link("nodes", id) }, `node ${id}`), ", is unavailable."])),
].filter(Boolean);

/** All groups, or those that consume a topic. */
export function groupList(signal, topicName) {
  const draw = ({ rows, ...page }, _, order) => [
    missingGroups(page),
    rows.length ? table([
      ["Name", (row) => h("a.name", { href: link("groups", row.name), tabindex: -1 }, row.name), "clip", "name"],
      ["State", (row) => state(row.state), "tight", "state"],
      ["Members", (row) => number(row.members), "number.tight", "-members"],
      ["Topics", (row) => row.topics.map(topic), "clip", "topics"],
      lag(rows),
    ], rows, (row) => opening(row.name, () => (location.hash = link("groups", row.name))), order) : !missingGroups(page).length && empty("No matching groups."),
  ];
  const states = [["", "All states"], ...["Stable", "Rebalancing", "Empty"].map((name) => [name, name])];
  return paged(signal, { name: "groups", body: { topic: topicName }, label: "Search groups", filters: [["state", "State", states]], noun: "group" }, draw);
}

function one(signal, name) {
  let topics = null;
  const body = { name };
  const memberOrder = ordering(() => ((body.member_order = memberOrder.request()), list.refresh()));
  const list = paged(signal, { name: "group", body, label: "Filter partitions by topic" }, (group, search, order) => {
    topics = group.topics;
    return [
      facts([
        ["State", state(group.state)], ["Lag", number(group.lag)], ["Members", number(group.member_count)],
        ["Protocol", [group.type, group.protocol].filter(Boolean).join(", ")], ["Coordinator", `node ${group.coordinator}`],
      ]),
      group.type === "share" && notice(["The console does not show the progress of a share group. Use ", h("code", "zoolog group show"), "."]),
      card(null, chart("records of consumer lag", [...group.lag_history, [0, group.lag]], { tone: "violet" })),
      group.members.length > 0 && card(["Members", group.member_count > group.members.length && h("small", `first ${group.members.length}`)], table([
        ["Client", (row) => row.client, "", "client"], ["Host", (row) => row.host.slice(1), "", "host"],
        ["Member", (row) => h("code.note", row.id), "clip", "id"], ["Partitions", (row) => number(row.partitions), "number", "-partitions"],
      ], group.members, undefined, memberOrder)),
      card("Partitions", group.rows.length ? table([
        ["Topic", (row) => topic(row.topic), "clip", "topic"],
        ["Partition", (row) => row.partition, "", "partition"],
        ["Consumer", (row) => row.reader ?? h("span.faint", group.member_count == null ? "unknown" : "none"), "", "reader"],
        ["Committed", (row) => number(row.offset), "number", "-offset"],
        ["End offset", (row) => number(row.end), "number", "-end"],
        lag(group.rows),
      ], group.rows, undefined, order) : empty(search ? "No matching topics." : "No committed offsets.")),
    ];
  });
  const actions = [action("Delete", () => remove(name), "risky"), action("Reset offsets", () => (topics ? seek(name, topics, list.refresh) : toast(`The group ${name} has not been found.`, "bad")), "primary")];
  return [header(crumb("Groups", link("groups"), name), null, actions), list];
}

function seek(name, topics, refresh) {
  const at = { offset: field("Offset", "offset", { type: "number", min: 0 }), time: field("Time", "time", { type: "datetime-local", step: 1 }) };
  const reveal = (to) => Object.entries(at).forEach(([kind, label]) => (label.querySelector("input").required = !(label.hidden = kind !== to)));
  const options = [["oldest", "the oldest record"], ["newest", "the end"], ["time", "a time"], ["offset", "an offset"]];
  reveal(null);
  formDialog(`Reset offsets of ${name}`, "Reset", [
    h("p.note", "Stop the group's consumers first. The committed offsets will be overwritten: moving forward skips records, and moving back delivers them again."),
    field("Topic", "topic", topics.length ? { options: [...(topics.length > 1 ? [["", "Select a topic"]] : []), ...topics.map((topic) => [topic, topic])], required: true } : { required: true }),
    field("Partition", "partition", { type: "number", min: 0, placeholder: "all" }),
    field("Reset to", "to", { options, onchange: (event) => reveal(event.target.value) }),
    at.offset, at.time,
  ], async ({ topic, partition, to, offset, time }) => {
    const target = { offset: { offset: Number(offset) }, time: { time: new Date(time).getTime() } }[to] ?? to;
    const { moved, lowest, highest } = await call("group/seek", { name, topic, partition: partition === "" ? null : Number(partition), to: target });
    refresh();
    return `Reset ${count(moved, "partition")} of ${topic} to ${lowest === highest ? `offset ${number(lowest)}` : `offsets ${number(lowest)} to ${number(highest)}`}.`;
  });
}

function remove(name) {
  confirm(`Delete ${name}`, "All committed offsets of the group will be deleted. Its consumers will restart at their auto.offset.reset position.", async () => {
    await call("group/delete", { name });
    location.hash = link("groups");
    return `Deleted ${name}.`;
  });
}
