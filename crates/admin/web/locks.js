// Lock holders, election leaders and group members: ephemeral znodes grouped by parent.
import { h, link } from "./dom.js";
import { ago, count, inline, number } from "./format.js";
import { childOf } from "./tree.js";
import { badge, card, empty, header, notice, paged, table } from "./widgets.js";

const isQueue = ({ waiting }) => waiting != null;

export function locksPage(signal) {
  const draw = ({ rows, is_cut }, search) => [
    is_cut && notice("There are too many ephemeral znodes; this list is incomplete."),
    rows.length ? rows.sort((one, other) => isQueue(other) - isQueue(one)).map(lock) : empty(search ? "No matching ephemeral znodes." : "No ephemeral znodes."),
  ];
  return [
    header("Locks", "Locks, elections and memberships: znodes that are deleted when their session ends."),
    paged(signal, { name: "locks", label: "Search paths", pauseMs: 1000 }, draw),
  ];
}

function lock({ path, waiting, total, entries }) {
  const state = ({ holds }) => (holds == null ? badge("present") : holds ? badge("holds", "good.dot") : badge("waits", "warn"));
  const title = [h("a.path", { href: link("znodes", path) }, path), h("span.more.note", waiting != null ? `${number(waiting)} waiting` : count(total, "znode"))];
  const element = card(title, table([
    ["State", state, "state"],
    ["Data", (entry) => inline(entry.data, entry.session ? "null" : "access denied"), "clip"],
    ["Znode", (entry) => h("a.path.quiet", { href: link("znodes", childOf(path, entry.name)), title: entry.name }, entry.name.replace(/^(.{8}).{12,}(.{18})$/, "$1…$2")), "clip"],
    ["Session", (entry) => entry.session && h("a.path", { href: link("sessions", entry.session) }, entry.session), "id"],
    ["Client", (entry) => entry.address, "id.note"],
    ["Since", (entry) => ago(entry.since), "number.state.note"],
  ], entries, (entry) => ({ "data-key": entry.name })), total > entries.length && empty(`and ${number(total - entries.length)} more`));
  element.dataset.key = path;
  element.classList.add("lock");
  return element;
}
