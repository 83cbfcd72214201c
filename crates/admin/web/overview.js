// Both worlds at a glance, with what has just changed in the tree.
import { call, me } from "./api.js";
import { changes } from "./changes.js";
import { h, link, svg } from "./dom.js";
import { bytes, count, number, rate, span } from "./format.js";
import { badge, card, header, live } from "./widgets.js";

/** How many looks a curve goes back. */
const POINTS = 60;
const PAUSE_MS = 1000;

export function overviewPage(signal) {
  const past = [];
  const draw = (now) => {
    if (past.at(-1)?.now > now.now) past.length = 0;
    past.push(now);
    past.splice(0, past.length - POINTS - 1);
    return [top(now), h("div.halves", now.kafka && kafka(now.kafka, past), now.tree && zookeeper(now.tree, past))];
  };
  const title = ["Znode changes", h("a.more", { href: link("changes") }, "All changes")];
  return [live(signal, PAUSE_MS, () => call("overview"), draw), me.sees_kafka && card(title, changes(signal, { prefix: "/" }, { rowsMax: 10 }))];
}

function top({ leader, voters, uptime, missing, kafka }) {
  const leads = voters === 1 ? "is the only voter" : `leads ${voters} voters`;
  const part = leader == null ? "has no leader" : leader === me.node ? leads : `follows node ${leader}`;
  const troubles = [
    ...missing.map((reason) => badge(reason, "bad")),
    ...(kafka?.offline ? [badge(`${count(kafka.offline, "partition")} without a leader`, "bad")] : []),
    ...(kafka?.lagging ? [badge(`${count(kafka.lagging, "partition")} under-replicated`, "warn")] : []),
  ];
  return header("Overview", `Node ${me.node} ${part} · up for ${span(uptime)}`, troubles.length ? troubles : badge("Healthy", "good.dot"));
}

const figure = (label, value, page) => h("a.figure", { href: link(page) }, h("strong", number(value)), h("span", label));

function kafka(now, past) {
  const records = rates(past, (look) => look.kafka?.records_in);
  const [into, out] = ["bytes_in", "bytes_out"].map((name) => rates(past, (look) => look.kafka?.[name]).at(-1));
  return card("Kafka",
    h("div.figures", figure("topics", now.topics, "topics"), figure("partitions", now.partitions, "topics"), figure("brokers", now.brokers, "nodes")),
    now.records_in != null && curve("kafka", records, "records/s produced to this node", `${bytes(into)}/s in · ${bytes(out)}/s out`));
}

function zookeeper(now, past) {
  return card("ZooKeeper",
    h("div.figures", figure("znodes", now.znodes, "znodes"), figure("ephemeral", now.ephemerals, "locks"),
      figure("sessions", now.sessions, "sessions"), figure("watches", now.watches, "sessions")),
    curve("zookeeper", rates(past, (look) => look.tree?.transactions), "transactions/s", `zxid ${number(now.zxid)} · ${bytes(now.bytes)}`));
}

/** By how much a number has grown each second, from look to look. */
function rates(past, of) {
  return past.slice(1).map((look, at) => Math.max(0, (1000 * (of(look) - of(past[at]))) / (look.now - past[at].now) || 0));
}

function curve(kind, values, label, aside) {
  const most = Math.max(1, ...values) * 1.15;
  const points = values.map((value, at) => `${(100 * at) / Math.max(1, values.length - 1)},${39 - (38 * value) / most}`);
  const line = points.length > 1 ? points.join(" ") : "0,39 100,39";
  return h(`figure.curve.${kind}`,
    h("figcaption", h("span", h("strong", rate(values.at(-1))), " ", label), h("span.note", aside)),
    svg("svg", { viewBox: "0 0 100 40", preserveAspectRatio: "none", "aria-hidden": "true" },
      svg("polygon", { points: `0,40 ${line} 100,40` }), svg("polyline", { points: line })));
}
