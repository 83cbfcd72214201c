// The nodes: who leads, who keeps up, and who was elected when.
import { call, me } from "./api.js";
import { h, link } from "./dom.js";
import { ago, count, number, span, time } from "./format.js";
import { badge, card, facts, header, live, table } from "./widgets.js";

/** After how long without a fetch a node counts as silent. */
const SILENT_MS = 5000;

export function nodesPage(signal) {
  const draw = (cluster) => [
    header("Nodes", cluster.leader == null ? "There is no leader at the moment." : `Node ${cluster.leader} leads the ensemble in epoch ${cluster.epoch}.`),
    h("div.tiles", cluster.rows.map((row) => node(row, cluster))),
    cluster.elections?.length > 0 && card("Elections", table([
      ["Epoch", (row) => row.epoch, "number.tight"],
      ["Elected", (row) => h("strong", `node ${row.leader}`)],
      ["Voted by", (row) => row.votes.map((id) => badge(id))],
      ["Zxid", (row) => number(row.zxid), "number"],
      ["Time", (row) => time(row.time), "number"],
      ["", (row) => ago(row.time), "number.note"],
    ], cluster.elections)),
  ];
  return live(signal, 1500, () => call("nodes"), draw);
}

function node({ id, votes, behind, heard, broker, zookeeper }, { leader, now }) {
  const isSilent = id !== leader && heard !== undefined && (heard === null || now - heard > SILENT_MS);
  const role = id === leader ? badge("leader", "good.dot") : votes === undefined ? null : badge(votes ? "follower" : "observer");
  const log = isSilent ? badge(heard ? `unresponsive for ${span(now - heard)}` : "no contact", "bad") : behind ? `${count(behind, "record")} behind` : "up to date";
  return h(`section.card.node.${id === leader ? "leads" : ""}`,
    h("h2", `Node ${id}`, id === me.node && h("small", "this node"), h("span.more", broker?.controls && badge("controller", "info"), role)),
    facts([
      behind !== undefined && ["Znode log", log],
      me.sees_kafka && ["Kafka", broker ? h("code", broker.address) : badge("not registered", "bad")],
      zookeeper && ["ZooKeeper", h("code", zookeeper)],
      broker?.rack && ["Rack", broker.rack],
      broker && ["Partitions", `leads ${number(broker.leads)} of its ${number(broker.copies)}`],
    ]),
    broker && h("a.foot", { href: link("settings", id) }, "Settings"));
}
