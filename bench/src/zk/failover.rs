//! The pause in znode writes of a session at a follower when the leader fails.
use super::Role;
use super::session::Session;
use crate::failover::{self, Fault, Writer};
use crate::figures::Figure;
use crate::server::{Cluster, Kind};
use crate::workload::{Plan, Workload};
use anyhow::{Context as _, Result, bail, ensure};
use jute::{PathRequest, PathWatchRequest, Request, Response};
use std::collections::HashSet;
use std::net::SocketAddr;

const DATA: [u8; 100] = [b'x'; 100];

pub(super) fn workloads() -> [Workload; 3] {
    failover::workloads("zk-create", Kind::ZooKeeper, run)
}

fn run(cluster: &mut Cluster, plan: &Plan, fault: Fault) -> Result<Vec<Figure>> {
    let (leader, address) = (Role::Leader.address(cluster)?, Role::Follower.address(cluster)?);
    let leader =
        cluster.zookeeper().iter().position(|it| *it == leader).context("the leader is not a node")?;
    let (mut session, root) = (Session::open(address)?, format!("/failover-{}", plan.turn));
    session.create(&root, b"")?;
    session.close()?;
    let mut creator = Creator { address, root, session: None, attempts: 0, acknowledged: Vec::new() };
    let leads = |cluster: &Cluster, node: usize| Role::Leader.is_reported_by(cluster.zookeeper()[node]);
    failover::measure(cluster, plan, (fault, leader), &leads, &mut creator)
}

/// Creates one znode per attempt, named by the attempt's number. After an error or a timeout, it opens a new session.
struct Creator {
    address: SocketAddr,
    root: String,
    session: Option<Session>,
    attempts: u64,
    acknowledged: Vec<u64>,
}

impl Writer for Creator {
    fn write(&mut self) -> Result<()> {
        let mut session = self.session.take().map_or_else(|| Session::try_open(self.address), Ok)?;
        self.attempts += 1;
        session.create(&format!("{}/{}", self.root, self.attempts), &DATA)?;
        self.acknowledged.push(self.attempts);
        self.session = Some(session);
        Ok(())
    }

    fn verify(&self, cluster: &Cluster, node: usize) -> Result<()> {
        let (mut session, path) = (Session::open(cluster.zookeeper()[node])?, self.root.as_str());
        session.call(&Request::Sync(PathRequest { path: path.into() }))?;
        let request = Request::GetChildren(PathWatchRequest { path: path.into(), watch: false });
        let Response::GetChildren(response) = session.call(&request)? else {
            bail!("unexpected response type")
        };
        session.close()?;
        check(&self.acknowledged, response.children.iter().map(|name| &**name))
    }
}

/// Fails unless each acknowledged attempt has its znode. Others may have one too.
fn check<'a>(acknowledged: &[u64], children: impl Iterator<Item = &'a str>) -> Result<()> {
    let found: HashSet<u64> = children.filter_map(|name| name.parse().ok()).collect();
    let lost: Vec<&u64> = acknowledged.iter().filter(|attempt| !found.contains(attempt)).collect();
    ensure!(lost.is_empty(), "acknowledged znodes are lost: {lost:?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_acknowledged_znode_is_a_loss() {
        assert!(check(&[1, 3], ["3", "2", "1"].into_iter()).is_ok());
        assert!(check(&[1, 3], ["1", "2"].into_iter()).is_err());
    }
}
