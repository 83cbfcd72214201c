//! Compares a node's data with what the running Apache ZooKeeper servers serve, in both directions.
//!
//! Invariants: a node helps to elect no log that lacks a transaction that it has seen Apache ZooKeeper serve. It approves no step while
//! Apache ZooKeeper serves a tree that lacks transactions of either side.
use super::last_changes::{Found, LastChanges, Versions};
use super::survey::{CLIENT_PORT_TIMEOUT, ClientPorts, Server, State};
use client::Access;
use client::zookeeper::srvr::{ApacheServer, Mode};
use client::zookeeper::{self as zk, ZooKeeper};
use ensemble::{Ensemble, MIGRATION_ZNODE};
use net::Address;
use takeover::Observed;
use takeover::zookeeper::converted_end;
use tree::Zxid;

/// The parent of the migration's znode. An export omits that znode, but keeps the parent's `pzxid`.
const PARENT_ZNODE: &str = "/zookeeper";

/// What a node knows about the Apache servers' history.
#[derive(Default)]
pub(super) struct Evidence {
    pub(super) observed: Observed,
    /// The epoch of Apache ZooKeeper whose tree was last read, and whether that tree is known not to continue an export.
    tree_check: Option<(i64, bool)>,
}

impl Evidence {
    pub(super) fn new(observed: Observed) -> Evidence {
        Evidence { observed, tree_check: None }
    }

    /// Records what the servers report.
    pub(super) fn observe(&mut self, servers: &[Server]) {
        let served = || servers.iter().filter_map(Server::served);
        self.observed.zxid = served().map(|it| it.zxid).fold(self.observed.zxid, i64::max);
        if let Some(release) = served().filter_map(|it| it.release).min() {
            self.observed.release = Some(release.to_string());
        }
    }

    /// Restricts the node's votes. Returns whether its own log has everything that it has seen.
    pub(super) fn enforce(&self, ensemble: &Ensemble) -> bool {
        self.observed.zxid == 0 || ensemble.require_log_end(converted_end(Zxid(self.observed.zxid)))
    }

    /// Evaluates a survey, which includes this node. Returns the next step if it is not safe to continue.
    pub(super) async fn objection(
        &mut self,
        ensemble: &Ensemble,
        ports: &ClientPorts,
        servers: &[Server],
    ) -> Option<String> {
        let mut objection =
            lost_transactions(servers, ensemble.minimum_apache_zxid(), Zxid(self.observed.zxid));
        if objection.is_none()
            && let Some((id, server)) = servers.iter().find_map(|it| Some((it.id, it.served()?)))
            && self.is_other_tree(ensemble, ports.address(id), server).await
        {
            objection = Some(other_history(id));
        }
        // The zxids of another history say nothing about the nodes' logs.
        if objection.is_none() {
            self.observe(servers);
        }
        let is_complete = self.enforce(ensemble);
        objection.or_else(|| missing_transactions(servers, Zxid(self.observed.zxid)).filter(|_| !is_complete))
    }

    /// Whether a server's tree does not continue this node's, although its epoch is high enough. It opens one session per epoch.
    async fn is_other_tree(
        &mut self,
        ensemble: &Ensemble,
        address: Option<Address>,
        server: ApacheServer,
    ) -> bool {
        let recorded = ensemble.read(|view| view.tree().get(MIGRATION_ZNODE).map(|it| it.stat().czxid));
        let Some((recorded, address)) = recorded.zip(address) else { return false };
        let epoch = server.zxid >> 32;
        if self.tree_check.is_none_or(|(checked, _)| checked != epoch) {
            let changes = ensemble.read(|view| LastChanges::of(view.tree()));
            // If the server requires authentication, only its zxid is compared.
            self.tree_check = Some((epoch, lacks_changes(address, recorded, &changes).await == Some(true)));
        }
        self.tree_check.is_some_and(|(_, is_other)| is_other)
    }
}

/// Whether a server's tree is from before the migration was `recorded`, or lacks one of the changes.
async fn lacks_changes(address: Address, recorded: Zxid, changes: &LastChanges) -> Option<bool> {
    let server = zk::Ensemble { servers: vec![address], chroot: String::new() };
    let access = Access { tls: None, login: None, timeout: 5 * CLIENT_PORT_TIMEOUT };
    let mut session = ZooKeeper::connect(&server, &access).await.ok()?;
    let paths = [changes.paths(), vec![PARENT_ZNODE.to_owned()]].concat();
    let stats = session.stats(&paths).await;
    session.close().await;
    let found = |stat: Result<_, client::Error>| match stat {
        Ok(stat) => Found::Present(stat),
        Err(error) if error.is_missing() => Found::Missing,
        Err(_) => Found::Unreadable,
    };
    let mut found: Vec<Found> = stats
        .ok()?
        .into_iter()
        .map(|stat| {
            found(stat.map(|it| Versions {
                czxid: Zxid(it.czxid),
                mzxid: Zxid(it.mzxid),
                pzxid: Zxid(it.pzxid),
                version: it.version,
                mtime_ms: it.mtime,
            }))
        })
        .collect();
    if matches!(found.pop()?, Found::Present(parent) if parent.pzxid < recorded) {
        return Some(true);
    }
    let lost = changes.first_lost(&found);
    if let Some(path) = lost {
        tracing::error!(path, "Apache ZooKeeper serves a tree without the last change of this znode");
    }
    Some(lost.is_some())
}

/// `minimum` is the node's last committed zxid if Zoolog has served, and `observed` the highest that Apache ZooKeeper has served.
fn lost_transactions(servers: &[Server], minimum: Option<Zxid>, observed: Zxid) -> Option<String> {
    let has_leader = servers.iter().any(|it| matches!(it.state, State::Zoolog { is_serving: true, .. }));
    servers.iter().find_map(|server| {
        let (id, ApacheServer { mode, zxid, .. }) = (server.id, server.served()?);
        if has_leader {
            Some(format!("wait for Apache ZooKeeper on server {id} to stop serving clients, and stop it if it does not"))
        } else if Some(Zxid(zxid)) < minimum {
            Some(other_history(id))
        } else if mode == Mode::Leader && Zxid(zxid) < observed {
            Some(format!(
                "check the directories of server {id}: it leads at zxid {}, although Apache ZooKeeper has already served {observed}",
                Zxid(zxid)
            ))
        } else {
            None
        }
    })
}

fn other_history(id: i32) -> String {
    format!(
        "do not revert another node: server {id} serves clients without the writes that Zoolog has acknowledged. Stop Apache ZooKeeper, \
         and check that it uses the directories that `zoolog revert` wrote"
    )
}

/// The advice of a node that lacks transactions, if the nodes have a majority but no leader.
fn missing_transactions(servers: &[Server], observed: Zxid) -> Option<String> {
    let voters = || servers.iter().filter(|it| it.is_voter);
    let waiting = voters().filter(|it| matches!(it.state, State::Zoolog { is_serving: false, .. })).count();
    let has_leader = servers.iter().any(|it| matches!(it.state, State::Zoolog { is_serving: true, .. }));
    (waiting > voters().count() / 2 && !has_leader).then(|| {
        format!(
            "only a node with transaction {observed}, which Apache ZooKeeper has served, can be elected. If none is elected within \
             seconds, the nodes have converted outdated directories: replace a server that has it, or revert the nodes"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::survey::Service;
    use super::*;

    fn servers(states: [State; 3]) -> Vec<Server> {
        (1..)
            .zip(states)
            .map(|(id, state)| Server { id, is_voter: true, state, known: Default::default() })
            .collect()
    }

    fn apache(mode: Mode, zxid: i64) -> State {
        State::Apache(Service::Serving(ApacheServer { release: None, mode, zxid }))
    }

    const WAITING: State = State::Zoolog { is_serving: false, is_migrating: true };
    const SERVING: State = State::Zoolog { is_serving: true, is_migrating: true };

    #[test]
    fn no_step_is_approved_while_apache_serves_less_than_either_side_has_acknowledged() {
        let (follower, leader) = (apache(Mode::Follower, 90), apache(Mode::Leader, 100));
        for (states, minimum, observed, advice) in [
            ([WAITING, follower, leader], None, 100, None),
            ([WAITING, follower, leader], Some(90), 0, None),
            ([WAITING, follower, leader], Some(91), 0, Some("do not revert another node: server 2")),
            ([WAITING, follower, leader], None, 101, Some("check the directories of server 3")),
            ([SERVING, SERVING, leader], None, 0, Some("wait for Apache ZooKeeper on server 3")),
        ] {
            let found = lost_transactions(&servers(states), minimum.map(Zxid), Zxid(observed));
            assert_eq!(found.is_some(), advice.is_some(), "{found:?}");
            assert!(found.unwrap_or_default().starts_with(advice.unwrap_or_default()));
        }
    }

    #[test]
    fn the_highest_served_zxid_is_kept_and_explains_a_missing_leader() {
        let mut evidence = Evidence::default();
        evidence.observe(&servers([WAITING, apache(Mode::Follower, 90), apache(Mode::Leader, 100)]));
        let switched = servers([WAITING, WAITING, apache(Mode::Standalone, 200)]);
        evidence.observe(&switched);
        assert!(missing_transactions(&switched, Zxid(evidence.observed.zxid)).unwrap().contains("0x64"));
        assert_eq!(missing_transactions(&servers([WAITING, SERVING, SERVING]), Zxid(100)), None);
    }
}
