// Records of a topic: paging, search and live updates.
import { call, poll } from "./api.js";
import { details, toast } from "./dialogs.js";
import { h, link, parameters, setParameters, show } from "./dom.js";
import { bytes, count, inline, number, time, whole } from "./format.js";
import { partitionsLink } from "./partitions.js";
import { copy, download, taskButton } from "./transfer.js";
import { badge, button, empty, facts, notice, opening, problem, search, select, table } from "./widgets.js";

const PAUSE_MS = 700;
/** How many rows stay on the page while new ones arrive, unless the user has loaded more. */
const ROWS_MAX = 500;
/** How many calls a search makes automatically before it waits for the user to continue. */
const CALLS_MAX = 20;
const ENOUGH = 50;
/** A longer header value gets a box of its own. */
const SHORT_HEADER_BYTES = 100;
const NOT_FOUND = 404;

/** The tone and the explanation of each state of a transactional record that is not committed. */
const UNCOMMITTED = {
  aborted: ["bad", "Its transaction was aborted. Consumers with read_committed skip it."],
  open: ["warn", "Its transaction, or an earlier one in this partition, has not ended. Consumers with read_committed have not received it."],
  unknown: ["warn", "The outcome of its transaction could not be determined."],
};

const mark = ({ uncommitted }) => badge(uncommitted, UNCOMMITTED[uncommitted][0]);
const decoded = () => h("span.badge.info", { title: "Stored in the format of its schema, and shown as JSON" }, "decoded");
const keyOf = (row) => `${row.partition}:${row.offset}`;
const hasAny = (object) => Object.keys(object).length > 0;

/**
 * An element with the records of a query, drawn by `columns`. When it is live and starts at the newest record, new ones appear on top. `isLast` marks
 * a record at which the automatic search for older ones stops. `arrange` can merge rows before `rowsMax` applies.
 */
export function feed(signal, columns, { rowsMax, arrange = (rows) => rows, isLast = () => false, nothing = "No records." } = {}) {
  const element = h("div.stack.feed");
  let state;
  let reading = new AbortController();
  signal.addEventListener("abort", () => reading.abort());

  const draw = () => {
    const { rows, left, error, isBusy, silent = [], unread, loading, undecoded, isRecreated, query, fresh } = state;
    const rest = Object.values(left ?? {}).reduce((sum, { start, end }) => sum + end - start, 0);
    const isPartial = silent.length > 0 || unread > 0 || loading || undecoded;
    show(element,
      error && problem(error),
      isRecreated && notice(`${query.topic} was deleted and created again. These are the records of the new topic.`),
      silent.length > 0 && notice(["No leader was available for ", h("a", { href: partitionsLink({ sort: "-severity" }, query.topic) }, `partition ${silent.join(", ")}`), ` of ${query.topic}, so records may be missing.`]),
      loading && notice("Some records are not shown yet: they are in tiered storage, and the bucket is slow or unavailable."),
      undecoded && notice(`Some records are not decoded: ${undecoded}`),
      unread > 0 && notice(`${number(unread)} more partitions are not read. Choose one to see it.`),
      rows.length ? table(columns, rows, (row) => opening(keyOf(row), () => open(query.topic, row), fresh.has(row) ? "fresh" : ""))
        : !error && empty(isBusy ? "Searching…" : rest ? "No matches yet." : isPartial ? "No matches in the part that could be searched." : nothing),
      !rowsMax && rest > 0 && h("footer.pager", h("span.note", `${number(rest)} more offsets`),
        h("button", { disabled: isBusy, onclick: () => more(state) }, isBusy ? "Searching…" : "Search further")));
  };

  /** Reads a page. Offsets mean nothing in another topic of the same name, so the list then restarts and the result is null. */
  const request = async (own, parameters) => {
    const page = await call("records", { ...own.query, ...parameters }).catch((error) => {
      if (error.status === NOT_FOUND) Object.assign(own, { rows: [], left: own.left && {} });
      throw error;
    });
    if ((own.topicId ??= page.topic_id) === page.topic_id) return page;
    if (own === state) restart({ query: own.query, isRecreated: true });
    return null;
  };

  const more = async (own) => {
    Object.assign(own, { isBusy: true, error: null });
    try {
      for (let [calls, found] = [0, 0]; calls < CALLS_MAX && found < (rowsMax ?? ENOUGH) && own === state && !signal.aborted; calls++) {
        draw();
        const page = await request(own, { left: own.left });
        if (!page) break;
        const { rows, left, ends, unread, loading, undecoded } = page;
        // Later pages do not cover a partition that had no leader for the first.
        const silent = [...new Set([...(own.silent ?? []).filter((partition) => !(partition in own.ends)), ...page.silent])];
        const all = arrange([...own.rows, ...rows]);
        found += all.length - own.rows.length;
        const isStuck = !loading && JSON.stringify(left) === JSON.stringify(own.left);
        Object.assign(own, { rows: all.slice(0, rowsMax), left, silent, unread, loading, undecoded: undecoded ?? own.undecoded, ends: own.ends ?? ends });
        if (!hasAny(left) || isStuck || rows.some(isLast)) break;
      }
    } catch (error) {
      own.error = error;
    }
    own.isBusy = false;
    if (own === state) draw();
  };

  /** Prepends new records. If more than a page has arrived, the list restarts, so that it never has a gap. */
  const add = (own, { rows, left, ends, silent, undecoded }) => {
    const all = arrange(hasAny(left) ? rows : [...rows, ...own.rows]);
    const dropped = hasAny(left) ? [] : all.splice(rowsMax ?? Math.max(ROWS_MAX, own.rows.length));
    const reopen = (partition, start, end) => {
      const before = own.left[partition] ?? { start, end };
      own.left[partition] = { start: Math.min(before.start, start), end: Math.max(before.end, end) };
    };
    dropped.forEach((row) => reopen(row.partition, row.offset, row.offset + 1));
    if (hasAny(left)) {
      own.left = Object.fromEntries(Object.keys(ends).map((partition) => [partition, { start: 0, end: left[partition]?.end ?? own.ends[partition] ?? 0 }]));
    }
    Object.assign(own, { rows: all.slice(0, rowsMax), silent, undecoded: undecoded ?? own.undecoded, ends: { ...own.ends, ...ends }, error: null, fresh: new Set(rows) });
  };

  /** Reads the records again whose transactions had not ended, the oldest first. */
  const updateMarks = async (own) => {
    const left = {};
    for (const { partition, offset } of own.rows.filter((row) => row.uncommitted && row.uncommitted !== "aborted")) {
      const { start = offset, end = 0 } = left[partition] ?? {};
      left[partition] = { start: Math.min(start, offset), end: Math.max(end, offset + 1) };
    }
    if (!hasAny(left)) return;
    const { rows = [] } = (await request(own, { start: "oldest", left })) ?? {};
    const current = new Map(rows.map((row) => [keyOf(row), row.uncommitted]));
    own.rows.filter((row) => current.has(keyOf(row))).forEach((row) => (row.uncommitted = current.get(keyOf(row))));
  };

  const follow = (own, ended) => {
    const newer = () => updateMarks(own).then(() => request(own, { since: own.ends }));
    const load = async () => (own.isBusy ? null : !own.ends ? more(own) : element.isPaused ? null : newer());
    poll(ended, PAUSE_MS, load, (page) => page && !own.isBusy && (add(own, page), draw()), (error) => ((own.error = error), draw()));
  };

  const restart = (initial) => {
    reading.abort();
    reading = new AbortController();
    state = { ...initial, rows: [], fresh: new Set() };
    if (signal.aborted) return;
    if (state.query.start) more(state);
    else follow(state, reading.signal);
  };

  element.rows = () => state.rows;
  element.read = (query) => restart({ query });
  return element;
}

/** The button that pauses and resumes a feed. */
export function pause(records) {
  const element = button("Live", () => {
    records.isPaused = !records.isPaused;
    element.ariaPressed = String(!records.isPaused);
  }, "live");
  element.ariaPressed = "true";
  return element;
}

/** The complete record with its stored bytes, in the format of `zoolog read -o json`. */
const exported = (topic, { partition, offset }) => call("record/export", { topic, partition, offset });

async function downloadRecords(topic, listed) {
  // The file has no transactions, so writing it to a topic would commit every record in it.
  const rows = listed.filter((row) => !row.uncommitted);
  if (!rows.length) throw new Error(`There are no ${listed.length ? "committed " : ""}records to download.`);
  const lines = [];
  // In offset order, so that writing the file to a topic keeps the order of each key.
  for (const row of rows.toSorted((one, other) => one.partition - other.partition || one.offset - other.offset)) {
    lines.push(`${JSON.stringify(await exported(topic, row))}\n`);
  }
  const saved = download(`${topic}.jsonl`, lines);
  return rows.length < listed.length ? `${saved} It omits ${count(listed.length - rows.length, "uncommitted record")}.` : saved;
}

function recordActions(topic, record) {
  const copyValue = async () => {
    const text = record.value.cut ? (await exported(topic, record)).value : (record.value.text ?? record.value.hex);
    if (text == null) throw new Error("The value is too large to copy. Download it instead.");
    return copy(text);
  };
  const downloadValue = async () => {
    const { value, value_base64 } = await exported(topic, record);
    const name = `${topic}-${record.partition}-${record.offset}.${value == null ? "bin" : "txt"}`;
    return download(name, [value ?? Uint8Array.from(atob(value_base64), (byte) => byte.charCodeAt(0))]);
  };
  return h("div.actions",
    taskButton("Copy link", () => copy(new URL(link("topics", topic, { record: keyOf(record) }), location).href)),
    taskButton("Copy as JSON", async () => copy(JSON.stringify(await exported(topic, record)))),
    record.value && [taskButton("Copy value", copyValue), taskButton("Download value", downloadValue)]);
}

async function open(topic, row) {
  const isCut = [row.key, row.value, ...row.headers.flat()].some((blob) => blob?.cut);
  const record = isCut ? await call("record", { topic, partition: row.partition, offset: row.offset }).catch((error) => (toast(error.message, "bad"), row)) : row;
  details(`${topic} at ${record.offset}`, recordActions(topic, record),
    record.uncommitted && notice(UNCOMMITTED[record.uncommitted][1]),
    facts([["Partition", record.partition], ["Offset", number(record.offset)], ["Time", time(record.time)], ["Size", bytes(record.encoded_size ?? record.value?.size)]]),
    h("h3", "Key"), whole(record.key), h("h3", "Value ", record.encoded_size != null && decoded()), whole(record.value),
    record.headers.length > 0 && [h("h3", "Headers"), facts(record.headers.map(([name, value]) => [inline(name), value?.size > SHORT_HEADER_BYTES ? whole(value) : inline(value)]))],
    record.header_count > record.headers.length && empty(`and ${number(record.header_count - record.headers.length)} more`));
}

const COLUMNS = [
  ["Time", (row) => time(row.time), "tight.note"],
  ["Partition", (row) => row.partition, "number.tight"],
  ["Offset", (row) => number(row.offset), "number.tight"],
  ["Key", (row) => inline(row.key), "clip.short"],
  ["Value", (row) => [row.uncommitted && [mark(row), " "], row.encoded_size != null && [decoded(), " "], inline(row.value)], "clip"],
];

/** `.order.id=7` looks at a field of JSON; all else is text. */
function filterOf(text) {
  const [, path, value] = text.match(/^\.([^=]+?)\s*=\s*(.*)$/) ?? [];
  return path ? { field: [path, value] } : { text };
}

/** The tab with a topic's records. The address keeps the search, and `record=PARTITION:OFFSET` opens one record. */
export function recordsTab(signal, topic) {
  const records = feed(signal, COLUMNS);
  const initial = parameters();
  let text = initial.search ?? "";
  const read = () => {
    const kind = from.value;
    if (!at.hidden && !at.value) return;
    const position = at.hidden ? null : kind === "time" ? new Date(at.value).getTime() : Number(at.value);
    setParameters(signal, { search: text, partition: partition.value, from: kind === "newest" ? null : kind, at: position });
    const start = kind === "newest" ? undefined : at.hidden ? kind : { [kind]: position };
    records.read({ topic, start, filter: filterOf(text), partition: partition.value === "" ? undefined : Number(partition.value) });
  };
  const at = h("input", { "aria-label": "Start position", placeholder: "Offset", onchange: read });
  const partition = h("input.small", { type: "number", min: 0, placeholder: "Partition", "aria-label": "Partition", value: initial.partition, onchange: read });
  const liveness = pause(records);
  const begin = (kind, position) => {
    Object.assign(at, { value: "", hidden: kind === "newest" || kind === "oldest", type: kind === "time" ? "datetime-local" : "number" });
    if (position != null) at.value = kind === "time" ? new Date(position).toLocaleString("sv") : position;
    from.value = kind;
    liveness.hidden = kind !== "newest";
    read();
  };
  const starts = [["newest", "Newest first"], ["oldest", "From the beginning"], ["offset", "From an offset"], ["time", "From a time"]];
  const from = select("Order", starts, begin);
  begin(starts.some(([kind]) => kind === initial.from) ? initial.from : "newest", Number(initial.at) || 0);
  const tools = h("div.tools", search("Search text, or .field=value", (changed) => ((text = changed), read()), text), partition, from, at,
    taskButton("Download", () => downloadRecords(topic, records.rows())), liveness);
  if (initial.record) {
    const [partition, offset] = initial.record.split(":").map(Number);
    setParameters(signal, { record: null });
    call("record", { topic, partition, offset }).then((record) => signal.aborted || open(topic, record),
      (error) => tools.before(problem({ message: `The linked record cannot be shown. ${error.message}` })));
  }
  return [tools, records];
}
