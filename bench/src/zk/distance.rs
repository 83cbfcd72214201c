//! Znode writes on three nodes with a delay between them.
use super::Role;
use super::load::{End, Load};
use super::script::Script;
use super::session::{Session, get};
use crate::figures::{Figure, PER_CPU_SECOND, PER_SECOND, TOOK_MS};
use crate::independent::{self, CLIENTS};
use crate::kafka::meter::Meter;
use crate::network::{REGIONS, ZONES};
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, Workload};
use anyhow::Result;
use jute::{OpCode, Request};

const ZNODE: &str = "/distance";
const DATA: [u8; 100] = [b'x'; 100];
const PIPELINED_WRITES: usize = 400;
const PIPELINED_BYTES: usize = 100_000;

/// The short round trip is first, because its higher request rate warms up the peer.
pub(super) fn workloads() -> [Workload; 5] {
    let writes = |role: Role, round_trip| {
        let name = format!("zk-set/{CLIENTS}x1/{}", role.name());
        Workload::at_distance(&name, Kind::ZooKeeper, round_trip, move |cluster, plan| {
            let mut sessions = open(cluster, role, CLIENTS)?;
            let figures =
                independent::measure(cluster, plan, round_trip, &mut sessions, |it| it.set(ZNODE, &DATA))?;
            close(sessions).map(|()| figures)
        })
    };
    [
        writes(Role::Follower, ZONES),
        writes(Role::Leader, ZONES),
        writes(Role::Leader, REGIONS),
        writes(Role::Follower, REGIONS),
        Workload::at_distance("zk-pipelined/400x100kB", Kind::ZooKeeper, REGIONS, pipelined),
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
