// Records of a topic: page by page, searched, and as they come.
import { call, poll } from "./api.js";
import { details, toast } from "./dialogs.js";
import { h, show } from "./dom.js";
import { bytes, inline, number, time, whole } from "./format.js";
import { button, empty, facts, notice, opening, problem, search, select, table } from "./widgets.js";

const PAUSE_MS = 700;
/** How many rows stay on the page while new ones come, unless somebody has asked for more. */
const ROWS_MAX = 500;
/** How many calls a search makes by itself before it waits to be told to go on. */
const CALLS_MAX = 20;
const ENOUGH = 50;

const keyOf = (row) => `${row.partition}:${row.offset}`;
const hasAny = (object) => Object.keys(object).length > 0;

/**
 * An element with the records of a query, drawn by `columns`. While it reads from the newest on and is live, new ones come in on top. `isLast` says
 * of a record that nothing before it is looked for unasked.
 */
export function feed(signal, columns, { rowsMax, isLast = () => false, nothing = "No records." } = {}) {
  const element = h("div.stack.feed");
  let state;
  let reading = new AbortController();
  signal.addEventListener("abort", () => reading.abort());

  const draw = () => {
    const { rows, left, error, isBusy, silent = [], unread, query, fresh } = state;
    const rest = Object.values(left ?? {}).reduce((sum, { start, end }) => sum + end - start, 0);
    show(element,
      error && problem(error),
      silent.length > 0 && notice(`No leader is available for partition ${silent.join(", ")}.`),
      unread > 0 && notice(`${number(unread)} more partitions are not read. Choose one to see it.`),
      rows.length ? table(columns, rows, (row) => opening(keyOf(row), () => open(query.topic, row), fresh.has(row) ? "fresh" : ""))
        : !error && empty(isBusy ? "Searching…" : rest ? "No matches yet." : nothing),
      !rowsMax && rest > 0 && h("footer.pager", h("span.note", `${number(rest)} more offsets`),
        h("button", { disabled: isBusy, onclick: () => more(state) }, isBusy ? "Searching…" : "Search further")));
  };

  const more = async (own) => {
    Object.assign(own, { isBusy: true, error: null });
    try {
      for (let [calls, found] = [0, 0]; calls < CALLS_MAX && found < (rowsMax ?? ENOUGH) && own === state && !signal.aborted; calls++) {
        draw();
        const { rows, left, ends, silent, unread } = await call("records", { ...own.query, left: own.left });
        const all = [...own.rows, ...rows];
        const isStuck = JSON.stringify(left) === JSON.stringify(own.left);
        Object.assign(own, { rows: all.slice(0, rowsMax), left, silent, unread, ends: own.ends ?? ends });
        found += rows.length;
        if (!hasAny(left) || isStuck || rows.some(isLast)) break;
      }
    } catch (error) {
      own.error = error;
    }
    own.isBusy = false;
    if (own === state) draw();
  };

  /** Puts what is new on top. Where more has come than a page holds, the list begins anew, so that it never has a gap. */
  const add = (own, { rows, left, ends, silent }) => {
    const all = hasAny(left) ? rows : [...rows, ...own.rows];
    const dropped = hasAny(left) ? [] : all.splice(rowsMax ?? Math.max(ROWS_MAX, own.rows.length));
    const reopen = (partition, start, end) => {
      const before = own.left[partition] ?? { start, end };
      own.left[partition] = { start: Math.min(before.start, start), end: Math.max(before.end, end) };
    };
    dropped.forEach((row) => reopen(row.partition, row.offset, row.offset + 1));
    if (hasAny(left)) {
      own.left = Object.fromEntries(Object.keys(ends).map((partition) => [partition, { start: 0, end: left[partition]?.end ?? own.ends[partition] ?? 0 }]));
    }
    Object.assign(own, { rows: all.slice(0, rowsMax), silent, ends: { ...own.ends, ...ends }, error: null, fresh: new Set(rows) });
  };

  const follow = (own, ended) => {
    const load = async () => (own.isBusy || element.isPaused ? null : own.ends ? call("records", { ...own.query, since: own.ends }) : more(own));
    poll(ended, PAUSE_MS, load, (page) => page && !own.isBusy && (add(own, page), draw()), (error) => ((own.error = error), draw()));
  };

  element.read = (query) => {
    reading.abort();
    reading = new AbortController();
    state = { query, rows: [], fresh: new Set() };
    if (signal.aborted) return;
    if (query.start) more(state);
    else follow(state, reading.signal);
  };
  return element;
}

/** The button that stops a feed and lets it go on. */
export function pause(records) {
  const element = button("Live", () => {
    records.isPaused = !records.isPaused;
    element.ariaPressed = String(!records.isPaused);
  }, "live");
  element.ariaPressed = "true";
  return element;
}

async function open(topic, row) {
  const isCut = row.key?.cut || row.value?.cut;
  const record = isCut ? await call("record", { topic, partition: row.partition, offset: row.offset }).catch((error) => (toast(error.message, "bad"), row)) : row;
  details(`${topic} at ${record.offset}`,
    facts([["Partition", record.partition], ["Offset", number(record.offset)], ["Time", time(record.time)], ["Size", bytes(record.value?.size)]]),
    h("h3", "Key"), whole(record.key), h("h3", "Value"), whole(record.value),
    record.headers.length > 0 && [h("h3", "Headers"), facts(record.headers.map(([name, value]) => [inline(name), inline(value)]))]);
}

const COLUMNS = [
  ["Time", (row) => time(row.time), "tight.note"],
  ["Partition", (row) => row.partition, "number.tight"],
  ["Offset", (row) => number(row.offset), "number.tight"],
  ["Key", (row) => inline(row.key), "clip.short"],
  ["Value", (row) => inline(row.value), "clip"],
];

/** `.order.id=7` looks at a field of JSON; all else is text. */
function filterOf(text) {
  const [, path, value] = text.match(/^\.([^=]+?)\s*=\s*(.*)$/) ?? [];
  return path ? { field: [path, value] } : { text };
}

/** The tab with a topic's records. */
export function recordsTab(signal, topic) {
  const records = feed(signal, COLUMNS);
  const query = { topic };
  const read = (change) => records.read({ ...Object.assign(query, change) });
  const at = h("input", { hidden: true, "aria-label": "Start position" });
  const liveness = pause(records);
  const begin = () => {
    const kind = from.value;
    if (!at.hidden && !at.value) return;
    read({ start: { oldest: "oldest", offset: { offset: Number(at.value) }, time: { time: new Date(at.value).getTime() } }[kind] });
  };
  const from = select("Order", [["newest", "Newest first"], ["oldest", "From the beginning"], ["offset", "From an offset"], ["time", "From a time"]], (kind) => {
    Object.assign(at, { value: "", hidden: kind === "newest" || kind === "oldest", type: kind === "time" ? "datetime-local" : "number", placeholder: "Offset" });
    liveness.hidden = kind !== "newest";
    begin();
  });
  at.onchange = begin;
  const partition = h("input.small", { type: "number", min: 0, placeholder: "Partition", "aria-label": "Partition" });
  partition.onchange = () => read({ partition: partition.value === "" ? undefined : Number(partition.value) });
  read();
  return [h("div.tools", search("Search text, or .field=value", (text) => read({ filter: filterOf(text) })), partition, from, at, liveness), records];
}
