//! Tiered storage on a local SeaweedFS server: produce throughput while segments are uploaded, and a consumer that reads
//! them back. The baselines are the same producers without uploads, and a plain download of the same objects.
use super::client::Client;
use super::consume::{Consume, NoObserver};
use super::consumer::Consumer;
use super::meter::Meter;
use super::payload::{LARGE, Template};
use super::produce::TIMEOUT;
use super::topic::{Topic, first};
use super::traffic::Traffic;
use super::{ALL, ONE, SINGLE, base};
use crate::figures::Figure;
use crate::server::{Cluster, Context, Kind};
use crate::workload::{Baseline, Plan, State, Workload};
use anyhow::{Context as _, Result, ensure};
use log::Codec;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

const PRODUCE: &str = "produced MB/s";
const UNTIERED: Baseline = Baseline { name: "without uploads", figure: "produced MB/s without uploads" };
const CONSUME: &str = "consumed MB/s";
const DOWNLOAD: Baseline = Baseline { name: "a plain download", figure: "MB/s of a plain download" };
/// What is ready for upload when the producers start, and what they write.
const BACKLOG_BYTES: u64 = 128 << 20;
const PRODUCED_BYTES: u64 = 768 << 20;
const SETTINGS: &str = "log.segment.bytes=67108864 remote.log.manager.task.interval.ms=50 \
                        log.retention.check.interval.ms=200 log.initial.task.delay.ms=0";
const TOPIC_RESOURCE: i8 = 2;
/// A special timestamp of ListOffsets.
const EARLIEST_LOCAL: i64 = -4;

pub(super) fn workload() -> Workload {
    // The server takes long to start, so the turns share it. This is the last workload of a run.
    let shared = std::cell::RefCell::new(None);
    let turn = move |cluster: &mut Cluster, _: &Plan| {
        let mut server = shared.take().map_or_else(|| S3Server::start(cluster.context()), Ok)?;
        run(cluster, &mut server).inspect(|_| drop(shared.replace(Some(server))))
    };
    Workload::new("kafka/tiered/1p/1node", Kind::Zoolog, SINGLE, turn)
        .state(State::Prepared)
        .goal_by(UNTIERED, "produce during uploads, MB/s", PRODUCE, 0.9)
        .goal_by(DOWNLOAD, "catch-up from the bucket, MB/s", CONSUME, 0.8)
}

fn run(cluster: &mut Cluster, server: &mut S3Server) -> Result<Vec<Figure>> {
    cluster.add_settings(&format!("{} {SETTINGS}", server.request("prefix")?).replace(' ', "\n"))?;
    cluster.spawn()?;
    cluster.wait()?;
    let load = Consume { produce: base(LARGE, Codec::None, ALL), readers: 1 };
    let template = Template::with_bytes(cluster.clock(), load.produce.payload, load.produce.batch_bytes)?;
    let megabytes =
        |records: u64| records as f64 * template.batch.size() as f64 / template.records as f64 / 1e6;
    let mut client = Client::open(first(cluster)?)?;
    // SeaweedFS delays the first conditional write for many seconds.
    let probe = Topic::create(cluster, "probe", ONE)?;
    load.fill(cluster, &probe, &template, 1)?;
    client.set_config(TOPIC_RESOURCE, &probe.name, "remote.storage.enable", "true")?;
    offload(cluster, &mut client, &probe)?;
    let mut produce = |name: &str, is_tiered: &str| -> Result<(Topic, f64)> {
        let topic = Topic::create(cluster, name, ONE)?;
        load.fill(cluster, &topic, &template, BACKLOG_BYTES)?;
        rustix::fs::sync();
        client.set_config(TOPIC_RESOURCE, name, "remote.storage.enable", is_tiered)?;
        let meter = Meter::now(cluster)?;
        load.fill(cluster, &topic, &template, PRODUCED_BYTES)?;
        Ok((topic, meter.elapsed(cluster).as_secs_f64()))
    };
    // Both measured runs then get memory that the run before them has just freed.
    produce("warm-up", "false")?.0.delete(cluster)?;
    let (untiered, untiered_seconds) = produce("untiered", "false")?;
    untiered.delete(cluster)?;
    let stored = server.stored_bytes()?;
    let (topic, seconds) = produce("tiered", "true")?;
    let uploaded = server.stored_bytes()?.saturating_sub(stored);

    let records = offload(cluster, &mut client, &topic)?;
    rustix::fs::sync();
    // The first download warms the server up.
    server.request("download")?;
    let plain = server.request("download")?.parse()?;
    Ok(vec![
        Figure::higher(PRODUCE, PRODUCED_BYTES as f64 / 1e6 / seconds),
        Figure::higher(UNTIERED.figure, PRODUCED_BYTES as f64 / 1e6 / untiered_seconds),
        Figure::higher("uploaded MB/s while producing", uploaded as f64 / 1e6 / seconds),
        Figure::higher(CONSUME, megabytes(records) / consume_seconds(cluster, &topic, &template, records)?),
        Figure::higher(DOWNLOAD.figure, plain),
    ])
}

/// Waits until all records are only in the bucket. Returns their number.
fn offload(cluster: &mut Cluster, client: &mut Client, topic: &Topic) -> Result<u64> {
    let records = topic.total_records(cluster)?;
    client.set_config(TOPIC_RESOURCE, &topic.name, "local.retention.bytes", "0")?;
    let offloaded = cluster.until(crate::now_us(cluster.clock()), |_| {
        topic
            .offsets(client, 0, EARLIEST_LOCAL)?
            .filter(|start| *start == records)
            .context("records are still local")
    });
    Ok(offloaded?.0)
}

fn consume_seconds(cluster: &Cluster, topic: &Topic, template: &Template, records: u64) -> Result<f64> {
    let mut traffic = Traffic::new(Vec::new(), vec![Consumer::new(cluster, 0, topic, &[0], template)?]);
    let meter = Meter::start(cluster)?;
    traffic.consume()?;
    while traffic.consumed() < records {
        ensure!(meter.elapsed(cluster) < TIMEOUT, "timed out waiting for records");
        traffic.turn(TIMEOUT, &mut NoObserver)?;
    }
    Ok(meter.elapsed(cluster).as_secs_f64())
}

/// bench/clients/s3_server.py.
struct S3Server {
    child: Child,
    directory: TempDir,
}

impl S3Server {
    fn start(context: &Context) -> Result<S3Server> {
        let directory = tempfile::tempdir_in(&context.directory)?;
        let mut command = Command::new(&context.python);
        command.arg(context.root.join("bench/clients/s3_server.py")).arg(directory.path());
        command.env("PYTHONPATH", context.root.join("compat")).stdin(Stdio::piped()).stdout(Stdio::piped());
        Ok(S3Server { child: command.spawn().context("starting the S3 server")?, directory })
    }

    /// The size of the volume files, which includes incomplete uploads.
    fn stored_bytes(&self) -> Result<u64> {
        std::fs::read_dir(self.directory.path())?.map(|entry| Ok(entry?.metadata()?.len())).sum()
    }

    fn request(&mut self, command: &str) -> Result<String> {
        writeln!(self.child.stdin.as_mut().context("the S3 server has no input")?, "{command}")?;
        let line = self.child.stdout.as_mut().and_then(|output| BufReader::new(output).lines().next());
        Ok(line.context("the S3 server failed; it needs SeaweedFS")??)
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        // Waiting closes its input, which stops it.
        let _ended = self.child.wait();
    }
}
