//! The options in a job's WITH clause.
use crate::flow::{Flow, OnError, Settings, Tombstones};
use crate::query::span_ms;
use crate::table::{Keeps, Options};
use crate::tree;
use anyhow::{Result, bail, ensure};
use rows::SinkFormat;
use std::time::Duration;

/// The default of `max_lag`.
const MAX_LAG_MS: i64 = 300_000;

pub(super) struct JobOptions {
    pub(super) topic: Option<String>,
    pub(super) key: Option<String>,
    pub(super) partitions: Option<i32>,
    pub(super) replicas: Option<i16>,
    pub(super) format: SinkFormat,
    /// How far the job may be behind before it is reported.
    pub(super) max_lag_ms: i64,
    /// Whether the output topic may already contain records.
    pub(super) appends: bool,
    /// Whether late records are copied to a topic.
    pub(super) keeps_late: bool,
    pub(super) flow: Settings,
    written: Options,
}

impl JobOptions {
    pub(super) fn new(mut options: Options, keeps: Keeps, version: u32) -> Result<JobOptions> {
        let (written, defaults) = (options.clone(), Settings::default());
        let on_error = [
            ("stop", OnError::Stop),
            ("skip", OnError::Skip),
            ("topic", OnError::Topic),
            ("null", OnError::Null),
        ];
        let tombstones = [("keep", Tombstones::Keep), ("skip", Tombstones::Skip), ("row", Tombstones::Row)];
        let mut span = |key| options.text(key).map(|text| span_ms(&text)).transpose();
        let max_lag_ms = span("max_lag")?.unwrap_or(MAX_LAG_MS);
        let flow = Settings {
            delay_ms: span("delay")?.unwrap_or(defaults.delay_ms),
            idle_timeout: span("idle_timeout")?
                .map_or(defaults.idle_timeout, |ms| Duration::from_millis(ms.unsigned_abs())),
            max_clock_skew_ms: span("max_clock_skew")?.unwrap_or(defaults.max_clock_skew_ms),
            state_ttl_ms: span("state_ttl")?.unwrap_or(defaults.state_ttl_ms),
            on_error: options.choice("on_error", &on_error)?.unwrap_or(OnError::Stop),
            tombstones: options.choice("tombstones", &tombstones)?.unwrap_or(if version == 1 {
                Tombstones::Row
            } else {
                Tombstones::Keep
            }),
            closes_when_idle: options.choice("on_idle", &[("wait", false), ("close", true)])?,
            reorders: version >= 3,
            takes_updates: keeps == Keeps::Table,
        };
        ensure!(
            !flow.idle_timeout.is_zero() && flow.state_ttl_ms > 0,
            "idle_timeout and state_ttl must be positive"
        );
        // An idle job looks for new records once a second.
        ensure!(max_lag_ms >= 5000, "max_lag must be at least 5 seconds");
        let formats = [
            ("json", SinkFormat::Json),
            ("csv", SinkFormat::Csv(b',')),
            ("avro", SinkFormat::Framed(schemas::Format::Avro)),
            ("protobuf", SinkFormat::Framed(schemas::Format::Protobuf)),
        ];
        let format = options.choice("format", &formats)?.unwrap_or_default();
        let format = options.delimiter(matches!(format, SinkFormat::Csv(_)))?.map_or(format, SinkFormat::Csv);
        let parsed = JobOptions {
            topic: options.text("topic").map(|name| tree::name(&name)).transpose()?,
            key: options.text("key"),
            partitions: options.number("partitions")?,
            replicas: options.number("replicas")?,
            format,
            max_lag_ms,
            appends: options.choice("append", &[("false", false), ("true", true)])?.unwrap_or(false),
            keeps_late: options.choice("on_late", &[("skip", false), ("topic", true)])?.unwrap_or(false),
            flow,
            written,
        };
        let known = "topic, key, partitions, replicas, format, delimiter, append, tombstones, on_error, on_late, on_idle, delay, idle_timeout, \
                     max_clock_skew, max_lag and state_ttl";
        options.reject_unknown(known).map(|()| parsed)
    }

    /// Refuses the options that would have no effect on a flow.
    pub(super) fn check(&self, flow: &Flow) -> Result<()> {
        for key in self.written.0.keys() {
            match &**key {
                "on_late" | "state_ttl" if flow.properties.remembers_keys => {}
                "delay" if !flow.properties.table_scans.is_empty() => {}
                "tombstones" if !flow.properties.table_scans.is_empty() => {
                    bail!("a tombstone deletes a row of a table; omit the tombstones option")
                }
                "delay" | "idle_timeout" | "on_idle" | "on_late" | "max_clock_skew"
                    if !flow.has_watermark() =>
                {
                    bail!(
                        "{key} is for windows with GROUP BY window_start, joins of two streams, ordered deduplication and lag"
                    )
                }
                "state_ttl" => {
                    bail!("state_ttl is for DISTINCT, deduplication, lag and moving aggregates of a stream")
                }
                "tombstones" if flow.settings.tombstones != self.flow.tombstones => {
                    bail!("a job that combines records cannot keep tombstones; choose skip or row")
                }
                _ => {}
            }
        }
        Ok(())
    }
}
