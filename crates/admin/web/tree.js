// The live znode tree. Expanded znodes are polled, one page of children at a time.
import { call, poll } from "./api.js";
import { h, show } from "./dom.js";
import { number } from "./format.js";
import { icon } from "./icons.js";
import { problem } from "./widgets.js";

const PAUSE_MS = 1000;
/** The maximum number of expanded znodes. Beyond it, the one expanded first is collapsed. */
const OPEN_MAX = 40;

export const childOf = (parent, name) => `${parent === "/" ? "" : parent}/${name}`;
export const parentOf = (path) => path.slice(0, path.lastIndexOf("/")) || "/";
export const ancestry = (path) => (path === "/" ? ["/"] : [...ancestry(parentOf(path)), path]);

/** An element with the tree, which calls `chosen` with the path that the user selects. */
export function tree(signal, chosen) {
  const element = h("div.tree", { role: "tree", "aria-label": "Znodes" });
  /** The expanded znodes by path, each with its query for children and the last response. */
  const open = new Map();
  let selected = "/";
  let revealed = "/";

  const unfold = (path, wanted = {}) => {
    open.delete(path);
    open.set(path, { after: "", search: "", ...wanted });
    const spare = [...open.keys()].find((other) => !ancestry(selected).includes(other) && other !== path);
    if (open.size > OPEN_MAX && spare) open.delete(spare);
  };
  const fold = (path) => [...open.keys()].filter((other) => ancestry(other).includes(path)).forEach((other) => open.delete(other));
  const toggle = (path) => (open.has(path) && path !== "/" ? fold(path) : unfold(path), draw(), refresh());

  const load = () => Promise.all([...open].map(async ([path, branch]) => {
    const { after, search, page: before } = branch;
    try {
      const page = await call("children", { path, after, search, known: before && [before.pzxid, before.rows.map((row) => row.name)] });
      const known = new Map(before?.rows.map((row) => [row.name, row.mzxid]));
      page.rows.forEach((row) => (row.isFresh = before && (!known.has(row.name) || known.get(row.name) !== row.mzxid)));
      Object.assign(branch, { page, error: null });
    } catch (error) {
      Object.assign(branch, { page: null, error: path === "/" || error.status !== 404 ? error : null });
    }
  }));

  const line = (depth, attributes, ...content) => h("div", { role: "treeitem", "aria-level": depth + 1, tabindex: -1, ...attributes },
    Array.from({ length: depth }, () => h("span.indent")), content);

  const znode = (path, depth, { name, children, kind, isFresh }) => {
    const twist = h("span.twist", { onclick: (event) => (event.stopPropagation(), toggle(path)) }, children > 0 && icon("next"));
    const attributes = {
      "data-key": path, class: isFresh && "fresh", tabindex: path === selected ? 0 : -1, "aria-selected": String(path === selected),
      "aria-expanded": children > 0 && String(open.has(path)), onclick: () => (element.select(path), chosen(path)),
    };
    const mark = kind && kind !== "persistent" && h(`span.mark.${kind}`, kind);
    return [line(depth, attributes, twist, h("span.label", name), mark, children > 0 && h("span.amount", number(children))), open.has(path) && branch(path, depth + 1)];
  };

  const branch = (path, depth) => {
    const { page, error, after, search } = open.get(path);
    const step = (label, wanted) => line(depth, { "data-key": `${label.split(" ")[0]} ${path}`, class: "step", onclick: () => (unfold(path, wanted), refresh()) },
      h("span.twist"), label);
    if (error) return line(depth, { "data-key": `error ${path}`, class: "step" }, problem(error));
    if (!page) return null;
    // The selected znode is shown even if it is on another page.
    const toward = ancestry(selected).find((other) => other !== "/" && parentOf(other) === path)?.split("/").at(-1);
    const isElsewhere = toward && !search && page.total > page.rows.length && !page.rows.some((row) => row.name === toward);
    const rows = isElsewhere ? [{ name: toward, children: open.get(childOf(path, toward))?.page?.total }, ...page.rows] : page.rows;
    return [
      (after || search) && step(search ? `Clear filter “${search}”` : "From the beginning", {}),
      rows.map((row) => znode(childOf(path, row.name), depth, row)),
      page.is_full && page.total > page.rows.length && step(`Next of ${number(page.total)}`, { search, after: page.rows.at(-1).name }),
    ].filter(Boolean);
  };

  const draw = () => {
    show(element, znode("/", 0, { name: "/", children: open.get("/")?.page?.total }));
    const item = selected !== revealed && element.querySelector("[aria-selected=true]");
    if (!item) return;
    item.scrollIntoView({ block: "nearest" });
    revealed = selected;
  };

  element.onkeydown = (event) => {
    const item = event.target;
    const path = item.dataset.key;
    const go = (other) => other && (other.focus(), other.matches(".step") || other.click());
    const act = {
      ArrowDown: () => go(item.nextElementSibling),
      ArrowUp: () => go(item.previousElementSibling),
      ArrowRight: () => (item.ariaExpanded === "false" ? toggle(path) : item.ariaExpanded && go(item.nextElementSibling)),
      ArrowLeft: () => (item.ariaExpanded === "true" ? toggle(path) : go([...element.children].find((other) => other.dataset.key === parentOf(path)))),
      Enter: () => item.click(),
    }[event.key];
    if (act) (event.preventDefault(), act());
  };

  /** Selects a path and expands its ancestors; with `unfolds` the znode itself, too. */
  element.select = (path, unfolds) => {
    selected = path;
    const closed = ancestry(path).filter((other) => !open.has(other) && (unfolds || other !== path));
    closed.forEach((other) => unfold(other));
    draw();
    if (closed.length) refresh();
  };
  /** Shows only those children of a znode that have a text in their names. */
  element.search = (path, search) => (unfold(path, { search }), refresh());

  unfold("/");
  const refresh = (element.refresh = poll(signal, PAUSE_MS, load, draw, (error) => show(element, problem(error))));
  return element;
}
