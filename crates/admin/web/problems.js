// Presents the findings of the health model. Every problem links to the affected items.
import { call, poll } from "./api.js";
import { h, link, show } from "./dom.js";
import { count, number } from "./format.js";
import { STATES, partitionsLink } from "./partitions.js";

const BANNER_PAUSE_MS = 5000;

export const diskUse = ({ size, free }) => (size ? 1 - free / size : 0);
export const diskTone = (disk) => (disk.full ? "bad" : disk.low ? "warn" : "");
/** How the node has failed, if it has. */
export const failure = (node) => node.failure;

const capitalized = (text) => text[0].toUpperCase() + text.slice(1);
const sentence = (text) => text && `${capitalized(text)}. `.split("`").map((part, index) => (index % 2 ? h("code", part) : part));

function present({ cause, node: id, summary, advice }, { has_quorum, nodes, kafka }) {
  const node = nodes.find((row) => row.id === id);
  const partitions = STATES.find(({ state }) => cause === `partitions_${state.replaceAll("-", "_")}`);
  if (partitions) {
    const { state, field, label, effect } = partitions;
    return { href: partitionsLink({ state }), title: `${number(kafka[field])} of ${count(kafka.all_partitions, "partition")} ${label}`, detail: effect };
  }
  // What follows the first colon can be long.
  const [, head, rest] = summary.match(/^(.*?)(?:: (.*))?$/s);
  const isOfLink = cause.startsWith("link_");
  if (isOfLink && id == null) return { href: link("link"), title: capitalized(summary) };
  if (isOfLink) return { href: link("link"), title: capitalized(rest.split(";")[0]), detail: `Reported by node ${id}.` };
  const outOfSync = partitionsLink({ out_of_sync: id });
  const hasReplicas = has_quorum && node?.out_of_sync > 0 && cause.endsWith(`_${node.failure}`);
  return {
    href: cause === "replicas_out_of_sync" ? outOfSync : cause === "replicas_moving" ? link("balancing")
      : cause === "uploads_stalled" ? partitionsLink({ sort: "-upload_lag_bytes" }, node.stalled_uploads.topics[0]) : link("nodes", id),
    title: head === `node ${id}` ? `Node ${id} needs attention` : capitalized(head),
    // A node's own message may begin with a name, whose case must be kept.
    detail: [head === `node ${id}` ? `${rest} ` : sentence(rest), sentence(advice), cause === "no_quorum" && "This page may be out of date.",
      hasReplicas && h("a", { href: outOfSync }, `${count(node.out_of_sync, "replica")} out of sync`)],
  };
}

/** The problems in a response to `overview`, the cause first. */
export const problems = (cluster) => cluster.findings.filter((finding) => !finding.implied)
  .map((finding) => ({ tone: finding.severity === "error" ? "bad" : "warn", isNotice: finding.severity === "notice", ...present(finding, cluster) }));

export const problemItem = ({ tone, href, title, detail }) => h(`li.${tone}`, h("a", { href }, title), h("span.note", detail));

/** An element that shows the first finding while the cluster is unhealthy, and is empty otherwise. */
export function banner(signal) {
  const element = h("ul.card.problems.banner", { "aria-label": "Cluster health" });
  // The page itself reports a node that does not respond.
  poll(signal, BANNER_PAUSE_MS, () => call("overview"), (cluster) => show(element, !cluster.healthy && problemItem(problems(cluster)[0])), () => show(element));
  return element;
}
