//! Validates and executes the steps of a plan, with the requests of the other commands.
//!
//! Consecutive steps of one kind share a request where the protocol allows it.
use super::Mistake;
use super::plan::{Change, Step};
use crate::failure::Failure;
use crate::output::{counted, listed, warn};
use crate::replication::{self, ReassignOptions};
use crate::target::Context;
use crate::terminal::Confirmation;
use crate::{profile, setting_effects, topic, user};
use client::kafka::{Kafka, Record, Resource, Writer};
use client::registry::{Registry, RegistryError, escape};
use client::zookeeper::{Kind, NewZnode};
use log::{Codec, Compression};
use schemas::{Definition, Schema, SchemaId};
use serde_json::{Value, json};
use std::mem::discriminant;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The most topics, quota entities or ACLs in one request. Apache Kafka's controller writes at most 10,000 records for a request.
const TOPICS_MAX: usize = 500;
const PARTITIONS_MAX: usize = 4_000;
const ACLS_MAX: usize = 5_000;

/// Groups of steps that share a request.
fn batches(steps: &[Step]) -> Vec<&[Step]> {
    let (mut batches, mut rest) = (Vec::new(), steps);
    while let Some(first) = rest.first() {
        let (mut partitions, count_max) = match first.change {
            Change::CreateTopic(_) | Change::SetTopic(_) | Change::SetQuotas(..) => (0, TOPICS_MAX),
            Change::CreateAcl(_) | Change::DeleteAcl(_) | Change::DeleteZnode => (0, ACLS_MAX),
            _ => (0, 1),
        };
        let fits = |step: &&Step| {
            if let Change::CreateTopic(new) = &step.change {
                partitions += new.partitions.unwrap_or(1) as usize + new.settings.len();
            }
            discriminant(&step.change) == discriminant(&first.change) && partitions <= PARTITIONS_MAX
        };
        let batch;
        (batch, rest) = rest.split_at(rest.iter().take(count_max).take_while(fits).count().max(1));
        batches.push(batch);
    }
    batches
}

/// Creates or changes the topics of a batch, or only validates that. Returns the errors of single topics.
async fn send_topics(kafka: &Kafka, batch: &[Step], validates_only: bool) -> Result<Vec<Mistake>, Failure> {
    let (mut new, mut changed) = (Vec::new(), Vec::new());
    for step in batch {
        match &step.change {
            Change::CreateTopic(topic) => new.push(topic),
            Change::SetTopic(changes) => changed.push((&*step.name, &changes[..])),
            _ => {}
        }
    }
    let mut errors = match new.is_empty() {
        true => kafka.change_topic_settings(&changed, validates_only).await?,
        false => kafka.create_topics(&new, validates_only).await?,
    };
    let failed = batch
        .iter()
        .filter_map(|step| Some(Mistake(step.line, Failure::from(errors.remove(&step.name)?).reason())));
    Ok(failed.collect())
}

/// What the servers would reject, as far as they can tell in advance.
pub(super) async fn validate(context: &mut Context, steps: &[Step]) -> Result<Vec<Mistake>, Failure> {
    let (mut mistakes, mut registry) = (Vec::new(), None);
    for batch in batches(steps) {
        let Step { line, name, change } = &batch[0];
        let mut reject = |reason: String| mistakes.push(Mistake(*line, reason));
        match change {
            Change::CreateTopic(_) | Change::SetTopic(_) => {
                mistakes.extend(send_topics(&context.kafka()?, batch, true).await?)
            }
            Change::Replicate(factor) => {
                if let Err(failure) = replication::plan(&context.kafka()?, name, *factor).await {
                    reject(failure.reason());
                }
            }
            Change::Register { definition, follows_latest: true } => {
                let path = format!("/compatibility/subjects/{}/versions?verbose=true", escape(name));
                let verdict: Value = registry_of(context, &mut registry)?
                    .request("POST", &path, Some(&json!(definition)))
                    .await?;
                if verdict["is_compatible"] == false {
                    let messages =
                        verdict["messages"].as_array().into_iter().flatten().filter_map(Value::as_str);
                    reject(format!("the schema is incompatible with {name}: {}", listed(messages.take(1))));
                }
            }
            Change::WriteRecords(records, definitions) => {
                let parse =
                    |it: &Definition| Some((SchemaId::Id(0), Schema::parse(it.format, &it.text, &[]).ok()?));
                mistakes.extend(
                    encoded(records, &definitions.each_ref().map(|it| it.as_ref().and_then(parse))).err(),
                );
            }
            Change::RunSql { .. } | Change::DropSql if sql_program().is_none() => {
                reject("SQL needs the program zoolog-sql in the directory of zoolog".to_owned());
            }
            _ => {}
        }
    }
    Ok(mistakes)
}

fn registry_of<'a>(context: &mut Context, known: &'a mut Option<Registry>) -> Result<&'a Registry, Failure> {
    let registry = known.take().map_or_else(|| context.registry(), Ok)?;
    Ok(known.insert(registry))
}

/// The data that the steps would delete.
pub(super) async fn losses(context: &mut Context, steps: &[Step]) -> Result<Vec<String>, Failure> {
    let mut losses = Vec::new();
    let mut add = |noun: &str, what: &str, is_selected: fn(&Change) -> bool| {
        let names = Vec::from_iter(steps.iter().filter(|it| is_selected(&it.change)).map(|it| &it.name));
        losses.extend(
            (!names.is_empty()).then(|| format!("{}{what} ({})", counted(names.len(), noun), listed(names))),
        );
    };
    add("topic", " with all records", |it| matches!(it, Change::DeleteTopic));
    add("subject", "", |it| matches!(it, Change::DeleteSubject));
    add("znode", "", |it| matches!(it, Change::DeleteZnode));
    add("SQL name", " with any offsets and state", |it| matches!(it, Change::DropSql));
    add("user", "", |it| matches!(it, Change::DeleteUser(_)));
    for Step { name, change, .. } in steps {
        match change {
            Change::SetTopic(changes) => {
                let loss = topic::retention_loss(&context.kafka()?, name, changes).await;
                losses.extend(loss.map(|loss| format!("{loss} in {name}")));
            }
            Change::Replicate(factor) => {
                let cluster = context.kafka()?.cluster_with(&[name]).await?;
                let is_lowered = cluster.topic(name)?.partitions.iter().any(|it| it.replicas.len() > *factor);
                losses
                    .extend(is_lowered.then(|| format!("all but {} of {name}", counted(*factor, "replica"))));
            }
            _ => {}
        }
    }
    Ok(losses)
}

/// Stops at the first failure.
pub(super) async fn execute(context: &mut Context, steps: &[Step]) -> Result<(), Mistake> {
    let mut registry = None;
    for batch in batches(steps) {
        let outcome = execute_batch(context, &mut registry, batch).await;
        let line = if batch.len() == 1 { batch[0].line } else { 0 };
        outcome.unwrap_or_else(|failure| Some(Mistake(line, failure.reason()))).map_or(Ok(()), Err)?;
    }
    // A subject can be deleted only after those that refer to it.
    let mut subjects = Vec::from_iter(
        steps.iter().filter(|it| matches!(it.change, Change::DeleteSubject)).map(|it| &it.name),
    );
    while !subjects.is_empty() {
        let registry = registry_of(context, &mut registry).map_err(|failure| Mistake(0, failure.reason()))?;
        let (mut remaining, mut last_error) = (Vec::new(), None::<RegistryError>);
        for name in &subjects {
            if let Err(error) =
                registry.request::<Value>("DELETE", &format!("/subjects/{}", escape(name)), None).await
            {
                remaining.push(*name);
                last_error = Some(error);
            }
        }
        match last_error.filter(|_| remaining.len() == subjects.len()) {
            Some(error) => return Err(Mistake(0, error.to_string())),
            None => subjects = remaining,
        }
    }
    Ok(())
}

async fn execute_batch(
    context: &mut Context,
    registry: &mut Option<Registry>,
    batch: &[Step],
) -> Result<Option<Mistake>, Failure> {
    let Step { name, change, .. } = &batch[0];
    let acls = Vec::from_iter(batch.iter().filter_map(|step| match &step.change {
        Change::CreateAcl(acl) | Change::DeleteAcl(acl) => Some(acl.clone()),
        _ => None,
    }));
    match change {
        Change::CreateTopic(_) | Change::SetTopic(_) => {
            let kafka = context.kafka()?;
            warn_of_ineffective_settings(&kafka, batch).await?;
            return Ok(send_topics(&kafka, batch, false).await?.into_iter().next());
        }
        Change::Grow(count) => context.kafka()?.grow_topic(name, *count).await?,
        Change::Replicate(factor) => {
            let kafka = context.kafka()?;
            let targets = replication::plan(&kafka, name, *factor).await?;
            if !targets.is_empty() {
                replication::confirm(&kafka, name, &targets, Confirmation { yes: true }).await?;
                replication::apply(&kafka, name, &targets, ReassignOptions::default()).await?;
            }
        }
        Change::WriteRecords(records, definitions) => {
            let mut schemas = [None, None];
            for (index, part) in ["key", "value"].into_iter().enumerate() {
                let Some(definition) = &definitions[index] else { continue };
                let (registry, subject) = (registry_of(context, registry)?, format!("{name}-{part}"));
                let path = format!("/subjects/{}", escape(&subject));
                let found: client::registry::Version =
                    registry.request("POST", &path, Some(&json!(definition))).await?;
                schemas[index] =
                    Some((SchemaId::Id(found.id), registry.parse(&subject, &found.definition).await?));
            }
            let mut writer = Writer::open(&context.kafka()?, name, Compression::new(Codec::None)).await?;
            match encoded(records, &schemas) {
                Ok(records) => writer.write(&records).await?,
                Err(mistake) => return Ok(Some(mistake)),
            }
        }
        Change::DeleteTopic => context.kafka()?.delete_topic(name).await?,
        Change::SetLevel(level) => {
            let body = level.map(|it| json!({"compatibility": it.name()}));
            let (method, path) =
                (if body.is_some() { "PUT" } else { "DELETE" }, format!("/config/{}", escape(name)));
            registry_of(context, registry)?.request::<Value>(method, &path, body.as_ref()).await?;
        }
        Change::Register { definition, .. } => {
            let path = format!("/subjects/{}/versions", escape(name));
            registry_of(context, registry)?.request::<Value>("POST", &path, Some(&json!(definition))).await?;
        }
        Change::DeleteSubject => {}
        Change::SetPassword { credentials, password, .. } => {
            user::store(&context.kafka()?, credentials, password.expose()).await?
        }
        Change::DeleteUser(credentials) => user::delete(&context.kafka()?, credentials).await?,
        Change::CreateAcl(_) => {
            context.kafka()?.on_controller(async |broker| broker.create_acls(&acls).await).await?
        }
        Change::DeleteAcl(_) => {
            _ = context.kafka()?.on_controller(async |broker| broker.delete_acls(&acls).await).await?
        }
        Change::SetQuotas(..) => {
            let entities = Vec::from_iter(batch.iter().filter_map(|step| match &step.change {
                Change::SetQuotas(entity, changes) => Some((entity, &changes[..])),
                _ => None,
            }));
            context.kafka()?.on_controller(async |broker| broker.change_many_quotas(&entities).await).await?;
        }
        Change::CreateZnode(data, acl) => {
            let data = Some(data.clone().unwrap_or_default());
            let new = NewZnode { data, acl: acl.clone(), kind: Kind::Persistent, is_sequential: false };
            context.zookeeper().await?.create(name, new).await?;
        }
        Change::SetData(data, version) => {
            _ = context.zookeeper().await?.set(name, data.clone(), Some(*version)).await?
        }
        Change::SetAcl(acl) => _ = context.zookeeper().await?.set_acl(name, acl.clone()).await?,
        Change::DeleteZnode => {
            let paths = Vec::from_iter(batch.iter().map(|step| step.name.clone()));
            let results = context.zookeeper().await?.delete(&paths, None).await?;
            results
                .into_iter()
                .filter(|it| !it.as_ref().is_err_and(client::Error::is_missing))
                .collect::<Result<(), _>>()?;
        }
        Change::RunSql { statement, is_new } => {
            run_sql(
                context,
                &format!("CREATE {}{}", if *is_new { "" } else { "OR REPLACE " }, statement.rest),
            )
            .await?;
        }
        Change::DropSql => run_sql(context, &format!("DROP STREAM \"{name}\"")).await?,
    }
    Ok(None)
}

async fn warn_of_ineffective_settings(kafka: &Kafka, batch: &[Step]) -> Result<(), Failure> {
    for Step { name, change, .. } in batch {
        let changes = match change {
            Change::CreateTopic(new) => {
                &new.settings.iter().cloned().map(|(key, value)| (key, Some(value))).collect()
            }
            Change::SetTopic(changes) => changes,
            _ => continue,
        };
        for problem in setting_effects::problems(kafka, Resource::Topic(name), changes).await?.0 {
            warn(format!("topic {name}: {problem}"));
        }
    }
    Ok(())
}

/// Encodes the JSON of keys and values with their schemas.
fn encoded(
    records: &[(u64, Record)],
    schemas: &[Option<(SchemaId, Schema)>; 2],
) -> Result<Vec<Record>, Mistake> {
    let encode = |(line, record): &(u64, Record)| {
        let mut record = record.clone();
        for (data, schema) in [&mut record.key, &mut record.value].into_iter().zip(schemas) {
            let (Some(bytes), Some((id, schema))) = (data, schema) else { continue };
            let text = String::from_utf8_lossy(bytes);
            // A YAML string is either JSON text or the value of a string schema.
            let encoded = schema
                .encode(&text, None)
                .or_else(|error| schema.encode(&json!(text).to_string(), None).or(Err(error)));
            let encoded = encoded
                .map_err(|error| Mistake(*line, format!("the record does not match its schema: {error}")))?;
            *bytes = id.frame(&encoded.payload).into();
        }
        Ok(record)
    };
    records.iter().map(encode).collect()
}

fn sql_program() -> Option<PathBuf> {
    Some(std::env::current_exe().ok()?.with_file_name("zoolog-sql")).filter(|path| path.is_file())
}

/// Runs `zoolog sql` with this command's connection flags.
async fn run_sql(context: &mut Context, statement: &str) -> Result<(), Failure> {
    let mut command = Command::new(sql_program().unwrap_or_default());
    for flag in profile::to_properties(context.target.clone()).entries() {
        command.arg(if flag.key == "tls" {
            "--tls".to_owned()
        } else {
            format!("--{}={}", flag.key, flag.value)
        });
    }
    if context.target.user.is_some() {
        command.envs(context.credentials()?.map(|(_, password)| ("ZOOLOG_PASSWORD", password)));
    }
    // The session would expire if it waited for a slow statement.
    context.close().await;
    let output = command.arg(statement).stdin(Stdio::null()).output();
    let output = output.map_err(|error| Failure::Failed(format!("cannot start zoolog-sql: {error}")))?;
    let reason = || String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("zoolog: ").to_owned();
    if output.status.success() { Ok(()) } else { Err(Failure::Failed(reason())) }
}
