// Compares a subtree with an earlier state, and restores it.
import { call } from "./api.js";
import { formDialog, details, field, form } from "./dialogs.js";
import { h, link } from "./dom.js";
import { bytes, count, hex, span, time } from "./format.js";
import { action, badge, card, empty, header, notice, problem, table } from "./widgets.js";

const TONES = { create: "good", update: "info", delete: "bad", conflict: "warn", denied: "warn" };
const UNIT_MS = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
/** Limits the table of common subsequences. Beyond it, a whole value is shown as replaced. */
const TABLE_CELLS_MAX = 1_000_000;
const DEFAULT_POINT = "10m ago";
const BAD_REQUEST = 400;

export function historyPage(signal, { name: path = "/", at = "" }) {
  const result = h("div.stack");
  const compare = async (point) => {
    result.replaceChildren(empty("Reading the history…"));
    try {
      const diff = await loadDiff(path, point);
      const restore = () => confirmRestore(signal, path, diff.zxid, () => compare(String(diff.zxid)));
      result.replaceChildren(diffView(diff, restore));
    } catch (error) {
      result.replaceChildren(problem(error));
    }
  };
  const inputs = h("div.history-inputs",
    field("Path", "name", { value: path, required: true, hint: "The znode may have been deleted." }),
    field("Time or zxid", "at", { value: at || DEFAULT_POINT, required: true, hint: "10m ago, 2026-03-01 08:30 (local time), a zxid, or oldest." }));
  const submit = (values) => {
    if (values.name === path && values.at === at) return compare(at);
    location.hash = link("history", values.name, { at: values.at });
  };
  if (at) compare(at);
  return [header("History", "Compare a znode and its descendants with an earlier state."), form(inputs, h("button.primary", "Compare"), submit), result];
}

/** If the history is too short for the default point, its start is used. */
async function loadDiff(path, point) {
  try {
    return await call("history/diff", { path, ...parsePoint(point) });
  } catch (error) {
    if (point !== DEFAULT_POINT || error.status !== BAD_REQUEST) throw error;
    return { ...(await call("history/diff", { path, oldest: true })), isShortened: true };
  }
}

function parsePoint(input) {
  const text = input.trim();
  if (text === "oldest") return { oldest: true };
  if (/^(0x[\da-f]+|\d[\d,]*)$/i.test(text)) return { zxid: Number(text.replaceAll(",", "")) };
  const [, amount, unit] = text.match(/^(\d+) ?(s|sec|seconds?|m|min|minutes?|h|hours?|d|days?)( ago)?$/) ?? [];
  if (unit) return { time: Date.now() - amount * UNIT_MS[unit[0]] };
  const ms = /^@\d{10}(\.\d+)?$/.test(text) ? Math.floor(text.slice(1) * 1000) : parseDate(text);
  if (Number.isNaN(ms)) throw new Error(`${text} is not a time or a zxid. Write a time like 2026-03-01 08:30 or 2026-03-01T08:30+01:00.`);
  return { time: ms };
}

/** Rewrites the timestamps of common logs into forms that browsers parse. A time without a zone is local. */
function parseDate(input) {
  const text = input
    .replace(/^\[(.*)\]$/, "$1")
    .replace(/(:\d\d),(\d)/, "$1.$2")
    .replace(/^(\d\d?)\/(\w{3})\/(\d{4}):/, "$1 $2 $3 ")
    .replace(/^(\d{4})[/.](\d\d)[/.](\d\d)/, "$1-$2-$3")
    .replace(/^([A-Z][a-z]{2} +\d\d?) (\d\d:[\d:.]+)$/, `$1 ${new Date().getFullYear()} $2`);
  const [, day, clock = "00:00", zone = ""] = text.match(/^(\d{4}-\d\d-\d\d)(?:[ T]([\d:.]+) ?(Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)?(?:(?<=\d{4}) [A-Z]+)?)?$/) ?? [];
  if (day) return Date.parse(`${day}T${clock}${zone.replace(/UTC|GMT/, "Z").replace(/^([+-]\d\d):?(\d\d)?$/, (_, hours, minutes = "00") => `${hours}:${minutes}`)}`);
  return /\b(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)/i.test(text) && /\b20\d\d\b/.test(text) ? Date.parse(text) : NaN;
}

const kind = (row) => badge(row.change, TONES[row.change]);
const truncation = ({ truncated, rows }) => truncated && notice(`Only the first ${count(rows.length, "znode")} are shown.`);

function diffView(diff, restore) {
  return h("div.stack",
    diff.isShortened && notice(`The history of this node does not reach back to ${DEFAULT_POINT}, so this compares with its start.`),
    h("div.tools", h("p", `${count(diff.changes, "znode")} changed since zxid ${hex(diff.zxid)}.`), diff.changes > 0 && action("Restore", restore)),
    truncation(diff),
    diff.rows.map((row) => card([kind(row), h("a.path", { href: link("znodes", row.path) }, row.path), h("span.note", row.detail)], values(row))));
}

function values({ before, after }) {
  const lines = (znode) => (znode?.data?.size ? znode.data.hex?.match(/.{1,64}/g) ?? znode.data.text.split("\n") : []);
  const acl = (znode) => (before && after && String(before.acl) !== String(after.acl) ? znode.acl.map((entry) => `ACL ${entry}`) : []);
  const shown = [...diffLines(acl(before), acl(after)), ...diffLines(lines(before), lines(after))];
  const truncated = [before, after].find((znode) => znode?.data?.cut);
  return shown.length > 0 && h("pre.value.diff", shown, truncated && h("span.faint", `… ${bytes(truncated.size)} in total`));
}

/** One element for each line, by the longest common subsequence. */
function diffLines(old, now) {
  const removed = (line) => h("del", `- ${line}`);
  const added = (line) => h("ins", `+ ${line}`);
  if (old.length * now.length > TABLE_CELLS_MAX) return [...old.map(removed), ...now.map(added)];
  const common = Array.from({ length: old.length + 1 }, () => new Uint16Array(now.length + 1));
  for (let i = old.length - 1; i >= 0; i--) {
    for (let j = now.length - 1; j >= 0; j--) common[i][j] = old[i] === now[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
  }
  const lines = [];
  let [i, j] = [0, 0];
  while (i < old.length && j < now.length) {
    if (old[i] === now[j]) lines.push(h("span", `  ${old[i++]}`)), j++;
    else lines.push(common[i + 1][j] >= common[i][j + 1] ? removed(old[i++]) : added(now[j++]));
  }
  return [...lines, ...old.slice(i).map(removed), ...now.slice(j).map(added)];
}

const plan = (result) => [
  table([["Change", kind, "tight"], ["Znode", (row) => h("span.path", row.path)], ["Detail", (row) => row.detail, "note"]], result.rows),
  truncation(result),
];

async function confirmRestore(signal, path, zxid, refresh) {
  const title = `Restore ${path} to zxid ${hex(zxid)}`;
  const preview = await call("history/preview", { path, zxid }).catch((error) => details(title, problem(error)));
  if (!preview || signal.aborted) return;
  const summary = h("p", `This changes ${count(preview.changes, "znode")}. Watching clients are notified immediately.`);
  const { point } = preview;
  const written = h("p", "This state was written at ", time(point.time), ` (${span(point.age_ms)} ago), at zxid ${hex(point.zxid)}`, point.session ? `, by session ${point.session}.` : ".");
  formDialog(title, "Restore", [written, summary, plan(preview)], async () => {
    const result = await call("history/restore", { path, zxid, current_zxid: preview.current_zxid });
    refresh();
    if (result.failures + result.skipped) details(`${count(result.failures + result.skipped, "znode")} could not be restored`, plan(result));
    return `Changed ${count(result.changes, "znode")}. The previous state is at zxid ${hex(result.current_zxid)}.`;
  }, "danger");
}
