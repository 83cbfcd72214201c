// The topic __znodes, shown as the list of changes to the tree.
import { h, link, setParameters } from "./dom.js";
import { hex, inline, time } from "./format.js";
import { feed, pause } from "./records.js";
import { badge, header, search } from "./widgets.js";

const TOPIC = "__znodes";
/** The names that `zoolog history` and `zoolog watch` use. */
const NAMES = { node: "snapshot", set: "update", setacl: "update ACL" };
const TONES = { create: "good", open: "good", set: "info", setacl: "warn", hidden: "warn", delete: "bad", close: "bad" };

const headerOf = (row, name) => row.headers.find(([key]) => key.text === name)?.[1]?.text;
const path = ({ key }) => (key?.text?.startsWith("/") ? h("a.path", { href: link("znodes", key.text), title: key.text }, key.text) : inline(key));

function operation(row) {
  const name = headerOf(row, "op");
  return badge(NAMES[name] ?? name, TONES[name]);
}

function session(row) {
  const id = headerOf(row, "session");
  return id && h("a.path.quiet", { href: link("sessions", id) }, id);
}

const zxid = (row) => row.offset - Number(headerOf(row, "index") ?? 0);

/** One row for each transaction, which counts its other changes. */
export function byTransaction(rows) {
  const groups = new Map();
  rows.forEach((row) => (groups.has(zxid(row)) ? groups.get(zxid(row)).push(row) : groups.set(zxid(row), [row])));
  return [...groups.values()].map(([first, ...others]) => Object.assign(first, { others: (first.others ?? 0) + others.length }));
}

function historyLinks(row) {
  const to = (label, point, title) => h("a.spaced", { href: link("history", row.key.text, { at: hex(point) }), title }, label);
  return row.key?.text?.startsWith("/") && headerOf(row, "op") !== "node" && [
    to("Diff", zxid(row) - 1, "Compare with the state before this change"),
    headerOf(row, "op") !== "delete" && to("Restore", zxid(row), "Preview a restore of the state that this change wrote"),
  ];
}

const columns = (withPath) => [
  ["Time", (row) => time(row.time), "tight.note"],
  ["Zxid", (row) => hex(zxid(row)), "number.tight"],
  ["Change", (row) => [operation(row), row.others > 0 && h("span.note", ` and ${row.others} more`)], "tight"],
  ...(withPath ? [["Znode", path, "clip.half"]] : []),
  ["Data", (row) => inline(row.value, ""), "clip"],
  ["Session", session, "tight"],
  ["History", historyLinks, "tight"],
];

/** The changes that match a filter, newest first and live. */
export function changes(signal, filter, options) {
  const records = feed(signal, columns(!filter.key), { nothing: "No changes.", ...options });
  records.read({ topic: TOPIC, filter });
  return records;
}

/** The history of one path, back to its creation. */
export const history = (signal, key) => changes(signal, { key }, { isLast: (row) => ["create", "node"].includes(headerOf(row, "op")) });

export function changesPage(signal, { search: initial = "" }) {
  const filterOf = (text) => (text.startsWith("/") ? { prefix: text } : { text, without_header_names: true });
  const records = changes(signal, filterOf(initial));
  const find = (text) => (setParameters(signal, { search: text }), records.read({ topic: TOPIC, filter: filterOf(text) }));
  return [
    header("Changes", ["Every znode change, read from the topic ", h("a.path", { href: link("topics", TOPIC) }, TOPIC), "."]),
    h("div.tools", search("Search text, or /path/prefix", find, initial), pause(records)),
    records,
  ];
}
