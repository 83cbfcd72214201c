// Formats numbers, times and bytes for display.
import { h } from "./dom.js";

const UNKNOWN = "–";
/** A larger value is shown without syntax highlighting. */
const COLOURED_MAX = 50_000;
/** How many characters of a value are shown on one line. */
const INLINE_MAX = 300;

export const number = (value) => (value == null ? UNKNOWN : value.toLocaleString("en-US"));
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;
/** A zxid in hexadecimal, as ZooKeeper and the command line print it. */
export const hex = (value) => (value == null ? UNKNOWN : value < 0 ? String(value) : `0x${value.toString(16)}`);
export const rate = (value) => (value == null ? UNKNOWN : value < 10 && !Number.isInteger(value) ? value.toFixed(1) : number(Math.round(value)));

export function bytes(value) {
  if (value == null) return UNKNOWN;
  const power = Math.min(4, Math.floor(Math.log2(Math.max(value, 1)) / 10));
  return `${(value / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export function span(ms) {
  const [size, unit] = [[86_400_000, "d"], [3_600_000, "h"], [60_000, "min"]].find(([size]) => ms >= 2 * size) ?? [1000, "s"];
  return `${Math.max(0, Math.floor(ms / size))} ${unit}`;
}

/** A time in the browser's zone: with its day unless that is today. */
export function time(ms) {
  const date = new Date(ms);
  if (ms == null || ms < 0 || Number.isNaN(date.getTime())) return UNKNOWN;
  const day = date.toDateString() === new Date().toDateString() ? "" : `${date.toLocaleDateString("sv")} `;
  const clock = `${date.toLocaleTimeString("sv")}.${String(date.getMilliseconds()).padStart(3, "0")}`;
  return h("time", { title: date.toISOString() }, day + clock);
}

export const ago = (ms) => (ms == null ? UNKNOWN : `${span(Date.now() - ms)} ago`);

const pairs = (hex) => hex.replace(/..(?!$)/g, "$& ");

/** The beginning of a key or value, on one line. An ellipsis shows that there is more. */
export function inline(blob, absent = "null") {
  if (!blob) return h("span.faint", absent);
  if (blob.size === 0) return h("span.faint", "empty");
  const all = blob.hex ?? blob.text;
  const shown = all.slice(0, INLINE_MAX);
  const more = (blob.cut || shown !== all) && h("span.faint", "…");
  return blob.hex ? h("code.faint", pairs(shown), more) : h("code", /^\s*(\{\s*"|\[\s*["{[\d])/.test(shown) ? coloured(shown) : shown, more);
}

/** The full view of a value: JSON indented and highlighted, binary data as hex. */
export function whole(blob) {
  if (!blob?.size) return h("pre.value", inline(blob));
  const rest = blob.cut && h("span.faint", `\n… ${bytes(blob.size)} in total`);
  if (blob.hex) return h("pre.value", pairs(blob.hex).replace(/(.{47}) /g, "$1\n"), rest);
  return h("pre.value", blob.size < COLOURED_MAX && isJson(blob.text) ? coloured(indented(blob.text)) : blob.text, rest);
}

/** The editable text of a value. */
export const editable = (blob) => (blob?.hex ? pairs(blob.hex) : (blob?.text ?? ""));

function isJson(text) {
  try {
    return /^\s*[[{]/.test(text) && Boolean(JSON.parse(text));
  } catch {
    return false;
  }
}

const TOKEN = /"(?:[^"\\]|\\.)*"?|[{}[\],:]|[^\s"{}[\],:]+|\s+/g;
/** The maximum indentation depth. */
const DEPTH_MAX = 20;

/** Lays JSON out by its tokens: parsing it would round large numbers. */
function indented(text) {
  const tokens = text.match(TOKEN).filter((token) => token.trim());
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, DEPTH_MAX))}`;
  const opens = (token) => token === "{" || token === "[";
  const closes = (token) => token === "}" || token === "]";
  return tokens.map((token, at) => {
    if (opens(token)) return closes(tokens[at + 1]) ? token : (depth++, token + line());
    if (closes(token)) return opens(tokens[at - 1]) ? token : (depth--, line() + token);
    return token === "," ? token + line() : token === ":" ? ": " : token;
  }).join("");
}

function coloured(text) {
  return text.match(TOKEN).map((token, at, all) => {
    if (token[0] === '"') return h(all[at + 1] === ":" ? "span.json-name" : "span.json-text", token);
    return /^[-\dtfn]/.test(token) ? h("span.json-number", token) : token;
  });
}
