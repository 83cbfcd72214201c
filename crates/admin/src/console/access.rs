//! Lists and changes Kafka ACLs, SCRAM users and client quotas. The broker authorizes each request for the console's user.
use super::RequestContext;
use super::paging::Paging;
use super::problem::{CallResult, Problem, about};
use client::kafka::{BrokerClient, QuotaEntity, ScramUser};
use client::names;
use hyper::StatusCode;
use kafka_wire::ErrorCode;
use security::authorizer::{
    AccessControlEntry, AclBinding, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType, WILDCARD,
};
use security::sasl::ScramMechanism;
use security::sasl::scram::ITERATIONS_MIN;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// An ACL with the names that Kafka's tools use.
#[derive(Deserialize, Serialize)]
struct Acl {
    principal: String,
    host: String,
    permission: String,
    operation: String,
    resource_type: String,
    pattern_type: String,
    resource: String,
}

impl Acl {
    fn new(AclBinding { pattern, entry }: AclBinding) -> Acl {
        Acl {
            principal: entry.principal.to_string(),
            host: entry.host,
            permission: entry.permission_type.to_string(),
            operation: entry.operation.to_string(),
            resource_type: pattern.resource_type.to_string(),
            pattern_type: pattern.pattern_type.to_string(),
            resource: pattern.name,
        }
    }

    fn into_binding(self) -> Result<AclBinding, Problem> {
        Ok(AclBinding {
            pattern: ResourcePattern {
                resource_type: parse("resource type", &self.resource_type, ResourceType::from_name)?,
                pattern_type: parse("pattern type", &self.pattern_type, PatternType::from_name)?,
                name: self.resource,
            },
            entry: AccessControlEntry {
                principal: self.principal.parse().map_err(|_| invalid_principal())?,
                host: self.host,
                operation: parse("operation", &self.operation, AclOperation::from_name)?,
                permission_type: parse("permission", &self.permission, AclPermissionType::from_name)?,
            },
        })
    }
}

fn parse<T>(what: &str, name: &str, from_name: fn(&str) -> Option<T>) -> Result<T, Problem> {
    from_name(name).ok_or_else(|| Problem::bad(format!("Unknown {what} {name}.")))
}

fn invalid_principal() -> Problem {
    Problem::bad("The principal must be User:NAME, or User:* for all users.")
}

#[derive(Deserialize)]
pub(super) struct AclQuery {
    /// Selects the ACLs of exactly this principal.
    principal: Option<String>,
    #[serde(flatten)]
    paging: Paging,
}

pub(super) async fn acls(
    context: &RequestContext<'_>,
    AclQuery { principal, paging }: AclQuery,
) -> CallResult {
    let acls = match context.brokers()?.local().acls().await {
        Err(client::Error::Kafka { code: ErrorCode::SECURITY_DISABLED, .. }) => {
            return Ok(json!({ "total": 0, "rows": [], "operations": null }));
        }
        result => result.map_err(about("ACLs"))?,
    };
    let matches = |it: &Acl| {
        principal.as_ref().is_none_or(|wanted| *wanted == it.principal)
            && [&it.principal, &it.host, &it.permission, &it.operation, &it.resource_type, &it.resource]
                .iter()
                .any(|text| paging.finds(text))
    };
    let mut page = paging.page(acls.into_iter().map(Acl::new).filter(matches).collect(), |acl| json!(acl));
    let operations =
        |kind: &ResourceType| (kind.name(), kind.operations().iter().map(|it| it.name()).collect::<Value>());
    page["operations"] = ResourceType::VALUES.iter().map(operations).collect();
    Ok(page)
}

#[derive(Deserialize)]
pub(super) struct Acls {
    acls: Vec<Acl>,
}

/// Creates none of the ACLs if one of them is invalid.
pub(super) async fn create_acls(context: &RequestContext<'_>, Acls { acls }: Acls) -> CallResult {
    let brokers = context.brokers()?;
    let acls = acls.into_iter().map(Acl::into_binding).collect::<Result<Vec<_>, _>>()?;
    for acl @ AclBinding { pattern, entry } in &acls {
        if entry.principal.principal_type() != "User" || entry.principal.name().is_empty() {
            return Err(invalid_principal());
        }
        names::check("user name", entry.principal.name()).map_err(Problem::of_name)?;
        names::check("resource", &pattern.name).map_err(Problem::of_name)?;
        let is_wildcard = pattern.name == WILDCARD && pattern.pattern_type == PatternType::Literal;
        if pattern.name.ends_with('*') && !is_wildcard {
            return Err(Problem::bad(
                "* is a wildcard only as a whole Literal name. For a prefix, omit it and select Prefixed.",
            ));
        }
        acl.check().map_err(|error| Problem::bad(format!("Invalid ACL: {error}.")))?;
    }
    brokers.local().create_acls(&acls).await.map_err(about("ACLs"))?;
    Ok(json!({}))
}

pub(super) async fn delete_acls(context: &RequestContext<'_>, Acls { acls }: Acls) -> CallResult {
    let brokers = context.brokers()?;
    let acls = acls.into_iter().map(Acl::into_binding).collect::<Result<Vec<_>, _>>()?;
    match brokers.local().delete_acls(&acls).await.map_err(about("ACLs"))? {
        0 => Err(Problem::new(StatusCode::NOT_FOUND, "The ACL does not exist.")),
        deleted => Ok(json!({ "deleted": deleted })),
    }
}

pub(super) async fn users(context: &RequestContext<'_>, paging: Paging) -> CallResult {
    let mut users = context.brokers()?.local().scram_users().await.map_err(about("Users"))?;
    users.retain(|user| paging.finds(&user.name));
    Ok(paging.page(users.chunk_by(|one, other| one.name == other.name).collect(), |credentials| {
        let mechanisms: Value = credentials.iter().map(|it| it.mechanism.name()).collect();
        json!({ "name": credentials[0].name, "mechanisms": mechanisms })
    }))
}

#[derive(Deserialize)]
pub(super) struct User {
    name: String,
    #[serde(default)]
    password: String,
    /// Whether the user is expected to exist.
    #[serde(default)]
    replace: bool,
}

/// All credentials of a user. They change together, because one that is left over would keep the old password valid.
async fn credentials(
    broker: &BrokerClient<'_>,
    name: &str,
    must_exist: bool,
) -> Result<Vec<ScramUser>, Problem> {
    let mut credentials = broker.scram_users().await.map_err(about("Users"))?;
    credentials.retain(|it| it.name == name);
    match (credentials.is_empty(), must_exist) {
        (true, true) => Err(Problem::new(StatusCode::NOT_FOUND, format!("There is no user {name}."))),
        (false, false) => Err(Problem::new(StatusCode::CONFLICT, format!("The user {name} already exists."))),
        _ => Ok(credentials),
    }
}

pub(super) async fn set_user(
    context: &RequestContext<'_>,
    User { name, password, replace }: User,
) -> CallResult {
    let broker = context.brokers()?.local();
    let mut credentials = credentials(&broker, &name, replace).await?;
    if !replace {
        names::check_user(&name).map_err(Problem::of_name)?;
        credentials.extend(ScramMechanism::ALL.map(|mechanism| ScramUser {
            name: name.clone(),
            mechanism,
            iterations: ITERATIONS_MIN,
        }));
    }
    for credential in &credentials {
        broker.set_scram_user(credential, &password).await.map_err(about(&name))?;
    }
    Ok(json!({}))
}

pub(super) async fn delete_user(context: &RequestContext<'_>, User { name, .. }: User) -> CallResult {
    let broker = context.brokers()?.local();
    for credential in credentials(&broker, &name, true).await? {
        broker.delete_scram_user(&name, credential.mechanism).await.map_err(about(&name))?;
    }
    Ok(json!({}))
}

pub(super) async fn quotas(context: &RequestContext<'_>, paging: Paging) -> CallResult {
    let mut rows = Vec::new();
    for (entity, values) in context.brokers()?.local().quotas().await.map_err(about("Quotas"))? {
        let parts = entity.iter().rev().map(|(kind, name)| match name {
            Some(name) => format!("{kind} {name}"),
            None => format!("default {kind}"),
        });
        let name = Vec::from_iter(parts).join(", ");
        for (key, value) in values.into_iter().filter(|(key, _)| paging.finds(&name) || paging.finds(key)) {
            rows.push(json!({ "name": name, "entity": entity, "key": key, "value": value }));
        }
    }
    Ok(paging.page(rows, Value::clone))
}

#[derive(Deserialize)]
pub(super) struct QuotaChange {
    entity: QuotaEntity,
    /// Null removes a quota.
    values: BTreeMap<String, Option<f64>>,
}

pub(super) async fn set_quotas(
    context: &RequestContext<'_>,
    QuotaChange { entity, values }: QuotaChange,
) -> CallResult {
    let brokers = context.brokers()?;
    if values.values().any(Option::is_some) {
        names::check_quota_entity(&entity).map_err(Problem::of_name)?;
        if entity.values().any(|name| name.as_deref() == Some("*")) {
            return Err(Problem::bad("* is not a wildcard in quotas. Enter <default> instead."));
        }
    }
    brokers.local().change_quotas(&entity, &Vec::from_iter(values)).await.map_err(about("Quotas"))?;
    Ok(json!({}))
}
