//! A topic as a DataFusion table.
//!
//! Invariants: every scan of one query stops at the topic's end as of the start of the query. A scan reads only as far as its
//! rows are consumed and the meter allows.
use crate::catalog::Catalog;
use crate::meter::Meter;
use crate::pruning::bounds;
use crate::registry::Registry;
use crate::table::{Keeps, Table};
use crate::topic::{self, Spans};
use anyhow::Result;
use async_trait::async_trait;
use base::Mutex;
use client::kafka::{Fetched, Isolation, Kafka, OffsetSpec, Reader};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::error::DataFusionError;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::TryStreamExt as _;
use rows::{Decoder, Latest};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// How many records of a table are decoded at once.
const TABLE_ROWS: usize = 8192;

/// What is known about the required rows in addition to their filters.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Hint {
    Nothing,
    /// For a trial, only this many of the last offsets of each partition are read.
    Tail(i64),
    /// None is older than this.
    Since(i64),
}

#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) table: Table,
    pub(crate) extent: Spans,
    pub(crate) hint: Mutex<Hint>,
    kafka: Kafka,
    registry: Registry,
    meter: Arc<Meter>,
}

impl Source {
    pub(crate) fn new(table: Table, extent: Spans, catalog: &Catalog, meter: Arc<Meter>) -> Source {
        let (kafka, registry) = (catalog.kafka.clone(), catalog.registry.clone());
        Source { extent, hint: Mutex::new(Hint::Nothing), table, kafka, registry, meter }
    }

    /// The offsets that can contain matching rows, and each partition's lower bound on their timestamps.
    async fn pruned(&self, conditions: &[Expr]) -> Result<(Spans, BTreeMap<i32, i64>)> {
        let (hint, mut spans, mut since) = (*self.hint.lock(), Spans::new(), BTreeMap::new());
        // Finding the latest record of a key requires reading all records.
        let conditions = if self.table.keeps == Keeps::Table { &[] } else { conditions };
        for (&partition, all) in &self.extent {
            let (offsets, times) =
                (bounds(conditions, rows::OFFSET, partition), bounds(conditions, rows::TIMESTAMP, partition));
            let start = offsets.least.clamp(all.start, all.end);
            let end =
                if times.is_empty() { start } else { offsets.most.saturating_add(1).clamp(start, all.end) };
            spans.insert(partition, start..end);
            // An upper bound on time prunes nothing, because an older record can follow any other.
            since.insert(
                partition,
                if let Hint::Since(ms) = hint { ms.max(times.least) } else { times.least },
            );
        }
        let mut by_time: BTreeMap<i64, Vec<i32>> = BTreeMap::new();
        for (partition, ms) in
            since.iter().filter(|(partition, ms)| **ms > 0 && !spans[*partition].is_empty())
        {
            by_time.entry(*ms).or_default().push(*partition);
        }
        for (ms, partitions) in by_time {
            for (partition, first) in self
                .kafka
                .offsets(&self.table.topic, &partitions, OffsetSpec::Time(ms), Isolation::Committed)
                .await?
            {
                spans.entry(partition).and_modify(|span| span.start = first.clamp(span.start, span.end));
            }
        }
        Ok((if let Hint::Tail(count) = hint { topic::tails(&spans, count) } else { spans }, since))
    }
}

/// Wraps an error as its message, to pass it through DataFusion.
fn passing(error: anyhow::Error) -> DataFusionError {
    DataFusionError::Execution(crate::sentence(&error))
}

#[async_trait]
impl TableProvider for Source {
    fn schema(&self) -> SchemaRef {
        Arc::new(self.table.layout.schema())
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>, DataFusionError> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        _: &dyn Session,
        columns: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>, DataFusionError> {
        let all: Vec<usize> = (0..self.schema().fields().len()).collect();
        let decoder = Arc::new(Decoder::new(&self.table.layout, columns.unwrap_or(&all))?);
        let (spans, since) = self.pruned(filters).await.map_err(passing)?;
        self.meter.plan(&self.table.topic, &spans);
        let (kafka, registry, meter) = (self.kafka.clone(), self.registry.clone(), self.meter.clone());
        let scan = Scan {
            topic: self.table.topic.clone(),
            keeps: self.table.keeps,
            decoder,
            spans,
            since,
            kafka,
            registry,
            meter,
        };
        Ok(Arc::new(StreamingTableExec::try_new(
            scan.schema().clone(),
            vec![Arc::new(scan)],
            None,
            [],
            false,
            limit,
        )?))
    }
}

#[derive(Clone, Debug)]
struct Scan {
    topic: String,
    keeps: Keeps,
    decoder: Arc<Decoder>,
    spans: Spans,
    since: BTreeMap<i32, i64>,
    kafka: Kafka,
    registry: Registry,
    meter: Arc<Meter>,
}

impl PartitionStream for Scan {
    fn schema(&self) -> &SchemaRef {
        self.decoder.schema()
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let reading = Reading {
            reader: topic::reader(&self.kafka, &self.topic, &self.spans),
            scan: self.clone(),
            latest: None,
        };
        let rows = futures::stream::try_unfold(reading, |mut reading| async move {
            anyhow::Ok(reading.next().await?.map(|rows| (rows, reading)))
        });
        Box::pin(RecordBatchStreamAdapter::new(self.schema().clone(), rows.map_err(passing)))
    }
}

struct Reading {
    scan: Scan,
    reader: Reader,
    /// The remaining records of a table, once it has been read.
    latest: Option<VecDeque<Fetched>>,
}

impl Reading {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        if self.scan.keeps == Keeps::Table && self.latest.is_none() {
            self.latest = Some(self.read_table().await?);
        }
        let fetched = match &mut self.latest {
            Some(latest) => latest.pop_front(),
            None => self.fetch().await?,
        };
        let Some(Fetched { partition, offsets, mut batches }) = fetched else { return Ok(None) };
        let Scan { topic, decoder, since, registry, meter, .. } = &self.scan;
        batches.retain(|batch| since.get(&partition).is_none_or(|ms| batch.header().max_timestamp >= *ms));
        let decoded = registry.decode(decoder, topic, partition, &batches, &offsets).await?;
        meter.count(topic, partition, &decoded);
        Ok(Some(decoded.rows))
    }

    async fn fetch(&mut self) -> Result<Option<Fetched>> {
        Ok(self.reader.next().await?.filter(|fetched| self.scan.meter.admits(&self.scan.topic, fetched)))
    }

    async fn read_table(&mut self) -> Result<VecDeque<Fetched>> {
        let mut latest = Latest::new(self.scan.spans.len());
        while let Some(it) = self.fetch().await? {
            latest
                .add(it.partition, &it.batches, &it.offsets)
                .map_err(|halt| topic::damaged(&self.scan.topic, halt))?;
        }
        let mut parts = VecDeque::new();
        for (partition, batches) in latest.partitions() {
            parts.extend(batches.chunks(TABLE_ROWS).map(|part| Fetched {
                partition,
                offsets: 0..i64::MAX,
                batches: part.to_vec(),
            }));
        }
        Ok(parts)
    }
}
