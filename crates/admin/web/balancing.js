// Node states, and the progress of drains and balancing.
import { call } from "./api.js";
import { formDialog, details, toast } from "./dialogs.js";
import { h, link, show } from "./dom.js";
import { bytes, count, number, span } from "./format.js";
import { action, badge, button, card, empty, facts, header, live, notice, problem, table } from "./widgets.js";

/** How many moves and stuck replicas are listed. */
const ROWS = 100;
/** The label and the explanation of each action. */
const ACTIONS = {
  drain: ["Drain", "All replicas and leaderships move to other nodes."],
  maintain: ["Maintain", "All leaderships move to other nodes. The replicas stay."],
  resume: ["Resume", "The node can hold and lead partitions again."],
  balance: ["Balance", "Replicas move until the cluster is balanced."],
  cancel: ["Stop balancing", "Unfinished moves of this run are reverted."],
};
const PARTITION = ["Partition", (row) => h("a", { href: link("topics", row.topic) }, `${row.topic}-${row.partition}`)];
const omitted = (total) => total > ROWS && empty(`and ${number(total - ROWS)} more`);

export function balancingPage(signal) {
  const change = (name, node) => {
    const [label, explanation] = ACTIONS[name];
    return action(label, () => formDialog(node === undefined ? label : `${label} node ${node}`, label, [h("p", explanation), name === "balance" && preview()], async () => {
      await call("balancer/alter", { balancer_action: name, node });
      page.refresh();
    }));
  };
  const draw = (report) => [
    header("Balancing", `Continuous balancing is ${report.continuous ? "on" : "off"} (balancer.enable).`,
      button("Dry run", dryRun), change(report.requested ? "cancel" : "balance")),
    card("Nodes", table([
      ["Node", (row) => h("strong", `node ${row.node}`)],
      ["State", (row) => [badge(row.state, row.state === "active" ? "good" : "info"), !row.running && badge("down", "bad")]],
      ["Replicas", (row) => number(row.replicas), "number"],
      ["Leaders", (row) => number(row.leaders), "number"],
      ["Disk use in %", (row) => number(row.disk_percent), "number"],
      ["Actions", (row) => h("div.actions", (row.state === "active" ? ["maintain", "drain"] : ["resume"]).map((name) => change(name, row.node)))],
    ], report.nodes, (row) => ({ "data-key": `${row.node} ${row.state}` }))),
    progress(report),
  ];
  const page = live(signal, 2000, () => call("balancer"), draw);
  return page;
}

/** What a run would do. One that can move nothing ends at once, and the page would then not show the reason. */
function preview() {
  const element = h("div.stack", h("p.note", "Planning…"));
  const draw = (report) => [obstacles(report), h("p", `${count(report.pending_moves, "replica")} would move.`)];
  call("balancer", { dry_run: true }).then((report) => show(element, draw(report)), (error) => show(element, problem(error)));
  return element;
}

const obstacles = (report) => [report.paused, ...report.warnings].filter(Boolean).map((text) => notice(`${text[0].toUpperCase()}${text.slice(1)}.`));

function dryRun() {
  call("balancer", { dry_run: true }).then((report) => details("Dry run", h("div.stack", progress(report))), (error) => toast(error.message, "bad"));
}

function progress(report) {
  return [
    obstacles(report),
    report.stuck_replicas > 0 && card(count(report.stuck_replicas, "stuck replica"),
      table([PARTITION, ["Node", (row) => number(row.node), "number"], ["Reason", (row) => row.reason]], report.stuck.slice(0, ROWS)), omitted(report.stuck_replicas)),
    report.leader_changes > 0 && notice(`The preferred leader changes for ${count(report.leader_changes, "partition")}.`),
    card("Moves", report.moves.length === 0 ? empty("No replica moves are running or planned.") : [
      facts([
        ["Running", number(report.running_moves)],
        ["Pending", number(report.pending_moves)],
        ["Left to copy", bytes(report.bytes_left)],
        ["Rate", `${bytes(report.bytes_per_second)}/s`],
        ["Time left", report.seconds_left == null ? "unknown" : span(1000 * report.seconds_left)],
      ]),
      table([
        PARTITION,
        ["From", (row) => row.from.join(", ")],
        ["To", (row) => row.to.join(", ")],
        ["Reason", (row) => row.reason ?? "manual"],
        ["State", (row) => (row.running ? badge("running", "info") : badge("pending"))],
        ["Left", (row) => bytes(row.bytes_left), "number"],
      ], report.moves.slice(0, ROWS)),
      omitted(report.running_moves + report.pending_moves),
    ]),
  ];
}
