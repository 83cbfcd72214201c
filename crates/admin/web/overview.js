// The cluster's problems, counts, charts and nodes, and the latest znode changes.
import { call, me } from "./api.js";
import { byTransaction, changes } from "./changes.js";
import { chart } from "./charts.js";
import { h, link } from "./dom.js";
import { bytes, count, hex, number, span } from "./format.js";
import { nodeTable } from "./nodes.js";
import { partitionsLink } from "./partitions.js";
import { failure, problemItem, problems } from "./problems.js";
import { badge, card, header, live, ordering } from "./widgets.js";

const PAUSE_MS = 2000;

export function overviewPage(signal) {
  let previous;
  const order = ordering(() => view.refresh());
  const draw = (cluster) => {
    const found = problems(cluster);
    const content = [
      top(cluster, found),
      found.length > 0 && h("ul.card.problems", { "aria-label": "Problems", "data-key": "problems" }, found.map(problemItem)),
      h("div.halves", cluster.kafka && kafka(cluster, previous), cluster.tree && zookeeper(cluster.tree), cluster.kafka?.history && lagAndReplication(cluster.kafka)),
      nodeTable(cluster, order),
    ];
    previous = cluster;
    return content;
  };
  const view = live(signal, PAUSE_MS, () => call("overview"), draw);
  const title = ["Znode changes", h("a.more", { href: link("changes") }, "All changes")];
  return [view, me.sees_kafka && card(title, changes(signal, { prefix: "/", without_kafka: true }, { rowsMax: 10, arrange: byTransaction, nothing: "No changes outside Kafka's metadata." }))];
}

function top({ leader, has_quorum, uptime, nodes }, found) {
  const members = nodes.filter((node) => node.state || node.fenced);
  const note = [
    `${members.filter((node) => !failure(node)).length} of ${count(members.length, "node")} up`,
    has_quorum ? `node ${leader} is the quorum leader` : "no quorum leader", `this node started ${span(uptime)} ago`,
  ];
  const faults = found.filter(({ isNotice }) => !isNotice);
  return header("Overview", note.join(" · "), faults.length ? badge(count(faults.length, "problem"), `${faults[0].tone}.dot`) : badge("Healthy", "good.dot"),
    found.length > faults.length && badge(count(found.length - faults.length, "notice"), "warn"));
}

const figure = (label, value, href) => h("a.figure", { href }, h("strong", number(value)), h("span", label));

function kafka({ kafka, nodes, now }, previous) {
  const perSecond = (name) => `${bytes(Math.max(0, (1000 * (kafka[name] - previous.kafka[name])) / (now - previous.now)))}/s`;
  const aside = previous?.kafka && previous.now < now && `this node: ${perSecond("bytes_in")} in, ${perSecond("bytes_out")} out`;
  return card(["Kafka", h("small.more", `including ${count(kafka.all_topics - kafka.topics, "internal topic")}`)],
    h("div.figures", figure("topics", kafka.all_topics, link("topics")), figure("partitions", kafka.all_partitions, partitionsLink()),
      figure("brokers up", nodes.filter((node) => node.broker && !failure(node)).length, link("nodes"))),
    kafka.history && chart("records/s produced", kafka.history.records, { tone: "info", aside }));
}

function zookeeper(tree) {
  return card("ZooKeeper",
    h("div.figures", figure("znodes", tree.znodes, link("znodes")), figure("ephemeral", tree.ephemerals, link("locks")),
      figure("client sessions", tree.sessions, link("sessions", null, { of_node: false })),
      figure("local watches", tree.watches, link("sessions", null, { sort: "-watches" }))),
    chart("transactions/s", tree.transaction_history, { aside: `zxid ${hex(tree.zxid)} · ${bytes(tree.bytes)}` }));
}

const lagAndReplication = ({ history, lagging }) => [
  card(null, chart("records of consumer lag", history.lag, { tone: "violet", aside: h("a", { href: link("groups", null, { sort: "-lag" }) }, "By group") })),
  card(null, chart("under-replicated partitions", [...history.under_replicated, [0, lagging]],
    { tone: "warn", aside: h("a", { href: partitionsLink({ state: "under-replicated" }) }, "List") })),
];
