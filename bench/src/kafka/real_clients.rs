//! Workloads of Apache's performance tools and librdkafka, with default client settings and records of 1 KiB.
//!
//! Both sides get jobs with the same number of records. A workload keeps its topic for all runs, because the first batch of a
//! partition is expensive in Kafka (see `produce`).
use super::consume::SENDFILE_PER_CPU_SECOND;
use super::meter::Meter;
use super::payload::LARGE;
use super::tools::{Action, Job, Library, Tool};
use super::topic::{Topic, first};
use super::{
    CLUSTER, FEW, SENDFILE, SINGLE, SOME, TWICE, minimal_broker, minimal_sender, on, segments, users,
};
use crate::figures::{CPU_PER_GB, Figure, PER_CPU_SECOND, PER_SECOND, RSS_MIB};
use crate::server::{Cluster, Kind};
use crate::workload::{Baseline, Plan, Workload};
use anyhow::{Result, ensure};
use std::rc::Rc;
use std::time::Duration;

const PRODUCE_ROW: &str = "produce with real clients, per CPU-second";
const CONSUME_ROW: &str = "consume with Apache's tool, per CPU-second";
const MINIMAL: Baseline =
    Baseline { name: "the minimal broker", figure: "per CPU-second of the minimal broker" };
const TLS_PRODUCE_ROW: &str = "produce over TLS, three nodes, CPU per byte";
const TLS_CONSUME_ROW: &str = "consume over TLS, CPU per byte";
const MINIMAL_SENDER: Baseline =
    Baseline { name: "the minimal sender", figure: "CPU-seconds per GB of the minimal sender" };
/// The records of one job, on one node and on three.
const RECORDS: [u64; 2] = [200_000, 80_000];
/// A catch-up job has this many times more records, because consuming is faster.
const CATCH_UP_FACTOR: u64 = 4;
/// A run of up to this length consists of one job. Longer ones, which are warm-ups, repeat it.
const JOB_TIME: Duration = Duration::from_secs(2);

/// A client, its action, the codec and the number of partitions.
type Case = (Library, Action, &'static str, usize);

/// `Tail` is first, so that the long initial warm-up covers both the produce and the fetch path.
const SINGLE_NODE_CASES: &[Case] = &[
    (Library::Java, Action::Tail, "none", SOME),
    (Library::Librdkafka, Action::Produce, "lz4", SOME),
    (Library::Java, Action::Produce, "none", FEW),
    (Library::Java, Action::CatchUp, "none", SOME),
];
const CLUSTER_CASES: &[Case] =
    &[(Library::Java, Action::Tail, "none", FEW), (Library::Java, Action::Produce, "none", FEW)];

/// The client processes that all workloads share.
pub(super) struct RealClients {
    java: Rc<Tool>,
    pub(super) librdkafka: Rc<Tool>,
}

impl RealClients {
    pub(super) fn new() -> RealClients {
        let [java, librdkafka] = [Library::Java, Library::Librdkafka].map(|it| Rc::new(Tool::new(it)));
        RealClients { java, librdkafka }
    }

    pub(super) fn workloads(&self, nodes: usize) -> Vec<Workload> {
        let cases = if nodes == SINGLE { SINGLE_NODE_CASES } else { CLUSTER_CASES };
        let workload = |&(library, action, codec, partitions): &Case| {
            let (client, tool) = match library {
                Library::Java => ("java", &self.java),
                Library::Librdkafka => ("librdkafka", &self.librdkafka),
            };
            let name = format!("kafka/{client}-{}/{codec}/{partitions}p/{}", action.name(), on(nodes));
            let load = Load {
                tool: tool.clone(),
                action,
                topic: name.replace('/', "-"),
                partitions,
                codec,
                is_secure: false,
            };
            with_goals(
                Workload::new(name, Kind::Kafka, nodes, move |cluster, plan| load.run(cluster, plan)),
                action,
            )
        };
        cases.iter().map(workload).collect()
    }

    /// librdkafka with TLS and SCRAM, on secure clusters.
    pub(super) fn tls_workloads(&self) -> [Workload; 4] {
        let workload = |verb: &str, action, nodes| {
            let name = format!("tls/{verb}/{FEW}p/{}", on(nodes));
            let (tool, topic) = (self.librdkafka.clone(), name.replace('/', "-"));
            let load = Load { tool, action, topic, partitions: FEW, codec: "none", is_secure: true };
            Workload::new(name, Kind::Kafka, nodes, move |cluster, plan| load.run(cluster, plan)).secure()
        };
        [
            workload("produce", Action::Produce, SINGLE),
            workload("consume", Action::CatchUp, SINGLE).goal(TLS_CONSUME_ROW, CPU_PER_GB, 0.4).goal_by(
                MINIMAL_SENDER,
                TLS_CONSUME_ROW,
                CPU_PER_GB,
                1.2,
            ),
            workload("produce", Action::Produce, CLUSTER).goal(TLS_PRODUCE_ROW, CPU_PER_GB, 0.3),
            workload("consume", Action::CatchUp, CLUSTER),
        ]
    }
}

fn with_goals(workload: Workload, action: Action) -> Workload {
    let (row, ratio) = if action == Action::Produce { (PRODUCE_ROW, 2.5) } else { (CONSUME_ROW, TWICE) };
    let workload = workload.goal(row, PER_CPU_SECOND, ratio);
    match action {
        // The minimal broker does not replicate.
        Action::Produce if workload.nodes == SINGLE => workload.goal_by(MINIMAL, row, PER_CPU_SECOND, 0.85),
        Action::CatchUp => workload.goal_by(SENDFILE, row, PER_CPU_SECOND, 0.9),
        _ => workload,
    }
}

/// The size of the values of so many records.
fn gigabytes(records: u64) -> f64 {
    records as f64 * LARGE as f64 / 1e9
}

struct Load {
    tool: Rc<Tool>,
    action: Action,
    topic: String,
    partitions: usize,
    codec: &'static str,
    is_secure: bool,
}

impl Load {
    fn run(&self, cluster: &Cluster, plan: &Plan) -> Result<Vec<Figure>> {
        let (context, is_single) = (cluster.context(), cluster.kafka().len() == SINGLE);
        let writes = self.action != Action::CatchUp;
        let (bootstrap, settings) = if self.is_secure {
            (cluster.secure_kafka()[0], users::client_settings(cluster))
        } else {
            (first(cluster)?, String::new())
        };
        // The user precedes the topic in the metadata, so every node that serves the topic knows the user.
        if self.is_secure && plan.is_warm_up {
            users::create(cluster)?;
        }
        let (topic, is_new) = Topic::replacing_others(cluster, &self.topic, self.partitions)?;
        let job = Job {
            action: self.action,
            bootstrap,
            topic: topic.name.as_str(),
            records: RECORDS[usize::from(!is_single)] * if writes { 1 } else { CATCH_UP_FACTOR },
            codec: self.codec,
            settings: &settings,
        };
        if is_new && !writes {
            self.tool.run(context, Job { action: Action::Produce, ..job })?;
        }
        let before = topic.total_records(cluster)?;
        Meter::start(cluster)?;
        if writes {
            segments::recycle_page_cache(cluster, &topic)?;
        } else {
            segments::read(&segments::of_leaders(cluster, &topic)?)?;
        }
        let meter = Meter::now(cluster)?;
        let mut rates = vec![self.tool.run(context, job)?];
        while meter.elapsed(cluster) + JOB_TIME < plan.seconds {
            rates.push(self.tool.run(context, job)?);
        }
        let (cpu, records) = (meter.cpu_with_writeback(cluster)?, job.records * rates.len() as u64);
        let appended = topic.total_records(cluster)? - before;
        ensure!(!writes || appended == records, "{appended} of {records} records were appended");
        let mut figures = vec![
            Figure::higher(PER_SECOND, rates.iter().sum::<f64>() / rates.len() as f64),
            Figure::higher(PER_CPU_SECOND, records as f64 / cpu.as_secs_f64()),
            Figure::lower(RSS_MIB, cluster.usage()?.rss as f64 / f64::from(1 << 20)),
        ];
        figures.extend(
            self.is_secure.then(|| Figure::lower(CPU_PER_GB, cpu.as_secs_f64() / gigabytes(records))),
        );
        if cluster.kind() == Kind::Zoolog && !plan.is_warm_up {
            figures.extend(self.baseline(cluster, &topic, job)?);
        }
        Ok(figures)
    }

    fn baseline(&self, cluster: &Cluster, topic: &Topic, job: Job<'_>) -> Result<Option<Figure>> {
        let (name, cpu_seconds) = match self.action {
            Action::CatchUp if self.is_secure => {
                let cpu_seconds = minimal_sender::cpu_seconds(&segments::of_leaders(cluster, topic)?)?;
                return Ok(Some(Figure::lower(MINIMAL_SENDER.figure, cpu_seconds / gigabytes(job.records))));
            }
            Action::Produce if cluster.kafka().len() == SINGLE && !self.is_secure => {
                segments::recycle_page_cache(cluster, topic)?;
                let client = |bootstrap| self.tool.run(cluster.context(), Job { bootstrap, ..job }).map(drop);
                (MINIMAL.figure, minimal_broker::cpu_seconds(cluster.context(), topic, job.records, client)?)
            }
            Action::CatchUp => (SENDFILE_PER_CPU_SECOND, segments::sendfile_cpu_seconds(cluster, topic)?),
            _ => return Ok(None),
        };
        Ok(Some(Figure::higher(name, job.records as f64 / cpu_seconds)))
    }
}
