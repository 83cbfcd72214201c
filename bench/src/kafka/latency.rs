//! End-to-end latency: from the intended send time of a record until a consumer at the tail has it.
//!
//! This is an open loop: a batch is due every millisecond, whether or not the server has responded to earlier ones, and its
//! latency counts from when it was due. Producers without linger send batches this small.
use super::consumer::Consumer;
use super::meter::{self, Meter};
use super::payload::{Payload, Template};
use super::producer::{Producer, ProducerOptions};
use super::topic::Topic;
use super::traffic::{Observer, Traffic};
use super::{ALL, ONE};
use crate::figures::{Figure, PER_SECOND};
use crate::server::Cluster;
use crate::workload::Plan;
use anyhow::{Result, ensure};
use base::SystemClock;
use hdrhistogram::Histogram;
use std::collections::VecDeque;
use std::time::Duration;

/// The interval between two batches without linger.
const CADENCE_US: u64 = 1_000;
/// The warm-up at the start of a run, which is not recorded because connections and fetch sessions are new.
const SETTLE_US: u64 = 500_000;
/// The maximum in-flight requests of a producer. Further batches wait, and that counts towards their latency.
const IN_FLIGHT: usize = 32;
/// How long the last records may take to arrive.
const TIMEOUT_US: u64 = 30_000_000;

/// A rate of records to one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Latency {
    pub(super) payload: Payload,
    pub(super) per_second: u64,
}

impl Latency {
    /// One benchmark run.
    pub(super) fn run(&self, cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
        let topic = Topic::create(cluster, &format!("latency-{}", plan.turn), ONE)?;
        let records = usize::try_from(self.per_second * CADENCE_US / 1_000_000)?;
        let template = Template::with_records(cluster.clock(), self.payload, records)?;
        let options = ProducerOptions {
            acks: ALL,
            batches: 1,
            idempotent: false,
            is_only_producer: true,
            in_flight: IN_FLIGHT,
        };
        let producer = Producer::new(cluster, topic.leaders[0], &topic, &[0], &template, options)?;
        let consumer = Consumer::new(cluster, topic.leaders[0], &topic, &[0], &template)?;
        let mut traffic = Traffic::new(vec![producer], vec![consumer]);
        let meter = Meter::start(cluster)?;
        let begun = crate::now_us(cluster.clock());
        let mut arrivals = Arrivals {
            clock: cluster.clock(),
            from: if plan.is_warm_up { begun } else { begun + SETTLE_US },
            batch_records: records as i64,
            due: Vec::new(),
            latencies: meter::histogram()?,
        };
        let mut schedule = Schedule { next: begun, end: begun + SETTLE_US + plan.seconds.as_micros() as u64 };
        self.drive(cluster, plan, &mut traffic, &mut schedule, &mut arrivals)?;
        let latencies = arrivals.latencies;
        let mut figures = meter::percentiles(&latencies)?;
        // The rate per second is fixed, so it is not a result.
        figures.extend(
            meter.throughput(cluster, traffic.consumed())?.into_iter().filter(|it| it.name != PER_SECOND),
        );
        drop(traffic);
        topic.delete(cluster)?;
        Ok(figures)
    }

    fn drive(
        &self,
        cluster: &Cluster,
        plan: &Plan,
        traffic: &mut Traffic,
        schedule: &mut Schedule,
        arrivals: &mut Arrivals<'_>,
    ) -> Result<()> {
        let mut waiting = VecDeque::new();
        let mut sent = 0;
        traffic.consume()?;
        loop {
            let now = crate::now_us(cluster.clock());
            waiting.extend(std::iter::from_fn(|| schedule.take(now)));
            let producer = &mut traffic.producers[0];
            while let Some(at) = waiting.pop_front_if(|_| producer.is_free()) {
                arrivals.due.push(at);
                sent += producer.send(at)? as u64;
            }
            let over = schedule.is_over();
            if over && plan.is_warm_up {
                // A cold JVM may be too slow for the rate, and would need minutes for the backlog.
                waiting.clear();
            }
            if over && waiting.is_empty() && traffic.consumed() == sent {
                return Ok(());
            }
            ensure!(now < schedule.end + TIMEOUT_US, "of {sent} records {} arrived", traffic.consumed());
            let wait =
                if over { TIMEOUT_US } else { schedule.next.saturating_sub(crate::now_us(cluster.clock())) };
            traffic.turn(Duration::from_micros(wait), arrivals)?;
        }
    }
}

/// When batches are due.
struct Schedule {
    next: u64,
    end: u64,
}

impl Schedule {
    /// The time of the next batch, if it is due.
    fn take(&mut self, now: u64) -> Option<u64> {
        let due = (self.next <= now && !self.is_over()).then_some(self.next)?;
        self.next += CADENCE_US;
        Some(due)
    }

    fn is_over(&self) -> bool {
        self.next >= self.end
    }
}

/// Measures each batch when it arrives.
struct Arrivals<'a> {
    clock: &'a SystemClock,
    /// Only batches that were due from here on are recorded.
    from: u64,
    batch_records: i64,
    /// The due times, by batch number.
    due: Vec<u64>,
    latencies: Histogram<u64>,
}

impl Observer for Arrivals<'_> {
    fn acknowledged(&mut self, _at: u64) {}

    fn consumed(&mut self, offset: i64) {
        let number = usize::try_from(offset / self.batch_records).ok();
        let due = number.and_then(|number| self.due.get(number));
        if let Some(due) = due.filter(|due| **due >= self.from) {
            self.latencies.saturating_record(crate::now_us(self.clock) - due);
        }
    }
}
