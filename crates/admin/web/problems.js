// What is wrong with the cluster. Every problem links to the affected items.
import { me } from "./api.js";
import { h, link } from "./dom.js";
import { bytes, count, number } from "./format.js";
import { STATES, partitionsLink } from "./partitions.js";

/** The share of a disk in use from which it is reported. */
const DISK_WARNING = 0.9;
const FAILURES = {
  down: "It refuses connections.",
  unresponsive: "It is stopped, frozen or unreachable.",
  disconnected: "It is running, but does not replicate from the quorum leader.",
  fenced: "Its broker is not registered.",
};

export const diskUse = ({ size, free }) => (size ? 1 - free / size : 0);
export const diskTone = (disk) => (disk.full ? "bad" : diskUse(disk) >= DISK_WARNING ? "warn" : "");
/** A key of `FAILURES` if the node has failed. */
export const failure = ({ state, fenced }) => (state in FAILURES ? state : fenced && "fenced");

function ofNode(node, hasQuorum) {
  const [name, href] = [`Node ${node.id}`, link("nodes", node.id)];
  // Without a quorum, every replica is reported as out of sync.
  const replicas = hasQuorum && node.out_of_sync > 0 && [`${count(node.out_of_sync, "replica")} out of sync`, partitionsLink({ out_of_sync: node.id })];
  const disks = (node.disks ?? []).filter(diskTone).map((disk) => ({
    tone: diskTone(disk), href, title: `The disk of node ${node.id} is ${disk.full ? "" : `${Math.floor(100 * diskUse(disk))}% `}full`,
    detail: `${disk.path} has ${bytes(disk.free)} free.${disk.full ? " The node rejects producers." : ""}`,
  }));
  if (failure(node)) return [{ tone: "bad", href, title: `${name} is ${failure(node)}`, detail: [FAILURES[failure(node)], " ", replicas && h("a", { href: replicas[1] }, replicas[0])] }, ...disks];
  return [replicas && { tone: "warn", href: replicas[1], title: `${name} has ${replicas[0]}` }, ...disks];
}

const stalledUploads = ({ id, stalled_uploads: stalled }) => stalled?.partitions > 0 && {
  tone: "warn", href: partitionsLink({ sort: "-upload_lag_bytes" }, stalled.topics[0]),
  title: `Uploads of ${count(stalled.partitions, "partition")} are stalled on node ${id}`,
  detail: `Segments of ${stalled.topics.join(", ")} stay on the disk. Check the node's log for "tiered storage".`,
};

const reported = ({ id, problems: own }) => (own ?? []).map(({ message }) => ({
  tone: "bad", href: link("nodes", id), title: `Node ${id} needs attention`, detail: message,
}));

/** The problems in a response to `overview`, the most severe first. */
export function problems({ has_quorum, voters, missing, nodes, kafka }) {
  const own = link("nodes", me.node);
  const all = [
    !has_quorum && {
      tone: "bad", href: link("nodes"), title: "No quorum",
      detail: `Node ${me.node} knows no leader. An election needs ${Math.floor(voters / 2) + 1} of ${count(voters, "voter")}. This page may be out of date.`,
    },
    ...(has_quorum ? missing : []).map((detail) => ({ tone: "bad", href: own, title: `Node ${me.node} is not ready`, detail })),
    has_quorum && !missing.length && me.sees_kafka && !kafka && { tone: "bad", href: own, title: `The broker of node ${me.node} does not respond` },
    ...nodes.flatMap(reported),
    ...nodes.flatMap((node) => ofNode(node, has_quorum)),
    ...nodes.map(stalledUploads),
    ...STATES.map(({ state, field, label, tone, effect }) => kafka?.[field] > 0 && {
      tone, href: partitionsLink({ state }), title: `${number(kafka[field])} of ${count(kafka.all_partitions, "partition")} ${label}`, detail: effect,
    }),
  ];
  return all.filter(Boolean).sort((one, other) => (other.tone === "bad") - (one.tone === "bad"));
}
