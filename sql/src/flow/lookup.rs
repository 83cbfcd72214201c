//! The join of a stream with a table. The whole table is in memory, so the two need not be co-partitioned.
//!
//! Invariants: the table is read to its end before each round, and from its start if tombstones may have expired meanwhile. An invalid
//! table record affects only the stream rows that match it, unless its join key is unknown.
use super::steps::{self, Evaluated, Expression, Step};
use super::{SKIP_ADVICE, now_ms};
use crate::compaction::TombstoneRetention;
use crate::registry::Registry;
use crate::topic::{self, Spans};
use anyhow::{Result, bail};
use client::kafka::{Fetched, Kafka};
use datafusion::arrow::array::{Array as _, UInt32Array};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::DataType;
use kafka_wire::Uuid;
use rows::state::Index;
use rows::{Decoded, Decoder, Rows, Scope};

pub(super) struct Lookup {
    pub(super) topic: String,
    pub(super) decoder: Decoder,
    /// The steps of the table's rows. They end with the join keys followed by the columns.
    pub(super) steps: Vec<Step>,
    /// The join keys of the stream's rows.
    pub(super) keys: Vec<Expression>,
    /// For a LEFT JOIN, the rest of its ON clause.
    pub(super) outer: Option<Expression>,
    /// Whether invalid values in the table are NULL.
    pub(super) uses_nulls: bool,
    /// Whether an invalid record that might match any row stops the flow.
    pub(super) is_strict: bool,
    pub(super) index: Index,
    pub(super) retention: TombstoneRetention,
    /// The wall-clock time at which the last refresh began.
    pub(super) read_at: i64,
    /// The topic's ID, and the offsets that were read last.
    pub(super) progress: Option<(Uuid, Spans)>,
}

impl Lookup {
    pub(super) fn types(&self) -> &[DataType] {
        self.index.types()
    }

    /// Whether the join condition reads one of these columns of the stream.
    pub(super) fn reads(&self, columns: &[usize]) -> bool {
        self.keys.iter().chain(&self.outer).any(|it| it.reads(columns))
    }

    /// Applies the table's new records. It starts again if the topic was re-created, or if unread records may have been deleted.
    pub(super) async fn refresh(&mut self, kafka: &Kafka, registry: &Registry) -> Result<()> {
        let id = kafka.cluster_with(&[&self.topic]).await?.topic(&self.topic)?.id;
        let (now, retention) = (now_ms(), self.retention.get(kafka, &self.topic).await);
        let mut unread = topic::extent(kafka, &self.topic).await?;
        // The other half of the retention is left for the read itself.
        let is_stale = retention.is_some_and(|ms| now - self.read_at >= ms / 2);
        let has_gap = |read: &Spans| {
            read.iter().any(|(partition, it)| {
                unread.get(partition).is_none_or(|now| now.start > it.end || (is_stale && now.end > it.end))
            })
        };
        match self.progress.take().filter(|(former, read)| *former == id && !has_gap(read)) {
            Some((_, read)) => {
                for (partition, it) in read {
                    unread.entry(partition).and_modify(|span| *span = it.end..span.end.max(it.end));
                }
            }
            None => self.index = Index::new(self.types().to_vec()),
        }
        let mut reader = topic::reader(kafka, &self.topic, &unread);
        while let Some(Fetched { partition, offsets, batches }) = reader.next().await? {
            let decoded = registry.decode(&self.decoder, &self.topic, partition, &batches, &offsets).await?;
            self.update(partition, decoded)?;
            if unread.len() == 1 {
                self.index.prune();
            }
        }
        self.index.prune();
        (self.progress, self.read_at) = (Some((id, unread)), now);
        match self.index.fault_without_key().filter(|_| self.is_strict) {
            Some(reason) => bail!("{reason}; write that key again or, {SKIP_ADVICE}"),
            None => Ok(()),
        }
    }

    fn update(&mut self, partition: i32, Decoded { rows, origins, mut faults }: Decoded) -> Result<()> {
        let latest = self.index.replace(partition, &origins);
        // A znode without data is a row of NULLs.
        faults.retain(|it| it.scope != Scope::Blank);
        let result =
            Evaluated::new(&self.steps, &Rows::new(rows, origins).take(latest)?, &faults, self.uses_nulls)?;
        result.rows.iter().try_for_each(|rows| self.index.insert(partition, rows, None))?;
        for row in result.partial.iter().flat_map(|rows| (0..rows.count()).map(|it| rows.slice(it..it + 1))) {
            let id = row.ids.value(0);
            let Some(failure) = result.failures.get(&id).filter(|it| it.is_loss) else { continue };
            let key = String::from_utf8_lossy(row.origins.get(id).key.unwrap_or_default());
            let place =
                topic::fault(&self.topic, partition, row.origins.offsets[id as usize], &failure.reason);
            let reason = format!("the table row {key:.200} is invalid ({place})");
            if !self.is_strict && row.data.columns()[..self.keys.len()].iter().any(|it| it.is_null(0)) {
                rows::warnings::warn("table", &self.topic, || format!("{reason}, so it matches nothing"));
            }
            self.index.insert(partition, &row, Some(&reason))?;
        }
        Ok(())
    }

    /// Each row with each of its matches: the columns of the stream, then those of the table.
    pub(super) fn join(&self, rows: &Rows) -> Result<Rows> {
        let matches = self.index.matches(&steps::project(&self.keys, rows)?.data)?;
        if let Some(reason) = matches.fault {
            bail!("{reason}; write that key again");
        }
        let combine = |indices, table: &[_]| {
            let stream = rows.take(indices)?;
            stream.with_columns([stream.data.columns(), table].concat())
        };
        let joined = combine(matches.indices.clone(), &matches.columns)?;
        let Some(condition) = &self.outer else { return Ok(joined) };
        let mask = condition.mask(&joined)?;
        let mut kept = matches
            .indices
            .into_iter()
            .zip(0..)
            .zip(&mask)
            .filter(|it| it.1 == Some(true))
            .map(|it| it.0)
            .peekable();
        let mut pairs: (Vec<u32>, Vec<Option<u32>>) = Default::default();
        for row in 0..rows.count() as u32 {
            pairs.extend(kept.peek().is_none_or(|it| it.0 != row).then_some((row, None)));
            pairs.extend(std::iter::from_fn(|| kept.next_if(|it| it.0 == row)).map(|it| (row, Some(it.1))));
        }
        let partners = UInt32Array::from(pairs.1);
        let table =
            matches.columns.iter().map(|it| take(it, &partners, None)).collect::<Result<Vec<_>, _>>()?;
        Ok(combine(pairs.0, &table)?)
    }
}
