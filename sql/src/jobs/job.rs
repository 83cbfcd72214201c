//! A job: its znode, and the plan that comes of it.
//!
//! Invariant: what names stand for is frozen in the znode before the job runs, so that every worker and every restart reads records alike.
use crate::catalog::Catalog;
use crate::flow::{Blueprint, DELAY_MS, Flow, OnError};
use crate::planner::without;
use crate::query::{Star, span_ms};
use crate::registry::Registry;
use crate::statement::{self, Creation, Statement};
use crate::table::{Keeps, Options, Table};
use crate::tree;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use datafusion::logical_expr::LogicalPlan;
use rows::{OF_RECORD, OFFSET, PARTITION, Sink, TIMESTAMP, VALUE};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Whether a job is to run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Wanted {
    #[default]
    Running,
    Paused,
}

/// The data of a job's znode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Job {
    /// The whole CREATE statement.
    pub(crate) sql: String,
    #[serde(default)]
    pub(crate) state: Wanted,
    /// What the names in it stand for.
    #[serde(default)]
    pub(crate) tables: BTreeMap<String, Table>,
    /// How what it writes is read.
    #[serde(default)]
    pub(crate) output: Option<Table>,
}

impl Job {
    pub(crate) fn new(sql: &str) -> Job {
        Job { sql: sql.trim().to_owned(), ..Job::default() }
    }

    /// Reads a znode: JSON, or the statement alone.
    pub(crate) fn read(text: &str) -> Result<Job> {
        match text.trim_start().starts_with('{') {
            true => serde_json::from_str(text)
                .context("the znode does not define a job; write the CREATE statement into it"),
            false => Ok(Job::new(text)),
        }
    }
}

/// What stands behind a job's WITH.
pub(super) struct Settings {
    topic: Option<String>,
    key: Option<String>,
    pub(super) partitions: Option<i32>,
    pub(super) replicas: Option<i16>,
    pub(super) on_error: OnError,
    delay_ms: Option<i64>,
}

impl Settings {
    fn of(mut options: Options) -> Result<Settings> {
        let choices = [
            ("stop", OnError::Stop),
            ("skip", OnError::Skip),
            ("topic", OnError::Topic),
            ("null", OnError::Null),
        ];
        let settings = Settings {
            topic: options.text("topic").map(|name| tree::name(&name)).transpose()?,
            key: options.text("key"),
            partitions: options.number("partitions")?,
            replicas: options.number("replicas")?,
            on_error: options.choice("on_error", &choices)?.unwrap_or(OnError::Stop),
            delay_ms: options.text("delay").map(|text| span_ms(&text)).transpose()?,
        };
        options.refuse_rest("topic, key, partitions, replicas, on_error and delay").map(|()| settings)
    }
}

/// A job that can run.
pub(crate) struct Plan {
    pub(super) name: String,
    pub(super) settings: Settings,
    /// The topic that it reads.
    pub(super) input: String,
    pub(super) output: Table,
    pub(super) sink: Sink,
    /// Whether it has groups, so that one worker reads all partitions.
    pub(super) has_groups: bool,
    /// What its offsets and its state are of. A job with another one can't go on from them.
    pub(super) identity: String,
    blueprint: Blueprint,
    registry: Registry,
}

impl Plan {
    /// Plans a job, and fills in what its znode leaves open.
    pub(crate) async fn new(name: &str, job: &mut Job, catalog: &mut Catalog) -> Result<Plan> {
        let Statement::Create(Creation { name: named, keeps, options, query: Some(query), .. }) =
            statement::parse(&job.sql)?
        else {
            bail!("a job is CREATE STREAM {name} AS SELECT ..., or the same with TABLE");
        };
        ensure!(named == name, "the statement creates {named}, but its znode is {name}; use the same name");
        let (settings, star) = (Settings::of(options)?, query.star());
        let blueprint = Blueprint::new(&query, |plan| written(plan, star), &mut job.tables, catalog).await?;
        let flow = Flow::new(&blueprint, settings.on_error, DELAY_MS, &catalog.registry)?;
        let sink = Sink::new(blueprint.plan.schema().as_arrow(), settings.key.as_deref())
            .map_err(|reason| anyhow!(reason))?;
        check_kind(keeps, &flow, &sink, &settings)?;
        let layout = if star == Star::Alone { &flow.source().layout } else { sink.layout() };
        let output = Table { topic: settings.topic.clone().unwrap_or(named), keeps, layout: layout.clone() };
        ensure!(
            job.tables.values().all(|it| it.topic != output.topic),
            "the job would read what it writes to {}; choose another topic",
            output.topic
        );
        job.output = Some(output.clone());
        let input = flow.source().topic.clone();
        let identity =
            flow.grouping().map_or(input.clone(), |it| format!("{input}: {} ({})", query.wording, it.types));
        let (has_groups, registry) = (flow.grouping().is_some(), catalog.registry.clone());
        Ok(Plan {
            name: name.to_owned(),
            settings,
            input,
            output,
            sink,
            has_groups,
            identity,
            blueprint,
            registry,
        })
    }

    /// Its steps, with nothing in memory.
    pub(super) fn flow(&self) -> Result<Flow> {
        Flow::new(
            &self.blueprint,
            self.settings.on_error,
            self.settings.delay_ms.unwrap_or(DELAY_MS),
            &self.registry,
        )
    }

    /// Fails if it can't go on where the job of this znode has come to. One that can't be planned is in nobody's way here.
    pub(crate) async fn check_succession(&self, former: &str, catalog: &mut Catalog) -> Result<()> {
        let Ok(mut former) = Job::read(former) else { return Ok(()) };
        Plan::new(&self.name, &mut former, catalog)
            .await
            .map_or(Ok(()), |former| self.check_identity(&former.identity))
    }

    pub(super) fn check_identity(&self, former: &str) -> Result<()> {
        ensure!(
            former == self.identity,
            "the offsets and state of {} belong to a different stream or aggregation; DROP and recreate it",
            self.name
        );
        Ok(())
    }
}

/// The columns that are written. `*` alone copies records as they are; among other columns it stands for the fields, the key, the time and
/// the headers.
fn written(plan: LogicalPlan, star: Star) -> Result<LogicalPlan> {
    without(plan, |name| match star {
        Star::Absent => false,
        Star::Alone => [PARTITION, OFFSET].contains(&name) || !OF_RECORD.contains(&name),
        Star::Among => [PARTITION, OFFSET, VALUE].contains(&name),
    })
}

fn check_kind(keeps: Keeps, flow: &Flow, sink: &Sink, settings: &Settings) -> Result<()> {
    ensure!(
        settings.delay_ms.is_none() || flow.has_windows(),
        "delay is for windows: FROM TUMBLE(...) with GROUP BY window_start"
    );
    match flow.grouping() {
        None => ensure!(
            keeps == Keeps::Stream,
            "a job's table needs aggregates; use CREATE STREAM, or last_value(x ORDER BY {TIMESTAMP}) with GROUP BY"
        ),
        Some(grouping) if grouping.is_final() => {}
        Some(grouping) => {
            ensure!(
                keeps == Keeps::Table,
                "aggregate rows are updated, but a stream is append-only; use CREATE TABLE, or windows with EMIT FINAL"
            );
            let is_free = settings.key.is_none() && (!sink.has_key() || grouping.is_by_key);
            ensure!(
                is_free,
                "a table is keyed by its GROUP BY columns; omit the key option, and rename _key with AS"
            );
        }
    }
    Ok(())
}
