//! Tiered storage on a local SeaweedFS server: the node's CPU cost of producing while uploads keep up, and a consumer that reads
//! them back. The baselines are the same producers without uploads, and a plain download of the same objects.
use super::client::Client;
use super::consume::{Consume, NoObserver};
use super::consumer::Consumer;
use super::meter::Meter;
use super::payload::Template;
use super::produce::TIMEOUT;
use super::topic::{Topic, first};
use super::traffic::Traffic;
use super::{ALL, ONE, SINGLE, base};
use crate::figures::Figure;
use crate::server::{Cluster, Context, Kind};
use crate::workload::{Baseline, Plan, State, Workload};
use anyhow::{Context as _, Result, ensure};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const PRODUCE: &str = "produced MB per CPU-second";
const UNTIERED: Baseline =
    Baseline { name: "without uploads", figure: "produced MB per CPU-second without uploads" };
const CONSUME: &str = "consumed MB/s";
const DOWNLOAD: Baseline = Baseline { name: "a plain download", figure: "MB/s of a plain download" };
const SEGMENT_BYTES: u64 = 64 << 20;
const SEGMENTS: usize = 8;
const SETTINGS: &str =
    "remote.log.manager.task.interval.ms=50 log.retention.check.interval.ms=200 log.initial.task.delay.ms=0";
/// Long enough that polling costs the node little CPU time.
const POLL: Duration = Duration::from_millis(50);
const TOPIC_RESOURCE: i8 = 2;
/// Special timestamps of ListOffsets.
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

pub(super) fn workload() -> Workload {
    // The server takes long to start, so the turns share it. This is the last workload of a run.
    let shared = std::cell::RefCell::new(None);
    let turn = move |cluster: &mut Cluster, _: &Plan| {
        let mut server = shared.take().map_or_else(|| S3Server::start(cluster.context()), Ok)?;
        run(cluster, &mut server).inspect(|_| drop(shared.replace(Some(server))))
    };
    Workload::new("kafka/tiered/1p/1node", Kind::Zoolog, SINGLE, turn)
        .state(State::Prepared)
        .goal_by(UNTIERED, "produce while uploads keep up, per CPU-second", PRODUCE, 0.6)
        .goal_by(DOWNLOAD, "catch-up from the bucket, MB/s", CONSUME, 0.8)
}

fn run(cluster: &mut Cluster, server: &mut S3Server) -> Result<Vec<Figure>> {
    cluster.add_settings(
        &format!("{} {SETTINGS} log.segment.bytes={SEGMENT_BYTES}", server.request("prefix")?)
            .replace(' ', "\n"),
    )?;
    cluster.spawn()?;
    cluster.wait()?;
    let load = Consume { produce: base(ALL), readers: 1 };
    let template = Template::with_bytes(cluster.clock(), load.produce.payload, load.produce.batch_bytes)?;
    let megabytes =
        |records: u64| records as f64 * template.batch.size() as f64 / template.records as f64 / 1e6;
    let mut client = Client::open(first(cluster)?)?;
    // SeaweedFS delays the first conditional write for many seconds.
    let probe = Topic::create(cluster, "probe", ONE)?;
    load.fill(cluster, &probe, &template, 1)?;
    client.set_config(TOPIC_RESOURCE, &probe.name, "remote.storage.enable", "true")?;
    offload(cluster, &mut client, &probe)?;
    let mut produce = |name: &str, is_tiered: bool| -> Result<(Topic, f64)> {
        let topic = Topic::create(cluster, name, ONE)?;
        client.set_config(TOPIC_RESOURCE, name, "remote.storage.enable", &is_tiered.to_string())?;
        rustix::fs::sync();
        let (meter, mut records) = (Meter::start(cluster)?, 0);
        // Each step writes slightly more than a segment. So it closes the segment with its first record, and waits for that upload.
        for _ in 0..SEGMENTS {
            touch_free_memory(cluster.context())?;
            load.fill(cluster, &topic, &template, SEGMENT_BYTES)?;
            let deadline = meter.elapsed(cluster) + 4 * TIMEOUT;
            while is_tiered && topic.offsets(&mut client, 0, LATEST_TIERED)? < Some(records) {
                ensure!(meter.elapsed(cluster) < deadline, "timed out waiting for an upload");
                std::thread::sleep(POLL);
            }
            records = topic.total_records(cluster)?;
        }
        // Both runs include the background work on their last segment.
        Meter::start(cluster)?;
        Ok((topic, megabytes(records) / meter.cpu(cluster)?.as_secs_f64()))
    };
    let (_, untiered) = produce("untiered", false)?;
    let (topic, tiered) = produce("tiered", true)?;

    let records = offload(cluster, &mut client, &topic)?;
    rustix::fs::sync();
    // The first download warms the server up.
    server.request("download")?;
    let plain = server.request("download")?.parse()?;
    Ok(vec![
        Figure::higher(PRODUCE, tiered),
        Figure::higher(UNTIERED.figure, untiered),
        Figure::higher(CONSUME, megabytes(records) / consume_seconds(cluster, &topic, &template, records)?),
        Figure::higher(DOWNLOAD.figure, plain),
    ])
}

/// Writes and deletes a file, whose pages the next segment reuses. In a virtual machine, the first access to unused memory can
/// cost more than the write itself.
fn touch_free_memory(context: &Context) -> Result<()> {
    let (mut file, piece) = (tempfile::tempfile_in(&context.directory)?, vec![0; 64 << 10]);
    Ok((0..2 * SEGMENT_BYTES).step_by(piece.len()).try_for_each(|_| file.write_all(&piece))?)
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
    _directory: TempDir,
}

impl S3Server {
    fn start(context: &Context) -> Result<S3Server> {
        let directory = tempfile::tempdir_in(&context.directory)?;
        let mut command = Command::new(&context.python);
        command.arg(context.root.join("bench/clients/s3_server.py")).arg(directory.path());
        command.env("PYTHONPATH", context.root.join("compat")).stdin(Stdio::piped()).stdout(Stdio::piped());
        Ok(S3Server { child: command.spawn().context("starting the S3 server")?, _directory: directory })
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
