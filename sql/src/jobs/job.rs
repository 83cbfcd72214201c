//! A job: its znode, and the plan derived from it.
//!
//! Invariant: resolved names are frozen in the znode before the job runs, so that every worker and every restart decodes records
//! identically.
use super::options::JobOptions;
use crate::catalog::Catalog;
use crate::flow::{Blueprint, Copies, Flow, Properties, Tombstones};
use crate::planner::without;
use crate::query::Star;
use crate::registry::Registry;
use crate::statement::{self, Creation, Statement};
use crate::table::{Keeps, Table};
use crate::views::{self, Views};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use datafusion::logical_expr::LogicalPlan;
use rows::{KEY, Layout, OF_RECORD, OFFSET, PARTITION, Sink, SinkFormat, SinkOptions, TIMESTAMP, VALUE};
use schemas::{Part, SchemaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Whether a job should run.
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
    /// The resolved names of the statement.
    #[serde(default)]
    pub(crate) tables: BTreeMap<String, Table>,
    /// The definitions of the views in the statement.
    #[serde(default, skip_serializing_if = "Views::is_empty")]
    views: Views,
    /// How its output is decoded.
    #[serde(default)]
    output: Option<Output>,
}

/// The highest job version. A job keeps its version, and so the format of its output and state.
const VERSION: u32 = 3;

/// The output of a planned job. Older programs cannot parse the form of a newer version, so they neither run nor rewrite such a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
enum Output {
    Current { version: u32, relation: Table },
    Second { version: u32, table: Table },
    Legacy(Table),
}

impl Job {
    /// How its output topic is read, once it has been planned.
    pub(crate) fn output(&self) -> Option<&Table> {
        let (Output::Current { relation: table, .. } | Output::Second { table, .. } | Output::Legacy(table)) =
            self.output.as_ref()?;
        Some(table)
    }

    /// Its version, once it has been planned.
    fn version(&self) -> Option<u32> {
        Some(match self.output.as_ref()? {
            Output::Current { version, .. } | Output::Second { version, .. } => *version,
            Output::Legacy(_) => 1,
        })
    }

    /// Prepares to replace another job. With an unchanged SELECT it keeps that job's version, and the inferred types on which its
    /// output format or state depend.
    pub(crate) async fn succeed(
        &mut self,
        former: &Job,
        is_stateful: bool,
        catalog: &mut Catalog,
    ) -> Result<()> {
        let wording = |job: &Job| match statement::parse(&job.sql) {
            Ok(Statement::Create(Creation { query: Some(query), .. })) => Some(query.wording),
            _ => None,
        };
        if wording(self) != wording(former) {
            return Ok(());
        }
        let keeps_version = is_stateful || former.version() == Some(1);
        if keeps_version {
            self.output.clone_from(&former.output);
        }
        for (name, table) in &former.tables {
            let writes_numbers =
                matches!(table.layout.format, rows::Format::Framed { .. }) && !table.layout.converts_times;
            if keeps_version || (writes_numbers && catalog.table(name).await?.layout.converts_times) {
                self.tables
                    .insert(name.clone(), catalog.declared(name).await?.unwrap_or_else(|| table.clone()));
            }
        }
        Ok(())
    }

    pub(crate) fn new(sql: &str) -> Job {
        Job { sql: sql.trim().to_owned(), ..Job::default() }
    }

    /// Parses a znode: JSON, or only the statement.
    pub(crate) fn read(text: &str) -> Result<Job> {
        match text.trim_start().starts_with('{') {
            true => serde_json::from_str(text)
                .context("the znode does not define a job; write the CREATE statement into it"),
            false => Ok(Job::new(text)),
        }
    }
}

/// A job that can run.
pub(crate) struct Plan {
    pub(super) name: String,
    pub(super) options: JobOptions,
    /// The topics of its streams. The consumer group assigns the partitions of the first.
    pub(super) inputs: Vec<String>,
    pub(crate) output: Table,
    pub(super) sink: Sink,
    /// Whether it has state, so that one worker reads all partitions.
    pub(crate) is_stateful: bool,
    /// Whether each output record corresponds to one input record and has its key.
    pub(super) preserves_keys: bool,
    /// Identifies the query that its offsets and state belong to. A job with another identity can't resume from them.
    pub(crate) identity: String,
    blueprint: Blueprint,
    registry: Registry,
}

impl Plan {
    /// Plans a job, and fills in what its znode leaves unspecified.
    pub(crate) async fn new(name: &str, job: &mut Job, catalog: &mut Catalog) -> Result<Plan> {
        let Statement::Create(Creation { name: named, keeps, options, query: Some(query), .. }) =
            statement::parse(&job.sql)?
        else {
            bail!("a job is CREATE STREAM {name} AS SELECT ..., or the same with TABLE");
        };
        ensure!(named == name, "the statement creates {named}, but its znode is {name}; use the same name");
        let version = job.version().unwrap_or(VERSION);
        ensure!(version <= VERSION, "the job has version {version}; upgrade zoolog-sql");
        let is_legacy = version == 1;
        let options = JobOptions::new(options, keeps, version)?;
        let query = views::expand(query, &mut job.views, &job.tables, catalog).await?;
        let star = match query.star() {
            Star::Alone
                if options.format != SinkFormat::Json
                    || options.key.as_deref().is_some_and(|it| !OF_RECORD.contains(&it)) =>
            {
                Star::Among
            }
            Star::Absent if query.has_star_in_union() => Star::Among,
            star => star,
        };
        let inherits = !is_legacy && options.key.is_none();
        let copies = match options.format {
            SinkFormat::Framed(_) => Copies::Nothing,
            _ if inherits && star == Star::Alone => Copies::Records,
            _ => Copies::Fields,
        };
        let shape = |plan| written(plan, star, inherits);
        let blueprint = Blueprint::new(&query, shape, &mut job.tables, is_legacy, copies, catalog).await?;
        let flow = Flow::new(&blueprint, options.flow, &catalog.registry)?;
        let properties = &flow.properties;
        let sink_options = SinkOptions {
            key: options.key.clone(),
            prefers_origin_key: properties.selects_own_key && (properties.is_updating || !is_legacy),
            keeps_tombstones: flow.settings.tombstones == Tombstones::Keep,
            format: options.format,
            is_legacy,
        };
        let sink = Sink::new(blueprint.schema.as_arrow(), sink_options).map_err(|reason| anyhow!(reason))?;
        options.check(&flow)?;
        check_kind(keeps, &flow, &sink)?;
        let inherits_key = !sink.has_key() && !properties.has_group_keys;
        let layout = match &job.output {
            Some(Output::Legacy(table)) if options.format == SinkFormat::Json => table.layout.clone(),
            _ => output_layout(job, &flow.inputs[0].layout, &sink, star, inherits_key),
        };
        let output = Table { topic: options.topic.clone().unwrap_or(named), keeps, layout };
        ensure!(
            job.tables.values().all(|it| it.topic != output.topic),
            "the job would read what it writes to {}; choose another topic",
            output.topic
        );
        let table = output.clone();
        job.output = Some(match version {
            1 => Output::Legacy(table),
            2 => Output::Second { version: 2, table },
            version => Output::Current { version, relation: table },
        });
        let inputs: Vec<_> = flow.inputs.iter().map(|it| it.topic.clone()).collect();
        let is_stateful = !properties.state_types.is_empty();
        let state = format!(": {} ({})", query.wording, properties.state_types.join("; "));
        Ok(Plan {
            name: name.to_owned(),
            identity: inputs.join(", ") + if is_stateful { &state } else { "" },
            preserves_keys: inherits_key && !is_legacy && !properties.combines_records && !properties.unnests,
            registry: catalog.registry.clone(),
            options,
            inputs,
            output,
            sink,
            is_stateful,
            blueprint,
        })
    }

    /// Its operators, without state.
    pub(super) fn flow(&self) -> Result<Flow> {
        Flow::new(&self.blueprint, self.options.flow, &self.registry)
    }

    /// Registers the schema of its output, if that has one.
    pub(crate) async fn register_schema(&self) -> Result<Option<SchemaId>> {
        let Some(encoding) = self.sink.encoding() else { return Ok(None) };
        let subject = Part::Value.subject(&self.output.topic);
        let id = self.registry.register(&subject, encoding.schema.format(), &encoding.text).await;
        id.map(Some).with_context(|| format!("cannot register the output schema under {subject}"))
    }

    pub(crate) fn check_identity(&self, former: &str) -> Result<()> {
        ensure!(
            former == self.identity,
            "the offsets and state of {} belong to a different stream or aggregation; DROP and recreate it",
            self.name
        );
        Ok(())
    }
}

/// The columns that are written. `*` alone copies records as they are; among other columns it stands for the fields, the key, the time and
/// the headers. With `inherits`, the sink copies the attributes of the record by itself.
fn written(plan: LogicalPlan, star: Star, inherits: bool) -> Result<LogicalPlan> {
    without(plan, |name| match star {
        Star::Absent => false,
        Star::Alone if inherits => name != VALUE,
        Star::Alone => [PARTITION, OFFSET].contains(&name) || !OF_RECORD.contains(&name),
        Star::Among => [PARTITION, OFFSET, VALUE].contains(&name),
    })
}

fn output_layout(job: &Job, input: &Layout, sink: &Sink, star: Star, inherits_key: bool) -> Layout {
    let values =
        job.tables.values().next().filter(|_| star == Star::Alone).map_or(sink.layout(), |it| &it.layout);
    let keys = if inherits_key { input } else { sink.layout() };
    // Copied values may later differ from their inferred types.
    let inferred = values.inferred
        || (values.format == rows::Format::Json && job.tables.values().any(|it| it.layout.inferred));
    Layout { binary_keys: keys.binary_keys, key: keys.key.clone(), inferred, ..values.clone() }
}

fn check_kind(keeps: Keeps, flow: &Flow, sink: &Sink) -> Result<()> {
    let Properties { is_updating, has_group_keys, .. } = flow.properties;
    match keeps {
        Keeps::Table => ensure!(
            has_group_keys,
            "a job's table needs aggregates, a join of tables or row_number(); use CREATE STREAM, or last_value(x ORDER BY {TIMESTAMP}) with GROUP BY"
        ),
        Keeps::Stream => ensure!(
            !is_updating,
            "the rows of an aggregate or a join of tables are updated, but a stream is append-only; use CREATE TABLE, or windows with EMIT FINAL"
        ),
    }
    ensure!(
        !(is_updating && sink.has_key()),
        "a table is keyed by its GROUP BY columns or by the keys of its inputs; omit the key option, and rename {KEY} with AS"
    );
    Ok(())
}
