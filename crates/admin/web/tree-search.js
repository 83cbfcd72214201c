// Searches the names and data of all znodes below a path.
import { call } from "./api.js";
import { h, link, setParameters, show } from "./dom.js";
import { count, inline } from "./format.js";
import { button, crumb, empty, header, notice, problem, search, table } from "./widgets.js";

/** The search pauses after this many new matches. */
const MATCHES = 50;
const COLUMNS = [["Znode", (row) => h("a.path", { href: link("znodes", row.path) }, row.path), "wrap.half"], ["Data", (row) => inline(row.data, ""), "clip"]];

export function treeSearchPage(signal, path, initial) {
  const results = h("div.stack");
  let current;
  const draw = ({ rows, next, searched, skipped, error }, isBusy) => show(results,
    error && problem(error),
    skipped > 0 && notice(`${count(skipped, "subtree")} skipped: access is denied or the path is too long.`),
    rows.length ? table(COLUMNS, rows) : !error && empty(isBusy ? "Searching…" : "No matching znodes."),
    h("footer.pager", h("span.note", `${count(searched, "znode")} searched`), next && !isBusy && button("Search further", () => proceed(current))));
  const proceed = async (state) => {
    const enough = state.rows.length + MATCHES;
    state.error = null;
    try {
      do {
        draw(state, true);
        const { rows, next, searched, skipped } = await call("znode/search", { path, text: state.text, after: state.next });
        Object.assign(state, { rows: [...state.rows, ...rows], next, searched: state.searched + searched, skipped: state.skipped + skipped });
      } while (state.next && state.rows.length < enough && state === current && !signal.aborted);
    } catch (error) {
      state.error = error;
    }
    if (state === current) draw(state, false);
  };
  const start = (text) => {
    setParameters(signal, { search: text });
    current = { text, rows: [], searched: 0, skipped: 0 };
    if (text) proceed(current);
    else show(results, empty("Enter a part of a name, a path or the data."));
  };
  start(initial ?? "");
  return [header(crumb("Znodes", link("znodes", path), `Search below ${path}`)), h("div.tools", search("Search names and data", start, initial)), results];
}
