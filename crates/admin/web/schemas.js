// The subjects of the schema registry, and the differences between their versions.
import { call } from "./api.js";
import { h, link } from "./dom.js";
import { badge, card, crumb, empty, facts, header, live, opening, paged, select, table } from "./widgets.js";

/** The largest table of a line comparison. A larger change is shown as one removal and one addition. */
const CELLS_MAX = 4_000_000;
const LINES_MAX = 20_000;
const INDENT_MAX = 40;

export const schemasPage = (signal, query) => (query.name ? one(signal, query) : all(signal));

function all(signal) {
  const draw = ({ enabled, rows }) => rows.length ? table([
    ["Subject", (row) => h("a", { href: link("schemas", row.name), tabindex: -1 }, row.name)],
    ["Type", (row) => badge(row.type)],
    ["Latest version", (row) => row.version, "number"],
    ["ID", (row) => row.id, "number"],
  ], rows, (row) => opening(row.name, () => (location.hash = link("schemas", row.name))))
    : empty(enabled ? "No subjects." : "No schema registry is configured. Set schema.registry.listeners, or schema.registry.url for an external one.");
  return [header("Schemas"), paged(signal, { name: "subjects", label: "Search subjects", pauseMs: 10_000 }, draw)];
}

function one(signal, { name, version, base: baseVersion }) {
  const go = (query) => (location.hash = link("schemas", name, query));
  const draw = ({ versions, compatibility, shown, base }) => {
    const choice = (label, value, changed) => Object.assign(select(label, versions.map((it) => [it, `${label} ${it}`]), changed), { value });
    const rows = difference(lines(base ?? shown), lines(shown));
    return [
      h("div.tools", choice("Version", shown.version, (version) => go({ version })),
        choice("Compare with", (base ?? shown).version, (base) => go({ version: shown.version, base }))),
      facts([["Type", shown.schemaType], ["ID", shown.id], ["Compatibility", compatibility ?? "unknown"],
        ...(shown.references ?? []).map((it) => [it.name, h("a", { href: link("schemas", it.subject, { version: it.version }) }, `${it.subject} version ${it.version}`)])]),
      card(base ? `Changes from version ${base.version} to ${shown.version}` : `Version ${shown.version}`,
        h("pre.schema", rows.slice(0, LINES_MAX).map(([tag, line]) => h(tag, line))),
        rows.length > LINES_MAX && empty("The rest is too long to show. Use zoolog schema show.")),
    ];
  };
  const load = () => call("subject", { name, version: Number(version) || null, base: Number(baseVersion) || null });
  return [header(crumb("Schemas", link("schemas"), name)), live(signal, 10_000, load, draw)];
}

/** Indents JSON token by token, so that numbers keep their digits. */
function lines({ schemaType, schema }) {
  if (schemaType === "PROTOBUF") return schema.trimEnd().split("\n");
  let depth = 0;
  const indent = (change) => `\n${"  ".repeat(Math.max(0, Math.min(INDENT_MAX, (depth += change))))}`;
  return schema.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\[\]|\{\}|[[\]{},:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + indent(1);
    if (token === "}" || token === "]") return indent(-1) + token;
    return token === "," ? token + indent(0) : token === ":" ? ": " : token.trim();
  }).split("\n");
}

/** The lines of both texts, each with its element: `del`, `ins` or `span`. A trailing comma is not a difference. */
function difference(before, after) {
  const [old, fresh] = [before, after].map((all) => all.map((line) => line.replace(/,$/, "")));
  let [start, m, n] = [0, old.length, fresh.length];
  while (start < m && start < n && old[start] === fresh[start]) start++;
  while (m > start && n > start && old[m - 1] === fresh[n - 1]) [m, n] = [m - 1, n - 1];
  const at = (i, j) => (i - start) * (n - start + 1) + j - start;
  // The length of the longest common subsequence from each pair of lines.
  const common = at(m, n) < CELLS_MAX && new Uint16Array(at(m, n) + 1);
  for (let i = m - 1; common && i >= start; i--) {
    for (let j = n - 1; j >= start; j--) {
      common[at(i, j)] = old[i] === fresh[j] ? common[at(i + 1, j + 1)] + 1 : Math.max(common[at(i + 1, j)], common[at(i, j + 1)]);
    }
  }
  const rows = after.slice(0, start).map((line) => ["span", line]);
  for (let [i, j] = [start, start]; i < m || j < n;) {
    if (i < m && j < n && old[i] === fresh[j]) {
      rows.push(["span", after[j++]]);
      i++;
    } else if (j === n || (i < m && (!common || common[at(i + 1, j)] >= common[at(i, j + 1)]))) rows.push(["del", before[i++]]);
    else rows.push(["ins", after[j++]]);
  }
  return rows.concat(after.slice(n).map((line) => ["span", line]));
}
