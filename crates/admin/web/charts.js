// Line charts of the history that the node records.
import { h, svg } from "./dom.js";
import { rate } from "./format.js";

const MINUTE_MS = 60_000;
/** The spans of the time axis with the distance between their ticks, in minutes. A chart uses the shortest that fits. */
const SPANS = [[2, 1], [5, 1], [15, 5], [30, 10], [60, 15]];

const compact = new Intl.NumberFormat("en-US", { notation: "compact", maximumFractionDigits: 1 });
const clock = (ms) => new Date(ms).toLocaleTimeString("sv");

/** The smallest round number that is at least `value` and has a whole half. */
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, value)));
  return [2, 4, 6, 8, 10].map((factor) => factor * power).find((round) => round >= value);
}

/** `points` are `[age in milliseconds, value]`, oldest first. A null value leaves a gap. */
export function chart(label, points, { tone = "", aside } = {}) {
  const [span, step] = (SPANS.find(([span]) => span * MINUTE_MS >= (points[0]?.[0] ?? 0)) ?? SPANS.at(-1)).map((minutes) => minutes * MINUTE_MS);
  const shown = points.filter(([age]) => age <= span);
  const top = ceiling(Math.max(0, ...shown.map(([, value]) => value)));
  const now = Date.now();
  const x = (age) => 100 - (100 * age) / span;
  const y = (value) => 100 - (100 * value) / top;
  const runs = [[]];
  shown.forEach(([age, value]) => (value == null ? runs.push([]) : runs.at(-1).push([x(age), y(value)])));
  const lines = runs.filter((run) => run.length).map((run) => [
    svg("polygon", { points: [[run[0][0], 100], ...run, [run.at(-1)[0], 100]].join(" ") }), svg("polyline", { points: [run[0], ...run].join(" ") }),
  ]);
  const valueAxis = [0, top / 2, top].map((value) => [
    svg("line", { x2: "100%", y1: `${y(value)}%`, y2: `${y(value)}%` }), svg("text", { class: "y", x: -8, y: `${y(value)}%` }, compact.format(value)),
  ]);
  const timeAxis = Array.from({ length: span / step }, (_, index) => (now % step) + index * step).map((age) => [
    svg("line", { y2: "100%", x1: `${x(age)}%`, x2: `${x(age)}%` }), svg("text", { class: "x", x: `${x(age)}%`, y: "100%", dy: 16 }, clock(now - age).slice(0, 5)),
  ]);
  const tooltips = shown.map(([age, value], index) => {
    const left = x(shown[index - 1]?.[0] ?? age);
    return svg("rect", { x: left, width: x(age) - left, height: 100 }, svg("title", `${clock(now - age)}: ${value == null ? "unknown" : rate(value)}`));
  });
  return h(`figure.chart.${tone}`, { "aria-label": label },
    h("figcaption", h("span", h("strong", rate(shown.at(-1)?.[1])), " ", label), h("span.note", aside)),
    svg("svg", valueAxis, timeAxis, svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, lines, tooltips)));
}
