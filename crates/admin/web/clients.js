// The clients of both protocols on all nodes, with their rates.
import { h, link } from "./dom.js";
import { bytes, count, number, rate } from "./format.js";
import { badge, empty, header, notice, paged, table } from "./widgets.js";

const INTERVAL_MS = 1000;
const PROTOCOLS = { kafka: "Kafka", zookeeper: "ZooKeeper" };

const text = (value) => value ?? h("span.faint", "–");
const perSecond = (value) => `${bytes(value)}/s`;
const address = (row) => [row.address, h("div.note", { title: `Nodes: ${row.nodes.join(", ")}` }, count(row.connections, "connection"))];
const errors = (row) => [rate(row.errors_per_second), row.last_error && h("div.note", row.last_error)];
const throttle = (row) => (row.throttle_ms ? badge(`${number(row.throttle_ms)} ms`, "warn") : text(null));
const names = (row) => row.topics_or_paths.map((name) => h("div", h("a.path", { href: link(row.protocol === "kafka" ? "topics" : "znodes", name) }, name)));

const COLUMNS = [
  ["User", (row) => text(row.user), "", "user"],
  ["Client ID", (row) => text(row.client_id), "", "client_id"],
  ["Address", address, "", "address"],
  ["Software", (row) => [PROTOCOLS[row.protocol], row.software && h("div.note", row.software)], "", "software"],
  ["Topics or paths", names, "", "topics_or_paths"],
  ["Requests/s", (row) => rate(row.requests_per_second), "number", "-requests_per_second"],
  ["In", (row) => perSecond(row.in_bytes_per_second), "number", "-in_bytes_per_second"],
  ["Out", (row) => perSecond(row.out_bytes_per_second), "number", "-out_bytes_per_second"],
  ["Errors/s", errors, "number", "-errors_per_second"],
  ["Throttled", throttle, "number", "-throttle_ms"],
];

export function clientsPage(signal) {
  const draw = ({ rows, warnings }, search, order) => [
    warnings.map((warning) => notice(`Incomplete list: ${warning}.`)),
    rows.length ? table(COLUMNS, rows, undefined, order) : empty(search ? "No client matches." : "No clients."),
  ];
  const filters = [["protocol", "Protocol", [["", "Both protocols"], ...Object.entries(PROTOCOLS)]]];
  const label = "Search clients, topics and paths";
  return [
    header("Clients", "The clients of all nodes, measured for one second. Topics and paths are a sample of recent requests."),
    paged(signal, { name: "clients", body: { interval_ms: INTERVAL_MS }, label, filters, noun: "client", pauseMs: INTERVAL_MS }, draw),
  ];
}
