//! Znode writes and watch events on three nodes with a delay between them.
use super::Role;
use super::load::{End, Load};
use super::script::Script;
use super::session::{Session, get, set};
use crate::figures::{Figure, P50_US, PER_CPU_SECOND, PER_SECOND, TOOK_MS};
use crate::independent::{self, CLIENTS};
use crate::kafka::meter::{Meter, histogram};
use crate::network::{REGIONS, ROUND_TRIP, ZONES};
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, Workload};
use anyhow::Result;
use base::{Random as _, SystemRandom};
use jute::{OpCode, PathRequest, PathWatchRequest, Request};
use std::time::Duration;

const ZONES_ROW: &str = "znode writes of 16 sessions, 2 ms, median";
const ZNODE: &str = "/distance";
const DATA: [u8; 100] = [b'x'; 100];
const PIPELINED_WRITES: usize = 400;
const PIPELINED_BYTES: usize = 100_000;

/// The short round trip is first, because its higher request rate warms up the peer.
pub(super) fn workloads() -> [Workload; 7] {
    let writes = |role: Role, round_trip| {
        let name = format!("zk-set/{CLIENTS}x1/{}", role.name());
        Workload::at_distance(&name, Kind::ZooKeeper, round_trip, move |cluster, plan| {
            let mut sessions = open(cluster, role, CLIENTS)?;
            let figures =
                independent::measure(cluster, plan, round_trip, &mut sessions, |it| it.set(ZNODE, &DATA))?;
            close(sessions).map(|()| figures)
        })
    };
    let watches = |round_trip| {
        let run = move |cluster: &mut Cluster, plan: &Plan| watch(cluster, plan, round_trip);
        Workload::at_distance("zk-watch/follower", Kind::ZooKeeper, round_trip, run).goal(
            "watch event at a follower, 2 and 40 ms, median",
            P50_US,
            1.0,
        )
    };
    [
        writes(Role::Follower, ZONES).goal(ZONES_ROW, P50_US, 1.0),
        writes(Role::Leader, ZONES).goal(ZONES_ROW, P50_US, 1.0),
        watches(ZONES),
        writes(Role::Leader, REGIONS).goal_by(
            ROUND_TRIP,
            "znode writes of 16 sessions at the leader, 40 ms, median",
            P50_US,
            1.15,
        ),
        writes(Role::Follower, REGIONS).goal_by(
            ROUND_TRIP,
            "znode writes of 16 sessions at a follower, 40 ms, median",
            P50_US,
            2.15,
        ),
        watches(REGIONS),
        Workload::at_distance("zk-pipelined/400x100kB", Kind::ZooKeeper, REGIONS, pipelined).goal(
            "pipelined znode writes, 40 ms, per second",
            PER_SECOND,
            1.0,
        ),
    ]
}

/// Opens sessions at one node, and creates the znode on a new cluster.
fn open(cluster: &Cluster, role: Role, count: usize) -> Result<Vec<Session>> {
    let mut sessions = Session::open_many(&[role.address(cluster)?], count)?;
    if sessions[0].call(&get(ZNODE)).is_err() {
        sessions[0].create(ZNODE, &DATA)?;
    }
    Ok(sessions)
}

/// Closes the sessions concurrently, so that they do not expire during a later run.
fn close(mut sessions: Vec<Session>) -> Result<()> {
    sessions.iter_mut().try_for_each(|session| session.send(&Request::CloseSession))?;
    sessions.iter_mut().try_for_each(|session| session.receive(OpCode::CloseSession).map(drop))
}

/// The time from sending a write to the leader until a session at a follower has the event.
fn watch(cluster: &Cluster, plan: &Plan, round_trip: Duration) -> Result<Vec<Figure>> {
    let mut writer = open(cluster, Role::Leader, 1)?.remove(0);
    let mut watcher = Session::open(Role::Follower.address(cluster)?)?;
    watcher.call(&Request::Sync(PathRequest { path: ZNODE.into() }))?;
    let now_us = || crate::now_us(cluster.clock());
    let (end_us, mut latencies) = (now_us() + plan.seconds.as_micros() as u64, histogram()?);
    while now_us() < end_us {
        watcher.call(&Request::GetData(PathWatchRequest { path: ZNODE.into(), watch: true }))?;
        std::thread::sleep(Duration::from_micros(SystemRandom.u64() % round_trip.as_micros() as u64));
        let sent_us = now_us();
        writer.send(&set(ZNODE, &DATA))?;
        watcher.receive_event()?;
        latencies.saturating_record(now_us() - sent_us);
        writer.receive(OpCode::SetData)?;
    }
    close(vec![writer, watcher])?;
    Ok(vec![Figure::lower(P50_US, latencies.value_at_quantile(0.5) as f64)])
}

/// One session at the leader sends all writes without waiting for responses.
fn pipelined(cluster: &mut Cluster, _plan: &Plan) -> Result<Vec<Figure>> {
    close(open(cluster, Role::Leader, 1)?)?;
    let mut load = Load::open(cluster.clock(), &[Role::Leader.address(cluster)?], 1)?;
    let end = End::Counts(vec![PIPELINED_WRITES as u64]);
    let meter = Meter::start(cluster)?;
    let outcome = load.run(&Script::set_one(ZNODE, PIPELINED_BYTES), PIPELINED_WRITES, &end)?;
    Ok(vec![
        Figure::higher(PER_SECOND, outcome.operations as f64 * 1e6 / outcome.elapsed_us as f64),
        Figure::higher(PER_CPU_SECOND, outcome.operations as f64 / meter.cpu(cluster)?.as_secs_f64()),
        Figure::lower(TOOK_MS, outcome.elapsed_us as f64 / 1e3),
    ])
}
