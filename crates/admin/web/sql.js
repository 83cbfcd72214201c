// SQL: an editor, and the result rows as they arrive.
import { lines } from "./api.js";
import { details } from "./dialogs.js";
import { h, link, show } from "./dom.js";
import { number } from "./format.js";
import { button, empty, facts, header, notice, opening, problem, table } from "./widgets.js";

/** How many rows are on the page. */
const ROWS_MAX = 1000;
const DRAFT = "zoolog-sql";
const STARTS = ["SHOW TOPICS", "SHOW JOBS", "SELECT * FROM __groups"];

const newest = (topic) => `SELECT * FROM "${topic.replaceAll('"', '""')}" ORDER BY _timestamp DESC LIMIT 20`;
const text = (value, indent) => (typeof value === "string" ? value : JSON.stringify(value, null, indent));

/** A button that leads to the newest records of a topic in the editor. */
export const queryButton = (topic) => button("Query with SQL", () => (location.hash = link("sql", topic)));

/** A link only ever fills the editor: nothing runs until the user starts it. */
export function sqlPage(signal, { name }) {
  const editor = h("textarea", { rows: 5, spellcheck: "false", "aria-label": "Statement", placeholder: newest("orders") });
  const [tools, output] = [h("div.tools"), h("div.stack")];
  let running;
  editor.value = name ? newest(name) : (sessionStorage.getItem(DRAFT) ?? "");
  editor.oninput = () => sessionStorage.setItem(DRAFT, editor.value);
  editor.onkeydown = (event) => void (event.key === "Enter" && (event.ctrlKey || event.metaKey) && run(editor.value));
  signal.addEventListener("abort", () => running?.abort());

  const drawTools = () => show(tools,
    running ? button("Stop", () => running.abort()) : button("Run", () => run(editor.value), "primary"),
    STARTS.map((sql) => button(sql, () => run((editor.value = sql)), "plain")));

  async function run(sql) {
    running?.abort();
    const own = (running = new AbortController());
    const state = { rows: [], count: 0, progress: { text: "Running…" } };
    const draw = () => own === running && show(output, drawn(state));
    drawTools();
    draw();
    try {
      for await (const events of lines("../sql", { sql }, own.signal)) {
        for (const { row, ...rest } of events) row ? state.count++ < ROWS_MAX && state.rows.push(row) : Object.assign(state, rest);
        draw();
      }
      if (!state.end) state.error ??= "The response was interrupted.";
    } catch (error) {
      Object.assign(state, own.signal.aborted ? { end: { incomplete: true, text: "Stopped." } } : { error: error.message });
    }
    draw();
    if (own === running) running = null;
    drawTools();
  }

  drawTools();
  return [header("SQL", "Ctrl-Enter runs the statement. End a SELECT with EMIT CHANGES to see records as they come."), editor, tools, output];
}

function drawn({ columns, rows, count, progress, end, error }) {
  const cell = (value) => (value === null ? h("span.faint", "NULL") : text(value));
  const open = (row) => details("Row", facts(columns.map(({ name }) => [name, h("pre", text(row[name], 2))])));
  const shown = columns?.map(({ name, type }) => [name, (row) => cell(row[name]), ["BIGINT", "DOUBLE"].includes(type) ? "number" : "cell"]);
  return [
    error ? problem({ message: error }) : end?.incomplete || end?.bad ? notice(end.text) : h("p.note", { role: "status" }, (end ?? progress).text),
    count > ROWS_MAX && notice(`The first ${number(ROWS_MAX)} of ${number(count)} rows are shown.`),
    rows.length ? table(shown, rows, (row) => opening(rows.indexOf(row), () => open(row))) : columns && end && empty("No rows."),
  ];
}
