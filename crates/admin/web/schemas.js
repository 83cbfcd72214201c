// The subjects of the schema registry: their versions and differences, registration, and compatibility levels.
import { call, me } from "./api.js";
import { field, formDialog } from "./dialogs.js";
import { h, link } from "./dom.js";
import { action, badge, card, creation, crumb, empty, facts, header, live, opening, paged, select, table } from "./widgets.js";

/** The largest table of a line comparison. A larger change is shown as one removal and one addition. */
const CELLS_MAX = 4_000_000;
const LINES_MAX = 20_000;
const INDENT_MAX = 40;
const TYPES = [["AVRO", "Avro"], ["PROTOBUF", "Protobuf"], ["JSON", "JSON Schema"]];
const LEVELS = ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"].map((it) => [it, it]);

export const schemasPage = (signal, query) => (query.name ? one(signal, query) : all(signal));

function all(signal) {
  const draw = ({ enabled, rows, is_sortable }, order) => rows.length ? table([
    ["Subject", (row) => h("a", { href: link("schemas", row.name), tabindex: -1 }, row.name), "wrap", "name"],
    ["Type", (row) => badge(row.type), "", is_sortable && "type"],
    ["Latest version", (row) => row.version, "number", is_sortable && "-version"],
    ["ID", (row) => row.id, "number", is_sortable && "-id"],
  ], rows, (row) => opening(row.name, () => (location.hash = link("schemas", row.name))), order)
    : empty(enabled ? "No subjects." : "No schema registry is configured. Set schema.registry.listeners, or schema.registry.url for an external one.");
  const list = paged(signal, { name: "subjects", label: "Search subjects", pauseMs: 10_000 }, (page, _, order) => [
    page.compatibility && h("div.tools", h("span.note", `Global compatibility: ${page.compatibility}`),
      action("Change compatibility", () => changeCompatibility(null, page.compatibility, list.refresh))),
    draw(page, order),
  ]);
  return [header("Schemas", null, me.has_built_in_registry && creation("Register schema", () => register({}, list.refresh))), list];
}

function one(signal, { name, version, base: baseVersion }) {
  const go = (query) => (location.hash = link("schemas", name, query));
  const draw = ({ versions, compatibility, own_compatibility, shown, base }) => {
    const choice = (label, value, changed) => {
      const control = Object.assign(select(label, versions.map((it) => [it, `${label} ${it}`]), changed), { value });
      // A new key replaces the element, which would otherwise keep its selection when a version is added.
      control.dataset.key = `${label} ${value} ${shown.version}`;
      return control;
    };
    const rows = difference(lines(base ?? shown), lines(shown));
    return [
      h("div.tools", choice("Version", shown.version, (version) => go({ version })),
        choice("Compare with", (base ?? shown).version, (base) => go({ version: shown.version, base })),
        me.has_built_in_registry && [action("Change compatibility", () => changeCompatibility(name, own_compatibility ?? "", view.refresh)),
          creation("New version", () => register(shown, view.refresh))]),
      facts([["Type", shown.schemaType], ["ID", shown.id], ["Compatibility", own_compatibility ?? (compatibility ? `${compatibility} (global)` : "unknown")],
        ...(shown.references ?? []).map((it) => [it.name, h("a", { href: link("schemas", it.subject, { version: it.version }) }, `${it.subject} version ${it.version}`)])]),
      card(base ? `Changes from version ${base.version} to ${shown.version}` : `Version ${shown.version}`,
        h("pre.schema", rows.slice(0, LINES_MAX).map(([tag, line]) => h(tag, line))),
        rows.length > LINES_MAX && empty("The rest is too long to show. Use zoolog schema show.")),
    ];
  };
  const load = () => call("subject", { name, version: Number(version) || null, base: Number(baseVersion) || null });
  const view = live(signal, 10_000, load, draw);
  return [header(crumb("Schemas", link("schemas"), name)), view];
}

/** Registers a schema. The form starts with the fields of `from`, which is a version or empty. */
function register(from, refresh) {
  formDialog(from.subject ? "New version" : "Register schema", "Register", [
    field("Subject", "name", { required: true, value: from.subject, readonly: Boolean(from.subject), hint: "For a topic, use TOPIC-value or TOPIC-key." }),
    field("Type", "schemaType", { options: TYPES, value: from.schemaType }),
    field("Schema", "schema", { required: true, lines: 12, value: from.schema && lines(from).join("\n") }),
    field("References", "references", {
      lines: 2, value: from.references?.map((it) => `${it.name}=${it.subject}@${it.version}`).join("\n"), hint: "Optional. One NAME=SUBJECT@VERSION per line.",
    }),
  ], async ({ references, ...values }) => {
    const { id, version } = await call("subject/register", { ...values, references: references.split("\n").filter((line) => line.trim()).map(parseReference) });
    location.hash = link("schemas", values.name);
    refresh();
    return `The schema is version ${version} of ${values.name}, with ID ${id}.`;
  });
}

function parseReference(line) {
  const [, name, subject, version] = line.trim().match(/^(.+?)=(.+)@(\d+)$/) ?? [];
  if (!name) throw new Error(`The reference "${line}" must have the form NAME=SUBJECT@VERSION.`);
  return { name, subject, version: Number(version) };
}

/** Changes the level of a subject, or the global level if `name` is null. */
function changeCompatibility(name, current, refresh) {
  formDialog(name ? `Compatibility of ${name}` : "Global compatibility", "Save", field("Level", "level", {
    options: name ? [...LEVELS, ["", "Use the global level"]] : LEVELS,
    value: current,
    hint: "BACKWARD: the new schema can read old records. FORWARD: the old schema can read new records. FULL: both. TRANSITIVE checks all earlier versions.",
  }), async ({ level, confirm }) => {
    // The registry reports an inherited level as a subject's own if the subject has other settings. Saving it would pin it.
    if (level === current) return "The compatibility level is unchanged.";
    await call("compatibility/set", { name, level: level || null, confirm });
    refresh();
    return "Changed the compatibility level.";
  });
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
