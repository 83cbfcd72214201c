// Elements are made here and nowhere else. Text is only ever set as text, so that nothing a user wrote can become markup.

const SVG = "http://www.w3.org/2000/svg";

/** An element: `h("a.quiet", {href}, "text", child)`. Children that are null or false are left out. */
export function h(name, ...rest) {
  const [tag, ...classes] = name.split(".");
  const element = document.createElement(tag);
  if (classes.length) element.className = classes.filter(Boolean).join(" ");
  return fill(element, rest);
}

/** The same for an SVG element. */
export function svg(tag, ...rest) {
  return fill(document.createElementNS(SVG, tag), rest);
}

function fill(element, rest) {
  const attributes = rest[0]?.constructor === Object ? rest.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element[name] = value;
    else if (value !== false && value != null) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...present(rest));
  return element;
}

function present(children) {
  return children.flat(Infinity).filter((child) => child !== false && child != null);
}

/** Sets an element's children with minimal changes, which preserves focus, selection and scroll position. */
export function show(parent, ...children) {
  const wanted = present(children).map((child) => (child instanceof Node ? child : new Text(child)));
  const keyed = new Map([...parent.children].filter(keyOf).map((child) => [keyOf(child), child]));
  const staying = new Set(wanted.map(keyOf));
  keyed.forEach((child, key) => staying.has(key) || child.remove());
  let place = parent.firstChild;
  for (const node of wanted) {
    const fits = place && !keyOf(place) && place.nodeName === node.nodeName;
    const old = node.parentNode === parent ? node : keyOf(node) ? keyed.get(keyOf(node)) : fits && place;
    keyed.delete(keyOf(node));
    if (old && old !== node) update(old, node);
    if (old === place && old) place = place.nextSibling;
    else parent.insertBefore(old || node, place);
  }
  while (place) {
    const next = place.nextSibling;
    place.remove();
    place = next;
  }
}

function keyOf(node) {
  return node.getAttribute?.("data-key") ?? null;
}

function update(old, node) {
  if (old instanceof Text) {
    if (old.data !== node.data) old.data = node.data;
    return;
  }
  for (const { name } of [...old.attributes]) if (!node.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of node.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  old.onclick = node.onclick;
  old.onkeydown = node.onkeydown;
  show(old, [...node.childNodes]);
}

/** The address of a page: `link("topics", name, {tab: "settings"})`. */
export function link(page, name, query = {}) {
  const pairs = Object.entries({ name, ...query }).filter(([, value]) => value != null && value !== "");
  return `#/${page}${pairs.length ? "?" : ""}${new URLSearchParams(pairs).toString().replaceAll("%2F", "/")}`;
}

/** The parameters in the address of the current page. */
export const parameters = () => Object.fromEntries(new URLSearchParams(location.hash.replace(/^[^?]*/, "")));

/** Changes parameters of the address without navigating, so that a view can be linked and reloaded. `signal` is that of the calling page. */
export function setParameters(signal, changes) {
  if (!signal.aborted) history.replaceState(null, "", link(location.hash.match(/\w+/)?.[0] ?? "", null, { ...parameters(), ...changes }));
}
