// The nodes with their roles, versions and disks, and past elections.
import { call, me } from "./api.js";
import { h, link } from "./dom.js";
import { ago, bytes, count, hex, number, span, time } from "./format.js";
import { partitionsLink } from "./partitions.js";
import { diskTone, diskUse, failure } from "./problems.js";
import { badge, card, crumb, empty, facts, header, live, meter, ordering, table } from "./widgets.js";

export function nodesPage(signal, { name }) {
  const order = ordering(() => view.refresh());
  const draw = (cluster) => {
    const rows = cluster.rows.filter((row) => name == null || String(row.id) === name);
    return [
      header(name == null ? "Nodes" : crumb("Nodes", link("nodes"), name),
        cluster.has_quorum ? `Node ${cluster.leader} is the quorum leader in epoch ${cluster.epoch}.` : "There is no quorum leader."),
      rows.length ? h("div.tiles", rows.map((row) => node(row, cluster))) : empty(`There is no node ${name}.`),
      cluster.elections?.length > 0 && card("Elections", table([
        ["Epoch", (row) => row.epoch, "number.tight", "epoch"],
        ["Elected", (row) => h("strong", `node ${row.leader}`), "", "leader"],
        ["Voted by", (row) => row.votes.map((id) => badge(id))],
        ["Zxid", (row) => hex(row.zxid), "number", "zxid"],
        ["Time", (row) => time(row.time), "number", "time"],
        ["", (row) => ago(row.time), "number.note"],
      ], order.apply(cluster.elections), undefined, order)),
    ];
  };
  const view = live(signal, 1500, () => call("nodes"), draw);
  return view;
}

const state = (row) => [
  failure(row) ? badge(failure(row), "bad.dot") : row.state ? badge("up", "good.dot") : badge("unknown"),
  row.desired_state && row.desired_state !== "active" && h("a.badge.info", { href: link("balancing") }, row.desired_state),
];
const diskMeter = (disk) => meter(diskUse(disk), 1, `${Math.floor(100 * diskUse(disk))}%`, diskTone(disk) || "good");
const replicas = ({ id, replicas }) => h("a", { href: partitionsLink({ node: id }) }, number(replicas ?? 0));
const outOfSync = ({ id, out_of_sync }) => out_of_sync > 0 && h("a.badge.warn", { href: partitionsLink({ out_of_sync: id }) }, `${number(out_of_sync)} out of sync`);

function role(row, { leader, has_quorum }) {
  const isActive = has_quorum && !failure(row);
  const name = !row.votes ? "observer" : isActive && row.id === leader ? "leader" : "follower";
  return isActive && row.broker?.controls ? `${name}, controller` : name;
}

/** The nodes in a response to `overview`. */
export function nodeTable(cluster, order) {
  const rows = cluster.nodes.map((row) => {
    const fullest = row.disks?.toSorted((one, other) => diskUse(other) - diskUse(one))[0];
    return { ...row, fullest, used: fullest && diskUse(fullest), role: role(row, cluster), failed: Boolean(failure(row)) };
  });
  // Without current metadata, the counts are unknown.
  const counted = (cell) => (cluster.is_current ? cell : () => "–");
  return table([
    ["Node", (row) => h("a.name", { href: link("nodes", row.id) }, `Node ${row.id}`), "", "id"],
    ["State", (row) => [state(row), outOfSync(row)], "", "-failed"],
    ["Role", (row) => row.role, "", "role"],
    ["Version", (row) => row.version ?? "–", "", "version"],
    ...(cluster.kafka ? [["Leaders", counted((row) => number(row.leaders ?? 0)), "number", "-leaders"], ["Replicas", counted(replicas), "number", "-replicas"]] : []),
    ["Disk used", (row) => (row.fullest ? diskMeter(row.fullest) : "–"), "number.tight", "-used"],
  ], order.apply(rows), undefined, order);
}

function node(row, cluster) {
  const { id, behind, heard, broker, zookeeper, disks = [] } = row;
  const log = row.state !== "up" ? (heard ? `last fetch ${span(cluster.now - heard)} ago` : "no contact") : behind ? `${count(behind, "record")} behind` : "up to date";
  return h(`section.card.node.${failure(row) ? "failed" : cluster.has_quorum && id === cluster.leader ? "leads" : ""}`,
    h("h2", `Node ${id}`, id === me.node && h("small", "this node"), h("span.more", state(row))),
    facts([
      ["Role", role(row, cluster)],
      ["Version", row.version ?? "–"],
      behind !== undefined && ["Znode log", log],
      (broker || row.fenced) && ["Kafka", broker ? h("code", broker.address) : "not registered"],
      zookeeper && ["ZooKeeper", h("code", zookeeper)],
      broker?.rack && ["Rack", broker.rack],
      row.replicas && ["Leaders", number(row.leaders)],
      row.replicas && ["Replicas", [outOfSync(row), " ", replicas(row)]],
      ...disks.map((disk) => ["Disk", [diskMeter(disk), h("small", disk.full && "full: ", `${bytes(disk.free)} free of ${bytes(disk.size)}`), h("small", disk.path)]]),
    ]),
    broker && h("a.foot", { href: link("settings", id) }, "Settings"));
}
