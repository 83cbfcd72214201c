// The partitions of one topic or of all topics, with their replication state.
import { h, link } from "./dom.js";
import { bytes, number } from "./format.js";
import { badge, empty, paged, table } from "./widgets.js";

/** The unhealthy states, the most severe first. `field` is the name of the state's count in responses. */
export const STATES = [
  { state: "offline", field: "offline", severity: 3, label: "offline", tone: "bad", effect: "Without a leader, reads and writes fail." },
  { state: "under-min-isr", field: "under_min_isr", severity: 2, label: "under min ISR", tone: "bad", effect: "Writes with acks=all fail." },
  { state: "under-replicated", field: "lagging", severity: 1, label: "under-replicated", tone: "warn", effect: "At least one replica is outside the ISR." },
];
export const STATE_FILTER = ["state", "State", [["", "All states"], ...STATES.map(({ state, label }) => [state, label])]];

export const partitionsLink = (query, topic) => link("topics", topic, { tab: "partitions", ...query });

function state(row) {
  if (row.stale) return badge("unknown");
  const found = STATES.find(({ severity }) => severity === row.severity);
  return found ? h("a", { href: link("nodes", row.replicas.find((id) => !row.in_sync.includes(id) && !row.adding.includes(id)) ?? row.replicas[0]) }, badge(found.label, found.tone))
    : [badge(`${row.in_sync.length} in sync`, "good.dot"), row.adding.length > 0 && h("a.badge.info", { href: link("balancing") }, "moving")];
}

function replica(row, id) {
  const [tone, title] = row.stale ? ["", "unknown"] : id === row.leader ? ["info", "leader"] : row.leader != null && row.in_sync.includes(id) ? ["", "in the ISR"]
    : row.adding.includes(id) ? ["new", "being added by a reassignment"] : ["warn.struck", "out of sync"];
  return h(`a.badge.${tone}`, { href: link("nodes", id), title }, id);
}

const COLUMNS = [
  ["Partition", (row) => row.partition, "number.tight", "partition"],
  ["Leader", (row) => (row.stale || row.leader == null ? h("span.faint", row.stale ? "unknown" : "none") : `node ${row.leader}`), "", "leader"],
  ["Replicas", (row) => row.replicas.map((id) => replica(row, id)), "", "replicas"],
  ["State", state, "", "-severity"],
];

/** The size columns for these topics or partitions. */
export const sizeColumns = (rows) => (rows.every((row) => row.remote_bytes == null) ? [["Size", (row) => bytes(row.bytes), "number", "-bytes"]] : [
  ["Local size", (row) => bytes(row.bytes), "number", "-bytes"],
  ["Remote size", (row) => bytes(row.remote_bytes), "number", "-remote_bytes"],
  ["Upload lag", (row) => (row.upload_stalled ? badge(`${bytes(row.upload_lag_bytes)}, stalled`, "warn") : bytes(row.upload_lag_bytes)), "number", "-upload_lag_bytes"],
]);

const draw = (columns) => ({ rows }, _, order) => (rows.length ? table(columns(rows), rows, undefined, order) : empty("No matching partitions."));

export function partitionsTab(signal, name) {
  return paged(signal, { name: "topic", body: { name }, filters: [STATE_FILTER], noun: "partition" }, draw((rows) => [
    ...COLUMNS,
    ["Start offset", (row) => number(row.start), "number", "-start"],
    ["End offset", (row) => number(row.end), "number", "-end"],
    ...sizeColumns(rows),
  ]));
}

export function allPartitions(signal) {
  const filters = [STATE_FILTER, ["node", "Replica on node"], ["out_of_sync", "Out of sync on node"]];
  return paged(signal, { name: "partitions", label: "Search topics", filters, noun: "partition" },
    draw(() => [["Topic", (row) => h("a.name", { href: partitionsLink({}, row.topic) }, row.topic), "clip", "topic"], ...COLUMNS]));
}
