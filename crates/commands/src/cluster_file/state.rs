//! Reads what a cluster has, as far as a file or a dump needs it.
use super::plan::Options;
use super::tree::{self, SqlObject, Tree, ancestors};
use super::wanted::{Wanted, is_internal};
use crate::failure::Failure;
use crate::output::{listed, warn};
use crate::target::Context;
use client::kafka::{Isolation, Kafka, OffsetSpec, QuotaEntity, ScramUser};
use client::registry::{Registry, RegistryError, escape};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use security::authorizer::AclBinding;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The number of concurrent requests to a schema registry.
pub(super) const REQUESTS_MAX: usize = 8;

#[derive(Default)]
pub(super) struct State {
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) subjects: BTreeSet<String>,
    /// The compatibility levels that subjects have themselves.
    pub(super) levels: BTreeMap<String, String>,
    /// The subject and the position in the file of each version that is registered.
    pub(super) registered: BTreeSet<(String, usize)>,
    pub(super) users: BTreeMap<String, Vec<ScramUser>>,
    /// The users who cannot log in with the file's password.
    pub(super) outdated_passwords: BTreeSet<String>,
    pub(super) acls: BTreeSet<AclBinding>,
    pub(super) quotas: BTreeMap<QuotaEntity, BTreeMap<String, f64>>,
    pub(super) tree: Tree,
    pub(super) sql: BTreeMap<String, SqlObject>,
}

#[derive(Default)]
pub(super) struct Topic {
    pub(super) partitions: i32,
    /// The lowest and the highest number of replicas of its partitions.
    pub(super) replicas: (usize, usize),
    /// Its own settings, without the defaults.
    pub(super) settings: BTreeMap<String, String>,
    /// Known only if the file has sample records for it.
    pub(super) is_unwritten: bool,
}

/// All topics except the internal ones, with the settings of those that `has_settings` selects.
pub(super) async fn topics(
    kafka: &Kafka,
    has_settings: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, Topic>, Failure> {
    let mut topics = BTreeMap::new();
    for topic in
        kafka.cluster().await?.topics.into_iter().filter(|it| !it.is_internal && !is_internal(&it.name))
    {
        let counts = || topic.partitions.iter().map(|it| it.replicas.len());
        let replicas = (counts().min().unwrap_or(0), counts().max().unwrap_or(0));
        topics.insert(
            topic.name,
            Topic { partitions: topic.partitions.len() as i32, replicas, ..Topic::default() },
        );
    }
    let names = Vec::from_iter(topics.keys().map(String::as_str).filter(|name| has_settings(name)));
    for (name, settings) in kafka.topic_overrides(&names).await? {
        topics.entry(name).or_default().settings = settings;
    }
    Ok(topics)
}

pub(super) async fn users(kafka: &Kafka) -> Result<BTreeMap<String, Vec<ScramUser>>, Failure> {
    let mut users = BTreeMap::<String, Vec<ScramUser>>::new();
    for credential in kafka.on_controller(async |broker| broker.scram_users().await).await? {
        users.entry(credential.name.clone()).or_default().push(credential);
    }
    Ok(users)
}

/// The subjects of all contexts.
pub(super) async fn subjects(registry: &Registry) -> Result<BTreeSet<String>, RegistryError> {
    registry.request("GET", "/subjects?subjectPrefix=:*:", None).await
}

/// The compatibility level that a subject has itself.
pub(super) async fn level(registry: &Registry, subject: &str) -> Result<Option<String>, RegistryError> {
    match registry.request::<Value>("GET", &format!("/config/{}", escape(subject)), None).await {
        Err(error) if error.is_missing() => Ok(None),
        config => Ok(config?["compatibilityLevel"].as_str().map(str::to_owned)),
    }
}

/// Fails if a protocol's default address would be used beside another cluster's address.
pub(super) fn require_address(context: &Context, is_zookeeper: bool) -> Result<(), Failure> {
    let target = &context.target;
    let (address, flag) = if is_zookeeper { (&target.zk, "--zk") } else { (&target.kafka, "--kafka") };
    match address.is_none() && target.has_address() {
        true => Err(Failure::Usage(format!(
            "specify {flag} too, because the default address may belong to another cluster"
        ))),
        false => Ok(()),
    }
}

/// The state of the sections that the file has.
pub(super) async fn for_file(
    context: &mut Context,
    wanted: &Wanted,
    options: Options,
) -> Result<State, Failure> {
    let mut state = State::default();
    let Wanted { topics, subjects, users, acls, quotas, znodes, sql } = wanted;
    let finds_registry = subjects.is_some() && context.target.schema_registry.is_none();
    if topics.is_some()
        || users.is_some()
        || acls.is_some()
        || quotas.is_some()
        || sql.is_some()
        || finds_registry
    {
        require_address(context, false)?;
        read_kafka(&context.kafka()?, wanted, options, &mut state).await?;
    }
    if subjects.is_some() {
        read_registry(&context.registry()?, wanted, options, &mut state).await?;
    }
    if znodes.is_some() || sql.is_some() {
        require_address(context, true)?;
        state.sql =
            if sql.is_some() { tree::sql_objects(context.zookeeper().await?).await? } else { state.sql };
    }
    if let Some(znodes) = znodes {
        let session = context.zookeeper().await?;
        let paths = BTreeSet::from_iter(znodes.keys().flat_map(|path| ancestors(path).chain([&**path])));
        state
            .tree
            .read(session, paths.into_iter().map(str::to_owned).collect(), |path| znodes.contains_key(path))
            .await?;
        if options.prunes {
            let tops = znodes.keys().filter(|path| !ancestors(path).any(|it| znodes.contains_key(it)));
            let tops = tops.filter(|path| !state.tree.is_reserved(path)).cloned().collect();
            state.tree.walk(session, tops).await?;
        }
    }
    Ok(state)
}

async fn read_kafka(
    kafka: &Kafka,
    wanted: &Wanted,
    options: Options,
    state: &mut State,
) -> Result<(), Failure> {
    if let Some(wanted) = &wanted.topics {
        state.topics = topics(kafka, |name| wanted.contains_key(name)).await?;
        for (name, _) in wanted.iter().filter(|(_, (_, it))| options.writes_records && !it.records.is_empty())
        {
            let Some(topic) = state.topics.get_mut(name) else { continue };
            let partitions = Vec::from_iter(0..topic.partitions);
            let ends = kafka.offsets(name, &partitions, OffsetSpec::End, Isolation::Uncommitted).await?;
            topic.is_unwritten = ends.values().all(|end| *end == 0);
        }
    }
    if let Some(wanted) = &wanted.users {
        state.users = users(kafka).await?;
        let mut unchecked = Vec::new();
        for (name, (_, password)) in wanted {
            let Some(credentials) = state.users.get(name) else { continue };
            let is_valid = match password {
                Ok(password) => kafka.accepts_password(credentials, password).await?,
                Err(_) => None,
            };
            match is_valid {
                None => unchecked.push(name),
                Some(false) => drop(state.outdated_passwords.insert(name.clone())),
                Some(true) => {}
            }
        }
        if !unchecked.is_empty() {
            warn(format!(
                "the passwords of {} were not compared; that needs their variables, and a Kafka listener with SCRAM",
                listed(unchecked)
            ));
        }
    }
    if wanted.acls.is_some() {
        state.acls = kafka.on_controller(async |broker| broker.acls().await).await?.into_iter().collect();
    }
    if wanted.quotas.is_some() {
        state.quotas = kafka.on_controller(async |broker| broker.quotas().await).await?;
    }
    Ok(())
}

async fn read_registry(
    registry: &Registry,
    wanted: &Wanted,
    options: Options,
    state: &mut State,
) -> Result<(), Failure> {
    state.subjects = subjects(registry).await?;
    let existing = &state.subjects;
    let found = stream::iter(wanted.subjects.iter().flatten()).map(async |(name, (_, subject))| {
        let mut registered = Vec::new();
        for (index, (_, definition)) in
            subject.versions.iter().enumerate().filter(|_| existing.contains(name))
        {
            // Only the registry knows which texts it considers equal.
            match registry
                .request::<Value>("POST", &format!("/subjects/{}", escape(name)), Some(&json!(definition)))
                .await
            {
                Ok(_) => registered.push((name.clone(), index)),
                // Or it has a reference that is not registered yet.
                Err(RegistryError::Rejected { status: 404 | 422, .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let has_level = subject.compatibility.is_some() || options.prunes;
        let level = if has_level { level(registry, name).await? } else { None };
        Ok((registered, level.map(|it| (name.clone(), it))))
    });
    let found: Vec<_> = found.buffered(REQUESTS_MAX).try_collect().await?;
    for (registered, level) in found {
        state.registered.extend(registered);
        state.levels.extend(level);
    }
    Ok(())
}
