//! The latency of small transactions that one librdkafka producer commits one after another.
use super::CLUSTER;
use super::meter::Meter;
use super::tools::{Action, Job, Tool};
use super::topic::{Topic, first};
use crate::figures::{Figure, P50_US, PER_CPU_SECOND};
use crate::server::{Cluster, Kind};
use crate::workload::Workload;
use anyhow::{Result, ensure};
use std::rc::Rc;

/// The size of a transaction, as in bench/clients/librdkafka.py.
const RECORDS: u64 = 8;
const PARTITIONS: usize = 4;
/// The transactions of one run.
const TRANSACTIONS: u64 = 200;

pub(super) fn workload(librdkafka: Rc<Tool>) -> Workload {
    let name = format!("kafka/transactions/{RECORDS}-records/{PARTITIONS}p/3nodes");
    Workload::new(name, Kind::Kafka, CLUSTER, move |cluster, _| run(cluster, &librdkafka))
}

fn run(cluster: &mut Cluster, librdkafka: &Tool) -> Result<Vec<Figure>> {
    let (topic, _) = Topic::replacing_others(cluster, "transactions", PARTITIONS)?;
    let job = Job {
        action: Action::Transactions,
        bootstrap: first(cluster)?,
        topic: topic.name.as_str(),
        records: TRANSACTIONS * RECORDS,
        codec: "none",
        settings: "",
    };
    // Each transaction also writes a marker to each partition, which may follow the response to the commit.
    let expected = topic.total_records(cluster)? + job.records + TRANSACTIONS * PARTITIONS as u64;
    let meter = Meter::start(cluster)?;
    let median_us = librdkafka.run(cluster.context(), job)?;
    let cpu = meter.cpu(cluster)?;
    cluster.until(crate::now_us(cluster.clock()), |cluster| {
        let found = topic.total_records(cluster)?;
        ensure!(found >= expected, "the topic has {found} records and markers instead of {expected}");
        Ok(())
    })?;
    Ok(vec![
        Figure::lower(P50_US, median_us),
        Figure::higher(PER_CPU_SECOND, TRANSACTIONS as f64 / cpu.as_secs_f64()),
    ])
}
