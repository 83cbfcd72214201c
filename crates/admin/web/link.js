// The cluster link: its state, its lag, and the clients that still use the source.
import { h, link } from "./dom.js";
import { ago, bytes, count, number, span } from "./format.js";
import { badge, card, empty, facts, header, notice, paged, table } from "./widgets.js";

const lag = ({ lag_records, lag_ms }) => `${lag_records == null ? "unknown" : count(lag_records, "record")}, ${span(lag_ms)}`;

function state(row, { held_topics, is_paused }) {
  const [label, tone, reason] = Object.hasOwn(held_topics, row.topic) ? ["held", "warn", held_topics[row.topic]]
    : row.has_stray_write ? ["stray write", "bad", row.write_back_lost]
    : row.write_back_lost ? ["way back lost", "bad", row.write_back_lost]
    : row.stopped ? ["stopped", "bad", row.stopped]
    : is_paused ? ["paused", "warn"]
    : row.lag_records == null ? ["unknown", "warn"]
    : row.lag_records > 0 || row.lag_ms > 0 ? ["behind", "info"] : ["up to date", "good"];
  return [badge(label, tone), " ", h("span.note", reason ?? row.set_aside)];
}

function draw({ link: status, rows, direct_clients, direct_clients_total }, _, order) {
  if (!status) return empty("This cluster has no link. Start one with zoolog link start.");
  const offset = (value) => number(value < 0 ? null : value);
  return [
    [...status.errors, ...status.warnings].map((text) => notice(text)),
    card(null, facts([
      ["State", [badge(status.state, "info"), status.is_paused && badge("paused", "warn"), h("small", `entered ${ago(status.state_since_ms)}`)]],
      ["Source", h("code", status.source)],
      ["Topics", status.topic_filter ? h("code", status.topic_filter) : "all"],
      ["Lag", lag(status)],
      status.tree && ["Znode lag", status.tree.stopped ? [badge("stopped", "bad"), " ", status.tree.stopped] : lag(status.tree)],
      ["Next steps", status.next_steps.map((text) => h("div", text))],
      status.throttle_bytes_per_second && ["Throttle", `${bytes(status.throttle_bytes_per_second)}/s per node`],
    ])),
    direct_clients_total > 0 && card(`${count(direct_clients_total, "direct client")} of the source`, table([
      ["Topic", (row) => row.topic ?? "–"],
      ["Group", (row) => row.group ?? "–"],
      ["Client", (row) => row.client_id ?? row.producer_id ?? "–"],
      ["Host", (row) => row.host ?? "–"],
      ["Idle for", (row) => span(row.idle_ms), "number"],
    ], direct_clients), direct_clients_total > direct_clients.length && empty(`and ${number(direct_clients_total - direct_clients.length)} more`)),
    rows.length ? table([
      ["Partition", (row) => h("a.name", { href: link("topics", row.topic) }, `${row.topic}-${row.partition}`), "", "topic"],
      ["State", (row) => state(row, status)],
      ["End offset", (row) => offset(row.end_offset), "number"],
      ["At the source", (row) => offset(row.source_end_offset), "number"],
      ["Lag", lag, "number", "-lag_records"],
    ], rows, undefined, order) : empty("No matching partitions."),
  ];
}

export const linkPage = (signal) => [
  header("Link", "The link to another cluster, for disaster recovery or a migration."),
  paged(signal, { name: "link", label: "Search topics", pauseMs: 5000, noun: "partition" }, draw),
];
