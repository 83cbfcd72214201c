// ZooKeeper sessions, with their ephemeral znodes and watches.
import { call, me } from "./api.js";
import { h, link } from "./dom.js";
import { ago, number } from "./format.js";
import { badge, card, crumb, empty, facts, header, live, notice, opening, paged, table } from "./widgets.js";

export const sessionsPage = (signal, { name }) => (name ? one(signal, name) : all(signal));

function client({ address, of_node, node }) {
  const origin = node != null && h("a", { href: link("nodes", node) }, `node ${node}`);
  if (address) return address;
  if (of_node) return [badge("internal"), " ", origin];
  return h("span.faint", origin && node !== me.node ? ["opened on ", origin] : "unknown on this node");
}

const timeout = (row) => `${number(row.timeout / 1000)} s`;

function all(signal) {
  const draw = ({ rows, sees_clients }, _, order) => [
    !sees_clients && notice("Addresses and watches are shown only on localhost, to super users, or if cons and wchc are whitelisted."),
    rows.length ? table([
      ["Session", (row) => h("a.path", { href: link("sessions", row.id), tabindex: -1 }, row.id), "", "id"],
      ["Client", client, "", "address"],
      ["Connected", (row) => ago(row.since), "number.note", "-since"],
      ["Timeout", timeout, "number", "-timeout"],
      ["Requests", (row) => number(row.requests), "number", "-requests"],
      ["Ephemerals", (row) => number(row.ephemerals), "number", "-ephemerals"],
      ["Watches", (row) => number(row.watches), "number", "-watches"],
    ], rows, (row) => opening(row.id, () => (location.hash = link("sessions", row.id))), order) : empty("No sessions."),
  ];
  const filters = [["of_node", "Owner", [["", "All sessions"], [false, "Clients"], [true, "Internal"]]]];
  return [
    header("Sessions", `All sessions of the ensemble. Addresses and watches are available only for clients of node ${me.node}.`),
    paged(signal, { name: "sessions", label: "Search IDs and addresses", filters, noun: "session" }, draw),
  ];
}

function one(signal, id) {
  const paths = (title, list, total, unknown) => card(title, list?.length
    ? [h("ul.paths", list.map((path) => h("li", h("a.path", { href: link("znodes", path) }, path)))), total > list.length && empty(`and ${number(total - list.length)} more`)]
    : empty(list ? "None." : unknown));
  const draw = (session) => [
    facts([["Client", client(session)], ["Connected", ago(session.since)], ["Timeout", timeout(session)], ["Requests", number(session.requests)]]),
    h("div.halves",
      paths("Ephemeral znodes", session.owned, session.ephemerals, "Too many to show."),
      paths("Watches", session.watched, session.watches, "Available only on the node that the client is connected to.")),
  ];
  return [header(crumb("Sessions", link("sessions"), id)), live(signal, 1000, () => call("session", { id }), draw)];
}
