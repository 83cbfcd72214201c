//! SHOW JOBS: each job's desired state, the status that its workers report, and its group's progress.
use super::job::{Job, Wanted};
use super::resources;
use super::status::{Counts, OffsetMetadata, State, Status};
use crate::catalog::Catalog;
use crate::table::Keeps;
use crate::{topic, tree};
use anyhow::Result;
use client::kafka::Kafka;
use client::zookeeper::child_of;
use rows::Kind::{self, Bigint, Text};
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(crate) const COLUMNS: [(&str, Kind); 8] = [
    ("job", Text),
    ("state", Text),
    ("workers", Text),
    ("lag", Bigint),
    ("bad", Bigint),
    ("late", Bigint),
    ("waits_for", Text),
    ("warnings", Text),
];
/// What a job is waiting for if there is no worker.
pub(crate) const NO_WORKER: &str =
    "a worker: install zoolog-sql on an unsecured node, or run zoolog sql --worker NAME";

pub(crate) async fn rows(catalog: &mut Catalog) -> Result<Vec<Value>> {
    catalog.tree.demand()?;
    let (reports, mut rows) = (catalog.tree.children(tree::STATUS).await?, Vec::new());
    let has_workers = !catalog.tree.children(tree::WORKERS).await?.is_empty();
    for name in catalog.tree.children(tree::JOBS).await? {
        let Some(znode) = catalog.tree.get(&child_of(tree::JOBS, &name)).await? else { continue };
        let job = Job::read(&znode.text).unwrap_or_default();
        let mut statuses: Vec<(&str, Status)> = Vec::new();
        for (report, worker) in
            reports.iter().filter_map(|it| Some((it, it.strip_prefix(&name)?.strip_prefix('@')?)))
        {
            let znode = catalog.tree.get(&child_of(tree::STATUS, report)).await?;
            statuses.extend(
                znode.and_then(|znode| serde_json::from_str(&znode.text).ok()).map(|status| (worker, status)),
            );
        }
        let workers: Vec<&str> =
            statuses.iter().filter(|(_, it)| it.state != State::Standby).map(|(worker, _)| *worker).collect();
        let (state, waits_for) =
            match (job.state, statuses.iter().map(|(_, status)| status).max_by_key(|it| it.state)) {
                (Wanted::Paused, None) => (json!("paused"), "RESUME"),
                (Wanted::Paused, Some(_)) => (json!("pausing"), "its workers to stop"),
                (_, Some(status)) if status.state != State::Standby => {
                    (json!(status.state), &*status.waits_for)
                }
                _ => (json!(State::Waiting), if has_workers { "assignment to a worker" } else { NO_WORKER }),
            };
        // A job whose topic is gone or forbidden is still listed.
        let (lag, counts) = progress(&catalog.kafka, &name, &job).await.ok().flatten().unzip();
        let mut warnings: BTreeSet<&str> =
            statuses.iter().flat_map(|(_, it)| &it.warnings).map(String::as_str).collect();
        warnings
            .extend(statuses.iter().any(|(_, it)| it.is_lagging).then_some("it is more than max_lag behind"));
        rows.push(json!([
            name,
            state,
            workers.join(","),
            lag,
            counts.map(|it| it.bad),
            counts.map(|it| it.late),
            waits_for,
            Vec::from_iter(warnings).join("; ")
        ]));
    }
    Ok(rows)
}

/// The offsets that a job has yet to read, and its counts.
async fn progress(kafka: &Kafka, name: &str, job: &Job) -> Result<Option<(i64, Counts)>> {
    let committed = kafka
        .committed(&resources::group(name))
        .await
        .or_else(|error| if error.is_missing() { Ok(Default::default()) } else { Err(error) })?;
    // A table that is joined with a stream has no offsets.
    let has_stream = job.tables.values().any(|it| it.keeps == Keeps::Stream);
    let inputs: BTreeSet<_> = job
        .tables
        .values()
        .filter(|it| {
            it.keeps == Keeps::Stream || !has_stream || committed.contains_key(&(it.topic.clone(), 0))
        })
        .map(|it| &it.topic)
        .collect();
    let (mut lag, mut sum) = (0, Counts::default());
    for &input in &inputs {
        for (partition, span) in topic::extent(kafka, input).await? {
            let committed = committed.get(&(input.clone(), partition));
            let counts = committed.map(|it| OffsetMetadata::read(&it.metadata).counts).unwrap_or_default();
            lag += (span.end - committed.map_or(span.start, |it| it.offset)).max(0);
            sum = Counts {
                bad: sum.bad.saturating_add(counts.bad),
                late: sum.late.saturating_add(counts.late),
            };
        }
    }
    Ok((!inputs.is_empty()).then_some((lag, sum)))
}
