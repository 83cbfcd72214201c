//! The join of a stream with a table. The whole table is in memory, so keys and partitions of the two need not agree.
//!
//! Invariant: the table is read to its end before the first row is joined, and again before each further round.
use super::chain::{self, Chain, Compiled, Step};
use super::{Blueprint, OnError};
use crate::registry::Registry;
use crate::table::Keeps;
use crate::topic::{self, Spans};
use anyhow::{Context as _, Result, bail, ensure};
use client::kafka::Kafka;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::{concat_batches, take};
use datafusion::logical_expr::{ExprSchemable as _, Join, JoinType};
use rows::{Decoder, Index, Latest};

pub(super) struct Lookup {
    topic: String,
    decoder: Decoder,
    steps: Vec<Step>,
    /// What is compared, of the stream and of the table.
    keys: (Vec<Compiled>, Vec<Compiled>),
    keeps_all: bool,
    latest: Latest,
    /// How far the table was read.
    read: Spans,
    indexed: Option<(RecordBatch, Index)>,
}

impl Lookup {
    pub(super) fn new(join: &Join, right: Chain, blueprint: &Blueprint) -> Result<Lookup> {
        let Chain { name, table, columns, steps, .. } = right;
        ensure!(
            table.keeps == Keeps::Table,
            "{name} is a stream, but a continuous query joins tables only; declare one with CREATE TABLE {name}"
        );
        ensure!(
            matches!(join.join_type, JoinType::Inner | JoinType::Left),
            "a continuous query supports only JOIN and LEFT JOIN, with the stream first"
        );
        ensure!(!join.on.is_empty(), "a continuous join needs an = between its two sides in ON");
        ensure!(
            !steps.iter().any(|step| matches!(step, Step::Join(_))),
            "join each table to the stream, not tables to each other"
        );
        for (key, _) in &join.on {
            ensure!(
                rows::is_kept(&key.get_type(join.left.schema())?),
                "the join key {key} must be a number, text or timestamp in a continuous query"
            );
        }
        let left = blueprint.compile(join.on.iter().map(|(left, _)| left), &join.left)?;
        let right = blueprint.compile(join.on.iter().map(|(_, right)| right), &join.right)?;
        Ok(Lookup {
            decoder: Decoder::new(&table.layout, &columns)?,
            topic: table.topic,
            steps,
            keys: (left, right),
            keeps_all: join.join_type == JoinType::Left,
            latest: Latest::default(),
            read: Spans::new(),
            indexed: None,
        })
    }

    /// Reads what is new in the table, and indexes it anew if there is any.
    pub(super) async fn refresh(
        &mut self,
        kafka: &Kafka,
        registry: &Registry,
        on_error: OnError,
    ) -> Result<()> {
        let mut unread = topic::extent(kafka, &self.topic).await?;
        for (partition, span) in &mut unread {
            span.start = self.read.get(partition).map_or(span.start, |read| read.end.max(span.start));
            span.end = span.end.max(span.start);
        }
        if self.indexed.is_some() && topic::size(&unread) == 0 {
            return Ok(());
        }
        topic::read_latest(kafka, &self.topic, &unread, &mut self.latest).await?;
        (self.read, self.indexed) = (unread, None);
        let mut parts = Vec::new();
        for (partition, batches) in self.latest.partitions() {
            let decoded =
                registry.decode(&self.decoder, &self.topic, partition, &batches, &(0..i64::MAX)).await?;
            if let Some(fault) = decoded.faults.first().filter(|_| on_error == OnError::Stop) {
                let fault = topic::fault(&self.topic, partition, decoded.offsets[fault.row], &fault.reason);
                bail!("{fault}; write that key again, or replace the job with on_error = 'null'");
            }
            parts.push(decoded.rows);
        }
        let rows = chain::apply(&self.steps, concat_batches(self.decoder.schema(), &parts)?)?;
        let index = Index::new(&chain::evaluate(&self.keys.1, &rows)?, rows.num_rows())?;
        self.indexed = Some((rows, index));
        Ok(())
    }

    /// Each row with each of its partners: the columns of the stream, then those of the table.
    pub(super) fn join(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let (table, index) = self.indexed.as_ref().context("the table is not loaded yet")?;
        let (own, partners) =
            index.pairs(&chain::evaluate(&self.keys.0, rows)?, rows.num_rows(), self.keeps_all)?;
        let left = rows.columns().iter().map(|column| take(column, &own, None));
        let right = table.columns().iter().map(|column| take(column, &partners, None));
        Ok(rows::nameless(left.chain(right).collect::<Result<_, _>>()?, own.len())?)
    }
}
