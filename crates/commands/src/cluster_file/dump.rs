//! `dump`: prints the file that describes a cluster.
//!
//! Invariant: it has no password, no hash of one, and no data that an ACL hides from anonymous clients.
use super::plan::masked;
use super::state::{self, REQUESTS_MAX};
use super::tree::{self, Tree, ancestors};
use crate::failure::Failure;
use crate::output::{Output, listed, note, warn};
use crate::target::Context;
use crate::{acl, quota, units};
use base64::Engine as _;
use client::kafka::Kafka;
use client::registry::{Registry, RegistryError, escape};
use client::zookeeper::ZooKeeper;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use security::authorizer::{AclBinding, PatternType, ResourceType, WILDCARD};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// ZooKeeper's permission bit to read a znode.
const READ: i32 = 1;

/// The arguments of `dump`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Dump {
    /// Prints only these sections
    #[arg(long, value_name = "SECTION", value_delimiter = ',')]
    only: Vec<Section>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Section {
    Topics,
    Schemas,
    Users,
    Acls,
    Quotas,
    Znodes,
    Sql,
}

impl Dump {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let (mut file, mut omitted) = (Map::new(), Vec::new());
        for &section in <Section as clap::ValueEnum>::value_variants() {
            let (name, is_named) = (format!("{section:?}").to_lowercase(), self.only.contains(&section));
            if !is_named && !self.only.is_empty() {
                continue;
            }
            match state::require_address(context, matches!(section, Section::Znodes | Section::Sql)) {
                Err(_) if section == Section::Schemas && context.target.schema_registry.is_some() => {}
                Err(failure) if is_named => return Err(failure),
                Err(_) => {
                    omitted.push(name);
                    continue;
                }
                Ok(()) => {}
            }
            let content = match section {
                Section::Topics => topics(&context.kafka()?).await?,
                Section::Schemas if !is_named && !context.registry()?.exists().await? => continue,
                Section::Schemas => subjects(&context.registry()?).await?,
                Section::Users => state::users(&context.kafka()?).await?.into_keys().map(user).collect(),
                Section::Acls => {
                    match context.kafka()?.on_controller(async |broker| broker.acls().await).await {
                        Err(error) if error.is_security_disabled() && !is_named => continue,
                        bindings => acls(bindings?),
                    }
                }
                Section::Quotas => quotas(&context.kafka()?).await?,
                Section::Znodes => znodes(context.zookeeper().await?).await?,
                Section::Sql => statements(context.zookeeper().await?).await?,
            };
            file.insert(name, content);
        }
        if !omitted.is_empty() {
            note(&format!("omitting {}; specify both --kafka and --zk to get all sections", listed(omitted)));
        }
        if out.is_json {
            return out.json(&file.into());
        }
        // A folded line would show every change of its beginning in all of its parts.
        let options =
            serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX / 2, compact_list_indent: false };
        let text = serde_saphyr::to_string_with_options(&file, options);
        out.data(text.map_err(|error| Failure::Failed(format!("cannot write YAML: {error}")))?.as_bytes())
    }
}

/// A number where that reads back as the same text.
fn scalar(text: String) -> Value {
    text.parse::<i64>().ok().filter(|it| it.to_string() == text).map_or_else(|| text.into(), Value::from)
}

fn with_unit(key: &str, value: String) -> Value {
    scalar(value.parse().ok().and_then(|number| units::format_setting(key, number)).unwrap_or(value))
}

async fn topics(kafka: &Kafka) -> Result<Value, Failure> {
    let topics = state::topics(kafka, |_| true).await?.into_iter().map(|(name, topic)| {
        // A partition has more replicas while it is being moved.
        let mut entry = json!({"partitions": topic.partitions, "replicas": topic.replicas.0});
        // The throttles of a reassignment name this cluster's brokers.
        for (key, value) in topic.settings.into_iter().filter(|it| !it.0.ends_with(".throttled.replicas")) {
            entry["settings"][&key] = with_unit(&key, value);
        }
        (name, entry)
    });
    Ok(topics.collect())
}

async fn subjects(registry: &Registry) -> Result<Value, RegistryError> {
    let subjects = stream::iter(state::subjects(registry).await?).map(async |name| {
        let mut entry = json!({});
        if let Some(level) = state::level(registry, &name).await? {
            entry["compatibility"] = level.into();
        }
        let numbers: BTreeSet<i32> =
            registry.request("GET", &format!("/subjects/{}/versions", escape(&name)), None).await?;
        let mut versions = Vec::new();
        for number in numbers {
            let definition = registry.version(&name, Some(number)).await?.definition;
            let mut version =
                json!({"type": definition.format.name().to_lowercase(), "schema": &*definition.text});
            if !definition.references.is_empty() {
                version["references"] = json!(definition.references);
            }
            versions.push(version);
        }
        entry["versions"] = versions.into();
        Ok::<_, RegistryError>((name, entry))
    });
    Ok(subjects.buffered(REQUESTS_MAX).try_collect::<Map<_, _>>().await?.into())
}

/// The variable of a user has two hexadecimal digits for each byte other than a lowercase letter or a digit, so that no two share one.
fn user(name: String) -> (String, Value) {
    let escaped = name.bytes().map(|byte| match byte {
        b'a'..=b'z' | b'0'..=b'9' => char::from(byte.to_ascii_uppercase()).to_string(),
        _ => format!("_{byte:02X}"),
    });
    let variable = format!("PASSWORD_{}", String::from_iter(escaped));
    (name, json!({"password-env": variable}))
}

/// One entry has all operations of a principal on a resource.
fn acls(bindings: Vec<AclBinding>) -> Value {
    let mut entries = BTreeMap::<_, Vec<String>>::new();
    for AclBinding { pattern, entry } in bindings {
        let key = (entry.principal.to_string(), entry.permission_type, pattern, entry.host);
        entries.entry(key).or_default().push(entry.operation.name().to_owned());
    }
    let entries = entries.into_iter().map(|((principal, permission, pattern, host), operations)| {
        let mut entry = json!({permission.name().to_lowercase(): principal});
        match pattern.resource_type {
            ResourceType::Topic => entry["topic"] = pattern.name.into(),
            ResourceType::Group => entry["group"] = pattern.name.into(),
            ResourceType::Cluster => entry["cluster"] = true.into(),
            ResourceType::TransactionalId => entry["transactional-id"] = pattern.name.into(),
            ResourceType::DelegationToken => entry["delegation-token"] = pattern.name.into(),
            ResourceType::User => entry["user-principal"] = pattern.name.into(),
        }
        if pattern.pattern_type == PatternType::Prefixed {
            entry["pattern"] = "prefixed".into();
        }
        if host != WILDCARD {
            entry["host"] = host.into();
        }
        entry["operation"] = operations.into();
        entry
    });
    entries.collect()
}

async fn quotas(kafka: &Kafka) -> Result<Value, Failure> {
    let quotas = kafka.on_controller(async |broker| broker.quotas().await).await?.into_iter().map(
        |(entity, values)| {
            let names = entity
                .into_iter()
                .rev()
                .map(|(kind, name)| (kind, json!(name.as_deref().unwrap_or(quota::DEFAULT))));
            Value::from_iter(
                names.chain(values.into_iter().map(|(key, value)| (key, scalar(value.to_string())))),
            )
        },
    );
    Ok(quotas.collect())
}

async fn znodes(session: &mut ZooKeeper) -> Result<Value, Failure> {
    let (mut tree, mut entries, mut hidden) = (Tree::default(), Map::new(), Vec::new());
    tree.walk(session, vec!["/".to_owned()]).await?;
    let texts = |acl: &[jute::Acl]| Vec::from_iter(acl.iter().map(|it| acl::format(&masked(it))));
    for (path, znode) in tree.znodes.iter().filter(|(path, _)| *path != "/" && !tree.is_shared(path)) {
        let mut entry = json!({});
        let is_public =
            znode.acl.iter().any(|it| it.perms & READ != 0 && it.id.scheme.as_deref() == Some("world"));
        match std::str::from_utf8(&znode.data) {
            Ok("") => {}
            _ if !is_public => hidden.push(path),
            Ok(text) => entry["data"] = text.into(),
            Err(_) => {
                entry["data-base64"] = base64::engine::general_purpose::STANDARD.encode(&znode.data).into()
            }
        }
        // The ACL of a parent that is not in the file can differ in another cluster.
        let parent = ancestors(path).next().filter(|it| *it != "/");
        let inherited = parent.map_or(Some(vec![acl::OPEN.to_owned()]), |it| {
            tree.znodes.get(it).filter(|_| !tree.is_shared(it)).map(|it| texts(&it.acl))
        });
        if inherited != Some(texts(&znode.acl)) {
            entry["acl"] = texts(&znode.acl).into();
        }
        entries.insert(path.clone(), entry);
    }
    if !hidden.is_empty() {
        note(&format!("omitting the data that ACLs protect, in {}", listed(hidden)));
    }
    Ok(entries.into())
}

async fn statements(session: &mut ZooKeeper) -> Result<Value, Failure> {
    let mut statements = Vec::new();
    for (name, object) in tree::sql_objects(session).await? {
        match object.statement {
            Some(statement) => statements.push(statement),
            None => warn(format!(
                "omitting {name}, whose statement is not stored; declare it again with CREATE OR REPLACE"
            )),
        }
    }
    statements.sort_by_key(|it| it.order);
    Ok(statements.into_iter().map(|it| format!("CREATE {}", it.rest)).collect())
}
