// Kafka ACLs, SCRAM users and client quotas.
import { call } from "./api.js";
import { formDialog, confirm, field } from "./dialogs.js";
import { h, link } from "./dom.js";
import { bytes, count, number } from "./format.js";
import { action, badge, creation, empty, header, paged, table, tabs } from "./widgets.js";

const TABS = [["acls", "ACLs", acls], ["users", "Users", users], ["quotas", "Quotas", quotas]];
const QUOTA_UNITS = {
  producer_byte_rate: "bytes/s", consumer_byte_rate: "bytes/s", request_percentage: "% of a thread",
  controller_mutation_rate: "partitions/s", connection_creation_rate: "connections/s",
};
const DEFAULT_ENTITY = "<default>";

const choice = (label, name, values, attributes) => field(label, name, { options: values.map((value) => [value, value]), ...attributes });

export function securityPage(signal, { tab, principal }) {
  const [name, , make] = TABS.find(([name]) => name === tab) ?? TABS[0];
  const [note, create, list] = make(signal, principal);
  return [header("Security", note, create), tabs(name, TABS.map(([tab, label]) => [tab, label, link("security", null, { tab })])), list];
}

async function change(list, name, body, message) {
  await call(name, body);
  list.refresh();
  return message;
}

/** All ACLs, or those of one principal. */
function acls(signal, principal) {
  let operations;
  const create = h("span", { hidden: true }, creation("New ACL", () => createAcls(list, operations)));
  const list = paged(signal, { name: "acls", body: { principal }, label: "Search ACLs", noun: "ACL" }, (page, search, order) => {
    operations = page.operations;
    create.hidden = !operations;
    if (!operations) return empty("No authorizer is configured, so every Kafka client has full access. Set authorizer.class.name to use ACLs.");
    return page.rows.length ? table([
      ["Principal", (row) => h("span.name", row.principal), "wrap", "principal"],
      ["Permission", (row) => badge(row.permission, row.permission === "Allow" ? "good" : "bad"), "", "permission"],
      ["Operation", (row) => row.operation, "", "operation"],
      ["Type", (row) => row.resource_type, "", "resource_type"],
      ["Resource", (row) => h("code", row.resource), "wrap", "resource"],
      ["Pattern", (row) => row.pattern_type, "", "pattern_type"],
      ["Host", (row) => row.host, "", "host"],
      ["", (row) => action("Delete", () => deleteAcl(list, row), "risky"), "tight"],
    ], page.rows, (row) => ({ "data-key": JSON.stringify(row) }), order) : empty(search || principal ? "No matching ACLs." : "No ACLs.");
  });
  const scope = principal ? [`Kafka ACLs of ${principal} (`, h("a", { href: link("security") }, "show all"), ")."] : "Kafka ACLs.";
  return [[scope, " Deny takes precedence over Allow, and super users are exempt."], create, list];
}

function createAcls(list, operations) {
  const boxes = h("fieldset");
  const resource = field("Resource name", "resource", { required: true, placeholder: "a name, a prefix or *" });
  const selectType = (type) => {
    boxes.replaceChildren(h("legend", "Operations"), ...["All", ...operations[type]].map((name) => field(name, name, { type: "checkbox" })));
    const input = resource.querySelector("input");
    Object.assign(input, { value: type === "Cluster" ? "kafka-cluster" : input.readOnly ? "" : input.value, readOnly: type === "Cluster" });
  };
  selectType(Object.keys(operations)[0]);
  formDialog("New ACL", "Create", [
    h("div.pairs",
      field("Principal", "principal", { required: true, placeholder: "User:NAME" }), field("Host", "host", { required: true, value: "*" }),
      choice("Resource type", "resource_type", Object.keys(operations), { onchange: (event) => selectType(event.target.value) }), resource,
      choice("Pattern", "pattern_type", ["Literal", "Prefixed"]), choice("Permission", "permission", ["Allow", "Deny"])),
    boxes,
    h("small", "With allow.everyone.if.no.acl.found, the first ACL of a resource denies access to all other users."),
  ], ({ principal, host, resource_type, resource, pattern_type, permission, ...checked }) => {
    const common = { principal: principal.trim(), host: host.trim(), resource: resource.trim(), resource_type, pattern_type, permission };
    const acls = Object.keys(checked).map((operation) => ({ ...common, operation }));
    if (!acls.length) throw new Error("Select at least one operation.");
    return change(list, "acl/create", { acls }, `Created ${count(acls.length, "ACL")}.`);
  });
}

function deleteAcl(list, acl) {
  const resource = `${acl.resource_type} ${acl.pattern_type === "Prefixed" ? "prefix " : ""}${acl.resource}`;
  confirm("Delete ACL", `${acl.principal} will no longer be ${acl.permission === "Allow" ? "allowed" : "denied"} ${acl.operation} on ${resource} by this ACL.`,
    () => change(list, "acl/delete", { acls: [acl] }, "Deleted the ACL."),
    h("small", "With allow.everyone.if.no.acl.found, deleting the last ACL of a resource opens it to all users."));
}

function users(signal) {
  const remove = (user) => confirm(`Delete ${user.name}`,
    `Clients and nodes will no longer be able to authenticate as ${user.name} with SCRAM. The user's console logins end. Open connections, ACLs and quotas remain.`,
    () => change(list, "user/delete", user, `Deleted ${user.name}.`));
  const list = paged(signal, { name: "users", label: "Search users", noun: "user" }, ({ rows }, search, order) => (rows.length ? table([
    ["Name", (row) => h("span.name", row.name), "wrap", "name"],
    ["Mechanisms", (row) => row.mechanisms.join(", "), "", "mechanisms"],
    ["", (row) => h("a", { href: link("security", null, { principal: `User:${row.name}` }) }, "ACLs"), "number"],
    ["", (row) => [action("Change password", () => setPassword(list, row), "plain"), action("Delete", () => remove(row), "risky")], "tight"],
  ], rows, (row) => ({ "data-key": row.name }), order) : empty(search ? "No matching users." : "No SCRAM users.")));
  return ["SCRAM users, for listeners that enable SCRAM. Users in JAAS configurations are not listed.", creation("New user", () => setPassword(list)), list];
}

function setPassword(list, user) {
  const secret = { type: "password", required: true, autocomplete: "new-password" };
  formDialog(user ? `Password of ${user.name}` : "New user", user ? "Save" : "Create", [
    user ? h("p", "New connections with the old password will fail.") : field("Name", "name", { required: true }),
    field("Password", "password", { ...secret, hint: !isSecureContext && "This connection does not use TLS, so the password is sent unencrypted." }),
    field("Repeat the password", "repeated", secret),
  ], ({ name, password, repeated }) => {
    if (password !== repeated) throw new Error("The passwords do not match.");
    return change(list, "user/set", { name: user?.name ?? name.trim(), password, replace: Boolean(user) }, "Saved the password.");
  });
}

function quotas(signal) {
  const remove = ({ name, entity, key }) => confirm("Delete quota", `The ${key} quota of ${name} will be removed. A default quota, if any, applies instead.`,
    () => change(list, "quota/set", { entity, values: { [key]: null } }, "Deleted the quota."));
  const limit = ({ key, value }) => (QUOTA_UNITS[key] === "bytes/s" ? `${bytes(value)}/s` : `${number(value)} ${QUOTA_UNITS[key] ?? ""}`);
  const list = paged(signal, { name: "quotas", label: "Search quotas", noun: "quota" }, ({ rows }, search, order) => (rows.length ? table([
    ["Applies to", (row) => h("span.name", row.name), "wrap", "name"],
    ["Quota", (row) => h("code", row.key), "", "key"],
    ["Limit", limit, "number", "-value"],
    ["", (row) => [action("Change", () => setQuota(list, row), "plain"), action("Delete", () => remove(row), "risky")], "tight"],
  ], rows, (row) => ({ "data-key": `${row.key} ${row.name}` }), order) : empty(search ? "No matching quotas." : "No quotas.")));
  return ["Client quotas. Each broker enforces them separately.", creation("Set a quota", () => setQuota(list)), list];
}

function setQuota(list, row) {
  const keys = row ? [row.key] : Object.keys(QUOTA_UNITS);
  formDialog(row ? `Quota of ${row.name}` : "Set a quota", "Save", [
    !row && [
      h("p.note", `Enter a user, a client ID, both, or an IP address. ${DEFAULT_ENTITY} applies to all that have no quota of their own.`),
      h("div.pairs", field("User", "user"), field("Client ID", "client-id"), field("IP address", "ip")),
    ],
    field("Quota", "key", { options: keys.map((key) => [key, `${key} (${QUOTA_UNITS[key]})`]) }),
    field("Limit", "value", { type: "number", min: 0, step: "any", required: true, value: row?.value }),
  ], ({ key, value, ...names }) => {
    const given = Object.entries(names).map(([type, name]) => [type, (type === "user" ? name.replace(/^\s*User:/, "") : name).trim()]).filter(([, name]) => name);
    if (!row && !given.length) throw new Error("Enter a user, a client ID or an IP address.");
    const entity = row?.entity ?? Object.fromEntries(given.map(([type, name]) => [type, name === DEFAULT_ENTITY ? null : name]));
    return change(list, "quota/set", { entity, values: { [key]: Number(value) } }, "Saved the quota.");
  });
}
