// The components that pages are built from.
import { call, me, poll } from "./api.js";
import { h, parameters, setParameters, show, svg } from "./dom.js";
import { count, number } from "./format.js";
import { icon } from "./icons.js";

/** The rows of a page, as the node makes them. */
const ROWS = 50;
const TYPING_MS = 180;

export function header(title, note, ...actions) {
  return h("header.page", h("div", h("h1", title), note && h("p.note", note)), h("div.actions", actions));
}

export const crumb = (label, href, name) => [h("a.quiet", { href }, label), h("span.faint", " / "), name];
export const badge = (text, tone = "") => h(`span.badge.${tone}`, text);
export const empty = (text) => h("p.empty", text);
export const problem = (error) => h("p.problem", { role: "alert" }, error.message);
export const notice = (text) => h("p.notice", text);
export const button = (label, onclick, kind = "") => h(`button.${kind}`, { type: "button", onclick }, label);
/** A button that changes something, for users with permission. */
export const action = (label, onclick, kind) => me.may_write && button(label, onclick, kind);
export const creation = (label, onclick) => action([icon("plus"), label], onclick, "primary");
export const card = (title, ...content) => h("section.card", title && h("h2", title), content);

export function facts(pairs) {
  return h("dl.facts", pairs.filter(Boolean).map(([name, value]) => h("div", h("dt", name), h("dd", value))));
}

export function tabs(current, entries) {
  return h("nav.tabs", entries.map(([name, label, href]) => h("a", { href, "aria-current": name === current && "page" }, label)));
}

/** The sort order of a table. `sort` is a field of the rows, with a leading `-` for descending order. */
export function ordering(changed, sort = "") {
  const order = {
    request: () => ({ sort: sort.replace(/^-/, "") || null, descending: sort.startsWith("-") }),
    /** The header cell of a column whose first click sorts by `initial`. */
    header(title, kind, initial) {
      const field = initial.replace(/^-/, "");
      const [direction, next] = sort === field ? ["ascending", `-${field}`] : sort === `-${field}` ? ["descending", field] : [null, initial];
      return h(`th.${kind}`, { scope: "col", "aria-sort": direction }, button(title, () => changed((sort = next)), "sort"));
    },
    /** Sorts a list that is not paged. Missing values are last. */
    apply(rows) {
      const { sort: field, descending } = order.request();
      const compare = (one, other) => (typeof one === "string" ? one.localeCompare(other, "en", { numeric: true }) : one - other);
      return rows.toSorted(({ [field]: one }, { [field]: other }) => (one == null) - (other == null) || (descending ? -1 : 1) * compare(one, other) || 0);
    },
  };
  return order;
}

/** A table. A column is `[title, cell, classes, sort]`, and `attributes` returns those of a row. Sorting requires an `order` from `ordering`. */
export function table(columns, rows, attributes = () => ({}), order = null) {
  const head = columns.map(([title, , kind = "", sort]) => (order && sort ? order.header(title, kind, sort) : h(`th.${kind}`, { scope: "col" }, title)));
  const line = (row) => h("tr", attributes(row), columns.map(([, cell, kind = ""]) => h(`td.${kind}`, cell(row))));
  return h("div.scroll", h("table", h("thead", h("tr", head)), h("tbody", rows.map(line))));
}

/** The attributes of a row that opens something, by mouse or keyboard. */
export function opening(key, open, kind = "") {
  const onclick = (event) => event.target.closest("a, button") || getSelection().toString() || open();
  const onkeydown = (event) => event.key === "Enter" && event.target.matches("tr") && (event.preventDefault(), open());
  return { "data-key": key, class: `opens ${kind}`, tabindex: 0, onclick, onkeydown };
}

export function search(label, changed, value = "") {
  let timer;
  const input = h("input", { type: "search", placeholder: label, "aria-label": label, value, spellcheck: "false" });
  input.oninput = () => {
    clearTimeout(timer);
    timer = setTimeout(() => changed(input.value.trim()), TYPING_MS);
  };
  return h("label.search", icon("search"), input, h("kbd", "/"));
}

export function select(label, options, changed) {
  const element = h("select", { "aria-label": label }, options.map(([value, text]) => h("option", { value: String(value) }, text)));
  element.onchange = () => changed(element.value);
  return element;
}

/** A bar for a part of the largest. */
export function meter(value, most, label = number(value), tone = "") {
  const width = value > 0 ? Math.max(3, (100 * value) / most) : 0;
  const bar = svg("svg", { class: "meter", viewBox: "0 0 100 6", preserveAspectRatio: "none", "aria-hidden": "true" },
    svg("rect", { width: 100, height: 6 }), svg("rect", { class: "full", width, height: 6 }));
  return h(`span.metered.${tone}`, bar, h("span", label));
}

/** An element that shows the result of `load` and keeps it up to date. */
export function live(signal, pauseMs, load, draw) {
  const element = h("div.stack", h("p.empty", "Loading…"));
  element.refresh = poll(signal, pauseMs, load, (response) => show(element, draw(response)), (error) => show(element, problem(error)));
  return element;
}

/**
 * A list that the node filters, sorts and pages. `label` adds a search field, and `noun` the number of rows. A filter is `[field, label, options]`,
 * or a number field without options. `draw` receives the page, the search text and the order for `table`. The address keeps the selection and the page.
 */
export function paged(signal, { name, body = {}, label, pauseMs = 2000, filters = [], noun }, draw) {
  const initial = parameters();
  const wanted = { search: (label && initial.search) || "", skip: /^\d{1,9}$/.test(initial.skip) ? Number(initial.skip) : 0 };
  const want = (change) => (Object.assign(wanted, change), setParameters(signal, { ...change, skip: wanted.skip || null }));
  const turn = (change) => (want(change), list.refresh());
  const narrow = (change) => turn({ ...change, skip: 0 });
  const order = ordering((sort) => narrow({ sort }), initial.sort);
  const controls = filters.map(([field, label, options]) => {
    const parse = (text) => (!text ? null : options ? options.find(([value]) => String(value) === text)?.[0] : Number(text));
    const changed = (text) => narrow({ [field]: parse(text) });
    const control = options ? select(label, options, changed) : h("input.small", { type: "number", min: 0, placeholder: "any", oninput: () => changed(control.value) });
    control.value = (wanted[field] = parse(initial[field])) ?? "";
    return options ? control : h("label.note", `${label} `, control);
  });
  const load = async () => {
    const page = await call(name, { ...body, ...wanted, ...order.request() });
    if (page.rows.length || wanted.skip === 0) return page;
    want({ skip: 0 });
    return load();
  };
  const step = (text, skip, total) => h("button", { disabled: skip < 0 || skip >= total, onclick: () => turn({ skip }) }, text);
  const pager = ({ total, rows }) => total <= ROWS ? noun && total > 0 && h("footer.pager.note", count(total, noun)) : h("footer.pager",
    h("span.note", `${number(wanted.skip + 1)}–${number(wanted.skip + rows.length)} of ${number(total)}`),
    step("Previous", wanted.skip - ROWS, total), step("Next", wanted.skip + ROWS, total));
  const list = live(signal, pauseMs, load, (page) => [draw(page, wanted.search, order), pager(page)]);
  const element = h("div.stack", (label || controls.length > 0) && h("div.tools", label && search(label, (text) => narrow({ search: text }), wanted.search), controls), list);
  element.refresh = list.refresh;
  return element;
}
