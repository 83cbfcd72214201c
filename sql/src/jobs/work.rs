//! A member's processing of its assignment: it restores the state, then runs rounds of one transaction each.
//!
//! Invariants: the state is read only after the offsets are stable, and up to the log end, so both belong to the same commit. A
//! job that has lost its offsets doesn't start over automatically.
use super::job::Plan;
use super::lag::Lag;
use super::membership::Share;
use super::resources;
use super::status::{Counts, OffsetMetadata, State, StatusCell};
use super::transaction::{Load, Offsets, Producer, stable_offsets};
use crate::compaction::TombstoneRetention;
use crate::flow::feed::{Feed, Partition};
use crate::flow::{Flow, Output, Rejected, SKIP_ADVICE, Tombstones, now_ms};
use crate::table::Keeps;
use crate::topic;
use anyhow::{Context as _, Result, anyhow, bail};
use client::kafka::{Committed, Isolation, Kafka, OffsetSpec, partition_of};
use kafka_wire::ErrorCode;
use log::{Batch, RecordHeader};
use rows::{Latest, Outbox};
use schemas::SchemaId;
use std::collections::BTreeMap;
use std::convert::Infallible;

/// How much output makes a transaction full.
const OUTPUT_BYTES_MAX: usize = 16 << 20;
/// The key of the state record that identifies the owning job.
const IDENTITY_KEY: &[u8] = b"job";

/// A topic with its pending records.
struct Destination(String, Outbox);

impl Destination {
    async fn open(kafka: &Kafka, name: String) -> Result<Destination> {
        let count = topic::partitions(kafka, &name).await?.len().try_into()?;
        let limit = resources::record_limit(kafka, &name).await.unwrap_or(usize::MAX);
        Ok(Destination(name, Outbox::new(count, partition_of, limit)))
    }

    async fn open_optional(kafka: &Kafka, name: Option<String>) -> Result<Option<Destination>> {
        let Some(name) = name else { return Ok(None) };
        Destination::open(kafka, name).await.map(Some)
    }

    /// Copies rejected records with the reason in the header `error`. A rejected result has only its key and that header.
    fn put_rejected(
        &mut self,
        rejected: Rejected,
        input: &str,
        partition: i32,
        batches: &[Batch],
    ) -> Result<()> {
        if !rejected.records.is_empty() {
            let reasons = rejected
                .records
                .iter()
                .map(|(offset, it)| (*offset, topic::fault(input, partition, *offset, it)))
                .collect();
            self.1
                .put_rejected(partition, now_ms(), batches, &reasons)
                .map_err(|halt| topic::damaged(&self.0, halt))?;
        }
        rejected.results.iter().try_for_each(|(key, reason)| {
            let header = RecordHeader { key: b"error", value: Some(reason.as_bytes()) };
            self.1
                .put(0, now_ms(), key.as_deref(), None, &[header])
                .map_err(|reason| anyhow!("topic {}: {reason}", self.0))
        })
    }

    fn put(&mut self, now: i64, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        self.1.put(0, now, Some(key), value, &[]).map_err(|reason| anyhow!("topic {}: {reason}", self.0))
    }
}

struct Work<'a> {
    kafka: &'a Kafka,
    plan: &'a Plan,
    share: &'a Share,
    status_cell: &'a StatusCell,
    producer: Producer,
    flow: Flow,
    feed: Feed,
    lag: Lag,
    schema_id: Option<SchemaId>,
    counts: BTreeMap<Partition, Counts>,
    committed: BTreeMap<Partition, i64>,
    output: Destination,
    state: Destination,
    errors: Option<Destination>,
    late: Option<Destination>,
}

/// Works until something fails.
pub(super) async fn run(
    kafka: &Kafka,
    plan: &Plan,
    share: &Share,
    status_cell: &StatusCell,
) -> Result<Infallible> {
    let starting = Producer::new(kafka, &share.identity.group, &share.identity.worker);
    let producer = status_cell.during("its transaction coordinator", starting).await?;
    if share.partitions.is_empty() {
        status_cell.set_state(State::Standby, "another worker to fail");
        return std::future::pending().await;
    }
    status_cell.lag_after(now_ms() + plan.options.max_lag_ms);
    let mut work = Work::begin(kafka, plan, share, status_cell, producer).await?;
    loop {
        work.round().await?;
    }
}

impl<'a> Work<'a> {
    async fn begin(
        kafka: &'a Kafka,
        plan: &'a Plan,
        share: &'a Share,
        status_cell: &'a StatusCell,
        producer: Producer,
    ) -> Result<Work<'a>> {
        let (group, input) = (&share.identity.group, &plan.inputs[0]);
        status_cell.during("its topics", resources::ensure(kafka, plan)).await?;
        let (mut offsets, mut starts) = (BTreeMap::new(), Vec::new());
        for (index, name) in plan.inputs.iter().enumerate() {
            // A job with several inputs has state, so the member that is assigned the first reads all of them.
            let partitions =
                if index == 0 { share.partitions.clone() } else { topic::partitions(kafka, name).await? };
            let call = stable_offsets(kafka, group, name, &partitions);
            let stable =
                status_cell.during("the previous worker's last transaction to complete", call).await?;
            if index > 0 && stable.is_empty() != offsets.is_empty() {
                bail!(
                    "the offsets of the group {group} are missing for one of its topics; DROP and recreate the job"
                );
            }
            let mut positions =
                kafka.offsets(name, &partitions, OffsetSpec::Start, Isolation::Committed).await?;
            positions.extend(stable.iter().map(|(partition, it)| (*partition, it.offset)));
            starts.push((name, positions, if index == 0 { share.count } else { partitions.len() }));
            offsets.extend(stable.into_iter().map(|(partition, it)| ((index, partition), it)));
        }
        let (mut flow, mut state) =
            (plan.flow()?, Destination::open(kafka, resources::state_topic(&plan.name)).await?);
        let has_run = status_cell
            .during(format!("its state to be read from {}", state.0), restore(kafka, plan, &mut flow))
            .await?;
        if !has_run {
            state.put(now_ms(), IDENTITY_KEY, Some(plan.identity.as_bytes()))?;
        } else if offsets.is_empty()
            && stable_offsets(kafka, group, input, &topic::partitions(kafka, input).await?).await?.is_empty()
        {
            bail!(
                "the offsets of the group {group} are missing; PAUSE the job and set them, or DROP and recreate it"
            );
        }
        if !has_run && plan.is_stateful && !offsets.is_empty() {
            bail!("the state in {} is missing; DROP and recreate the job", state.0);
        }
        let committed = offsets.iter().map(|(partition, it)| (*partition, it.offset)).collect();
        let forwards_tombstones = plan.preserves_keys && flow.settings.tombstones == Tombstones::Keep;
        let mut lag = Lag::new(flow.inputs.iter().map(|it| {
            let needs_tombstones = it.keeps == Keeps::Table || forwards_tombstones;
            (it.topic.clone(), needs_tombstones.then(|| TombstoneRetention::new(it.keeps)))
        }));
        let mut counts = BTreeMap::new();
        for (partition, offset) in &offsets {
            let metadata = OffsetMetadata::read(&offset.metadata);
            flow.restore_event_times(*partition, &metadata.times);
            lag.restore(*partition, metadata.tombstones);
            counts.insert(*partition, metadata.counts);
        }
        let mut feed = Feed::new(kafka);
        starts.iter().for_each(|(name, positions, count)| feed.add(name, positions, *count));
        Ok(Work {
            schema_id: status_cell.during("the schema registry", plan.register_schema()).await?,
            lag,
            output: Destination::open(kafka, plan.output.topic.clone()).await?,
            errors: Destination::open_optional(kafka, resources::errors_topic(plan)).await?,
            late: Destination::open_optional(kafka, resources::late_topic(plan)).await?,
            counts,
            kafka,
            plan,
            share,
            status_cell,
            producer,
            flow,
            committed,
            state,
            feed,
        })
    }

    async fn round(&mut self) -> Result<()> {
        let arrived = self.flow.gather(&mut self.feed).await.map_err(with_advice)?;
        let (status_cell, input) = (self.status_cell, self.plan.inputs.join(", "));
        status_cell
            .during(format!("the leaders of {input}"), self.feed.look(self.flow.has_watermark()))
            .await?;
        status_cell
            .during("its tables to be loaded", self.flow.refresh_tables(self.kafka, !arrived.is_empty()))
            .await?;
        self.lag.refresh(self.kafka).await;
        for (input, fetched) in &arrived {
            self.lag.check(self.kafka, *input, fetched).await?;
            let mut output = self.flow.take(*input, fetched, &mut self.feed).await?;
            let halt = output.halt.take();
            self.put(output, (*input, fetched.partition), &fetched.batches)?;
            if halt.is_some() || self.output.1.bytes() >= OUTPUT_BYTES_MAX {
                self.commit().await?;
            }
            if let Some(reason) = halt {
                bail!("{reason}; {SKIP_ADVICE}");
            }
        }
        self.lag.advance(&self.feed);
        self.commit().await?;
        status_cell.lag_after(self.lag.read_at() + self.plan.options.max_lag_ms);
        if self.feed.is_at_end() {
            status_cell.set_state(
                State::Running,
                self.flow.awaited(&self.feed).unwrap_or_else(|| format!("new records in {input}")),
            );
        } else if !arrived.is_empty() {
            status_cell.set_state(State::Running, "nothing: it is catching up");
        } else if let Some(awaited) = self.flow.awaited(&self.feed) {
            status_cell.set_state(State::Running, awaited);
        }
        Ok(())
    }

    /// Queues the output of a flow, and counts its bad and late rows for a partition.
    fn put(&mut self, mut output: Output, (input, partition): Partition, batches: &[Batch]) -> Result<()> {
        let now = now_ms();
        for rows in std::mem::take(&mut output.rows) {
            for (row, reason) in
                self.plan.sink.write(&rows, partition, now, self.schema_id, &mut self.output.1)?
            {
                output.fail(&rows.origins, rows.ids.value(row), reason, self.flow.settings.on_error)?;
            }
        }
        output.deleted.iter().try_for_each(|key| self.output.put(now, key, None))?;
        let counts = self.counts.entry((input, partition)).or_default();
        *counts = Counts { bad: counts.bad + output.bad.count(), late: counts.late + output.late.count() };
        for (destination, rejected) in [(&mut self.errors, output.bad), (&mut self.late, output.late)] {
            if let Some(destination) = destination {
                destination.put_rejected(rejected, &self.plan.inputs[input], partition, batches)?;
            }
        }
        Ok(())
    }

    fn put_changes(&mut self) -> Result<()> {
        let (now, mut failure) = (now_ms(), None);
        let output = self.flow.flush(&self.feed, &mut |key, value| {
            failure = failure.take().or(self.state.put(now, key, value).err())
        })?;
        failure.map_or_else(|| self.put(output, (0, self.share.partitions[0]), &[]), Err)
    }

    /// Commits the results so far, if there are any.
    async fn commit(&mut self) -> Result<()> {
        self.put_changes()?;
        let mut load = Load::new();
        for Destination(name, outbox) in
            [&mut self.output, &mut self.state].into_iter().chain(&mut self.errors).chain(&mut self.late)
        {
            for (partition, batches) in outbox.take() {
                load.entry((name.clone(), partition)).or_default().extend(batches);
            }
        }
        if load.is_empty() && *self.feed.positions() == self.committed && !self.lag.is_commit_due() {
            return Ok(());
        }
        let mut offsets = Offsets::new();
        for (partition, offset) in self.feed.positions() {
            let metadata = serde_json::to_string(&OffsetMetadata {
                counts: self.counts.get(partition).copied().unwrap_or_default(),
                times: self.flow.event_times(*partition),
                tombstones: self.lag.commit(*partition),
            })?;
            let of_topic = offsets.entry(self.plan.inputs[partition.0].clone()).or_default();
            of_topic.insert(partition.1, Committed { offset: *offset, metadata });
        }
        let committing = self.producer.commit(load, &self.share.identity, &offsets);
        self.status_cell
            .during(format!("its transaction to {} to be committed", self.output.0), committing)
            .await?;
        self.committed = self.feed.positions().clone();
        Ok(())
    }
}

/// Restores a flow's state. Returns false if the job has never committed any.
async fn restore(kafka: &Kafka, plan: &Plan, flow: &mut Flow) -> Result<bool> {
    let name = resources::state_topic(&plan.name);
    let mut spans = topic::extent(kafka, &name).await?;
    // The marker of the last commit may not have arrived yet. Reading past that transaction's start waits for it.
    for (partition, end) in kafka.offsets(&name, &[0], OffsetSpec::End, Isolation::Uncommitted).await? {
        spans.entry(partition).and_modify(|span| span.end = end);
    }
    let (mut latest, mut identity) = (Latest::new(spans.len()), None);
    topic::read_latest(kafka, &name, &spans, &mut latest).await?;
    let restored = latest.each(|key, value| {
        if key == IDENTITY_KEY {
            identity = Some(String::from_utf8_lossy(value).into_owned());
        }
        Ok(())
    });
    restored.map_err(|halt| topic::damaged(&name, halt))?;
    identity.as_ref().map_or(Ok(()), |former| plan.check_identity(former))?;
    let restored =
        latest.each(|key, value| if key == IDENTITY_KEY { Ok(()) } else { Ok(flow.restore(key, value)?) });
    restored
        .map_err(|halt| topic::damaged(&name, halt))
        .context("the state cannot be restored; DROP and recreate the job")?;
    Ok(identity.is_some())
}

/// Adds advice to a read error.
fn with_advice(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref() {
        Some(client::Error::Kafka { code: ErrorCode::OFFSET_OUT_OF_RANGE, subject, .. }) => {
            anyhow!(
                "{subject} was deleted before the job read it; to skip those records, PAUSE the job and reset the offsets of its group"
            )
        }
        _ => error,
    }
}
