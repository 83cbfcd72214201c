//! Watches: a thousand sessions watch one znode, another sets it, and all are notified and set their watch again.
use super::link::{Link, Readiness};
use super::load::{header, histogram};
use super::session::{Session, frame, set};
use super::throughput::nodes_name;
use crate::figures::{Figure, P50_US, P99_US, PER_CPU_SECOND, PER_SECOND};
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, Workload};
use anyhow::{Result, bail, ensure};
use base::SystemClock;
use hdrhistogram::Histogram;
use jute::{PathWatchRequest, Request, xid};

pub(crate) const WATCHERS: usize = 1_000;
/// Much larger than any response or event.
const INPUT_BYTES: usize = 4 << 10;
const TIMEOUT_US: u64 = 30_000_000;
const XID: i32 = 1;

pub(super) fn workloads() -> Vec<Workload> {
    [1, 3]
        .map(|nodes| {
            let name = format!("zk/watch/1000watchers/{}", nodes_name(nodes));
            Workload::new(name, Kind::ZooKeeper, nodes, fan_out)
        })
        .into()
}

/// The watchers' connections, followed by the setter's.
struct SessionPool<'a> {
    clock: &'a SystemClock,
    readiness: Readiness,
    links: Vec<Link>,
}

impl SessionPool<'_> {
    /// Sets the watch in every session, and waits for the responses.
    fn watch(&mut self, watch: &[u8]) -> Result<()> {
        for (number, link) in self.links[..WATCHERS].iter_mut().enumerate() {
            link.output().extend_from_slice(watch);
            link.flush(number, &self.readiness)?;
        }
        self.collect(WATCHERS, |frame, _| {
            ensure!(header(frame)? == (XID, 0), "a watch failed");
            Ok(())
        })
    }

    /// Sets the znode, and waits for every watcher's event and the setter's response.
    fn set(&mut self, set: &[u8], latency_us: &mut Histogram<u64>) -> Result<()> {
        let begun = crate::now_us(self.clock);
        let setter = &mut self.links[WATCHERS];
        setter.output().extend_from_slice(set);
        setter.flush(WATCHERS, &self.readiness)?;
        self.collect(WATCHERS + 1, |frame, now| {
            match header(frame)? {
                (xid::WATCH_EVENT, 0) => latency_us.saturating_record((now - begun).max(1)),
                (XID, 0) => {}
                (xid, error) => bail!("a response to {xid} with {error}"),
            }
            Ok(())
        })
    }

    /// Receives `frames` frames from any of the connections.
    fn collect(&mut self, frames: usize, mut each: impl FnMut(&[u8], u64) -> Result<()>) -> Result<()> {
        let mut left = frames;
        while left > 0 {
            let ready: Vec<usize> = self.readiness.wait(TIMEOUT_US)?.collect();
            ensure!(!ready.is_empty(), "{left} frames don't come");
            for number in ready {
                let now = crate::now_us(self.clock);
                self.links[number].receive(|frame| {
                    ensure!(left > 0, "more events than watches");
                    left -= 1;
                    each(frame, now)
                })?;
                self.links[number].flush(number, &self.readiness)?;
            }
        }
        Ok(())
    }
}

fn fan_out(cluster: &mut Cluster, plan: &Plan) -> Result<Vec<Figure>> {
    let addresses = cluster.zookeeper();
    let path = format!("/t{:05}", plan.turn);
    let mut session = Session::open(addresses[0])?;
    session.create(&path, b"x")?;
    let mut crowd = SessionPool { clock: cluster.clock(), readiness: Readiness::new()?, links: Vec::new() };
    for (number, session) in Session::open_many(addresses, WATCHERS + 1)?.into_iter().enumerate() {
        let link = Link::with_room(session.into_stream(), INPUT_BYTES)?;
        crowd.readiness.add(number, &link)?;
        crowd.links.push(link);
    }
    let request = PathWatchRequest { path: path.as_str().into(), watch: true };
    let watch = frame(XID, &Request::GetData(request));
    let set = frame(XID, &set(&path, b"y"));
    let mut latency_us = histogram()?;
    let before = cluster.usage()?.cpu;
    let begun = crate::now_us(cluster.clock());
    let (mut last, mut rounds) = (begun, 0);
    while last - begun < plan.seconds.as_micros() as u64 {
        crowd.watch(&watch)?;
        crowd.set(&set, &mut latency_us)?;
        (last, rounds) = (crate::now_us(cluster.clock()), rounds + 1);
    }
    let spent = cluster.usage()?.cpu - before;
    drop(crowd);
    session.delete(&path)?;
    let events = (rounds * WATCHERS) as f64;
    Ok(vec![
        Figure::higher(PER_SECOND, events * 1e6 / (last - begun).max(1) as f64),
        Figure::higher(PER_CPU_SECOND, events / spent.as_secs_f64().max(1e-2)),
        Figure::lower(P50_US, latency_us.value_at_quantile(0.5) as f64),
        Figure::lower(P99_US, latency_us.value_at_quantile(0.99) as f64),
    ])
}
