//! Decides whether a node may use the files of an Apache server, by comparing them with the rest of its ensemble and with its clients.
//!
//! Invariant: a refusal leaves Apache's files unchanged and unfenced, so its server can start on them again.
use super::digests;
use super::survey::{Server, Service, State, Surveyor};
use crate::migration::directories_of;
use crate::peer_transports::PeerTransports;
use crate::ports::Network;
use crate::settings::Settings;
use crate::start_error::StartError;
use base::World;
use client::zookeeper::srvr::Mode;
use ensemble::Members;
use std::time::Duration;
use takeover::zookeeper::{DigestComparison, KnownZxids};
use tokio::time::{Instant, sleep};
use tree::Zxid;

/// How often a member without logs queries the others, and how often it logs that it waits.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);
const WAITING_REPORT: Duration = Duration::from_secs(10);
/// How long clients get to reconnect. The Java client tries each server within about this time.
const CLIENTS_TIMEOUT: Duration = Duration::from_secs(3);
const NO_LOGS: &str = "Check that dataLogDir matches the Apache server's configuration, and that its volume is mounted. If the other \
                       servers have the data, start this one with empty directories. To restore a snapshot without the later \
                       transactions, remove all other files from version-2.";

/// Runs before a conversion.
pub(crate) async fn require_convertible(
    world: &World,
    network: &Network,
    settings: &Settings,
) -> Result<(), StartError> {
    require_server_entries(world, settings)?;
    let (disk, directories) = (&*world.disk, directories_of(settings));
    let Some(snapshot) = directories.snapshot_without_logs(disk)? else { return Ok(()) };
    // It reports the faults that the files show by themselves.
    directories.dry_run(disk, &[])?;
    let refusal = |reason: String| {
        let what = format!(
            "it contains snapshots up to zxid {snapshot}, but no transaction log was found, and {reason}"
        );
        Err(takeover::refused(&directories.znodes, what, NO_LOGS).into())
    };
    let (inter_node, runtime) = (settings.inter_node(&*world.random)?, tokio::runtime::Handle::current());
    if directories.is_of_member(disk)
        && let Some(transports) = PeerTransports::new(world, network, settings, &inter_node, &runtime)
    {
        match confirm_snapshot(snapshot, &super::surveyor(settings, &transports)).await {
            Err(reason) => return refusal(reason),
            Ok(servers) if servers.iter().any(Server::knows_served_zxid) => return Ok(()),
            Ok(_) => {}
        }
    }
    // These files are also those of a server that has never had a client, so only a client can show that logs are missing.
    if matches!(network, Network::Sockets) {
        let seen = Zxid(wait_for_clients(world, settings).await);
        if seen > snapshot && is_transaction(seen) {
            return refusal(format!("a client has seen {seen}"));
        }
    }
    Ok(())
}

/// Waits until the other servers show that a member's history ends with its snapshot, and returns them.
async fn confirm_snapshot(snapshot: Zxid, surveyor: &Surveyor) -> Result<Vec<Server>, String> {
    let mut report_at = Instant::now();
    loop {
        let servers = surveyor.others().await;
        match verify_snapshot(snapshot, &servers) {
            Verdict::Complete => return Ok(servers),
            Verdict::Behind(id, zxid) => return Err(format!("server {id} has reached {zxid}")),
            Verdict::Unknown if servers.is_empty() => {
                return Err("no other server can confirm that zxid".to_owned());
            }
            Verdict::Unknown => {}
        }
        if Instant::now() >= report_at {
            report_at = Instant::now() + WAITING_REPORT;
            tracing::warn!(
                "no transaction log was found; waiting for another server to confirm that the history ends at zxid {snapshot}. {NO_LOGS}"
            );
        }
        sleep(QUERY_INTERVAL).await;
    }
}

/// Whether a member without logs lacks transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Complete,
    /// This server has a later transaction.
    Behind(i32, Zxid),
    Unknown,
}

/// The start of an epoch is no transaction.
fn is_transaction(zxid: Zxid) -> bool {
    zxid.0 & 0xffff_ffff > 0
}

fn verify_snapshot(snapshot: Zxid, servers: &[Server]) -> Verdict {
    let zxids = || {
        servers.iter().flat_map(|it| {
            let served = it.served().map_or(it.known.served, |server| server.zxid);
            [(it.id, Zxid(served)), (it.id, Zxid(it.known.converted))]
        })
    };
    // The node then follows a leader that was elected without it.
    if servers.iter().any(|it| matches!(it.state, State::Zoolog { is_serving: true, .. })) {
        return Verdict::Complete;
    }
    match zxids().find(|(_, zxid)| *zxid > snapshot && is_transaction(*zxid)) {
        Some((id, zxid)) => Verdict::Behind(id, zxid),
        // No server of an ensemble that has never had a client has a log.
        None if !is_transaction(snapshot) || zxids().any(|(_, zxid)| zxid >= snapshot) => Verdict::Complete,
        None => Verdict::Unknown,
    }
}

/// Refuses to run a member as a standalone node, which would serve its own tree beside the other members. A copy on another host is allowed.
fn require_server_entries(world: &World, settings: &Settings) -> Result<(), StartError> {
    let (disk, directories) = (&*world.disk, directories_of(settings));
    let lists_no_server = settings.is_standalone() && super::members_of(settings).is_empty();
    let Some(id) = directories.member_id(disk).filter(|_| lists_no_server) else { return Ok(()) };
    let (members, _) = Members::read(&directories.dry_run(disk, &[])?.ensemble_config);
    let is_local = |host: &str| std::net::UdpSocket::bind((host, 0)).is_ok();
    // ZooKeeper 3.4 and the first snapshot of later releases do not list the members.
    if let Some(own) = i32::try_from(id).ok().and_then(|id| members.get(id))
        && (members.iter().count() == 1 || !is_local(&own.address.host))
    {
        return Ok(());
    }
    Err(takeover::refused(
        directories.data_dir.as_ref().unwrap_or(&directories.znodes),
        format!("it belongs to server {id} of an ensemble, but the configuration lacks its server.N entries"),
        "Add them, or the dynamicConfigFile that has them. To run this data as a separate, standalone server, delete myid.",
    )
    .into())
}

/// Runs before an enrollment. Refuses converted files that belong to another history than the one that `found` serves.
pub(super) async fn require_same_history(
    world: &World,
    settings: &Settings,
    surveyor: &Surveyor,
    found: &Server,
) -> Result<(), StartError> {
    let own = Zxid(KnownZxids::read(&*world.disk, &settings.ensemble.dir).converted);
    let Some(mut reason) = contradiction(world, settings, surveyor, found, own).await? else { return Ok(()) };
    // One server can lag or have diverged. A follower reports a new epoch only once a transaction is committed in it.
    let servers = surveyor.others().await;
    if !servers.iter().filter_map(Server::served).any(|it| it.mode == Mode::Leader) {
        return Ok(());
    }
    for other in servers.iter().filter(|it| it.served().is_some()) {
        match contradiction(world, settings, surveyor, other, own).await? {
            Some(found) => reason = found,
            None => return Ok(()),
        }
    }
    Err(StartError::Failed(format!("{reason}. The files are unchanged")))
}

/// `own` is the last transaction in the files.
async fn contradiction(
    world: &World,
    settings: &Settings,
    surveyor: &Surveyor,
    other: &Server,
    own: Zxid,
) -> Result<Option<String>, StartError> {
    let Some((server, address)) = other.served().zip(surveyor.ports.address(other.id)) else {
        return Ok(None);
    };
    // A transaction is logged only after a majority has entered its epoch. These files would win the first election.
    if own.0 >> 32 > server.zxid >> 32 {
        return Ok(Some(format!(
            "the running ensemble is at zxid {}, but these files end in a later epoch, at {own}. Check that dataDir and \
             dataLogDir are those of this server, and not of another ensemble or an earlier attempt",
            Zxid(server.zxid)
        )));
    }
    Ok(match digests::compare(&*world.disk, settings, server, &address).await? {
        DigestComparison::Different(zxid) => Some(digests::difference(zxid)),
        DigestComparison::Equal(zxid) => {
            tracing::info!("the files had the digest of server {} at zxid {zxid}", other.id);
            None
        }
        DigestComparison::Unknown => None,
    })
}

/// The highest zxid that reconnecting clients have seen, if Apache ZooKeeper has lost its majority before any node saw it serve.
/// The clients are then the only evidence of what it has acknowledged. Otherwise 0, without a delay.
///
/// Returns `None` if the node must not enroll, because no client has reconnected either. The first election then needs all voters.
pub(super) async fn seen_by_clients(
    world: &World,
    settings: &Settings,
    surveyor: &Surveyor,
    servers: &[Server],
) -> Option<i64> {
    let is_unobserved = !servers.iter().any(Server::knows_served_zxid)
        && servers.iter().any(|it| it.state == State::Apache(Service::NotServing));
    if !is_unobserved {
        return Some(0);
    }
    let zxid = wait_for_clients(world, settings).await;
    tracing::info!(zxid = %Zxid(zxid), "Apache ZooKeeper serves no clients; using the highest zxid that its clients have seen");
    if zxid > 0 || !needs_clients(servers, surveyor.ports.members.voters().len()) {
        return Some(zxid);
    }
    // A node may have responded too late, or have enrolled meanwhile.
    let later = surveyor.find_migration().await;
    later.iter().any(|it| !it.is_apache() || it.served().is_some()).then_some(0)
}

/// Whether nodes could elect outdated files without these Apache servers, which will not serve again and so never report a zxid.
fn needs_clients(servers: &[Server], voters: usize) -> bool {
    let apache = servers.iter().filter(|it| it.is_voter && it.is_apache()).count();
    // A node that has enrolled may have seen them serve. With two voters, the majority is all of them.
    voters > 2 && (1..=voters / 2).contains(&apache) && servers.iter().all(Server::is_apache)
}

/// The highest zxid that reconnecting clients have seen; 0 if none has tried to resume its session.
async fn wait_for_clients(world: &World, settings: &Settings) -> i64 {
    let Some(config) = &settings.zookeeper else { return 0 };
    // The node's own sockets are bound but do not listen yet, so the ports can be bound a second time.
    let Ok(Ok(listener)) = zookeeper::bind(config).await.map(|port| zookeeper::listen(port, config, world))
    else {
        return 0;
    };
    listener.report_migration(&super::starting());
    sleep(CLIENTS_TIMEOUT).await;
    let zxid = listener.highest_zxid_seen();
    listener.close().await;
    zxid
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::zookeeper::srvr::ApacheServer;

    #[test]
    fn a_member_without_logs_needs_the_zxid_of_the_others() {
        let server = |state, converted| Server {
            id: 2,
            is_voter: true,
            state,
            known: KnownZxids { converted, served: 0 },
        };
        let apache = |zxid| {
            server(
                State::Apache(Service::Serving(ApacheServer { release: None, mode: Mode::Leader, zxid })),
                0,
            )
        };
        let node =
            |is_serving, converted| server(State::Zoolog { is_serving, is_migrating: false }, converted);
        let (first, later) = (0x1_0000_0005, 0x1_0000_0009);
        for (snapshot, other, expected) in [
            (0, apache(2 << 32), Verdict::Complete),
            (0, server(State::Down, 0), Verdict::Complete),
            (0, apache(first), Verdict::Behind(2, Zxid(first))),
            (first, apache(first), Verdict::Complete),
            (first, node(false, first), Verdict::Complete),
            (first, node(false, later), Verdict::Behind(2, Zxid(later))),
            (first, node(true, later), Verdict::Complete),
            (first, node(false, 0), Verdict::Unknown),
            (first, server(State::Down, 0), Verdict::Unknown),
        ] {
            assert_eq!(verify_snapshot(Zxid(snapshot), &[other]), expected, "{other:?}");
        }
    }

    #[test]
    fn a_majority_that_was_stopped_at_once_needs_the_zxids_of_clients() {
        let idle = State::Apache(Service::NotServing);
        let enrolled = State::Zoolog { is_serving: false, is_migrating: true };
        for (voters, states, expected) in [
            (3, vec![idle], true),
            (5, vec![idle, idle], true),
            (3, vec![idle, idle], false),
            (3, vec![idle, enrolled], false),
            (2, vec![idle], false),
        ] {
            let server = |(id, state)| Server { id, is_voter: true, state, known: KnownZxids::default() };
            let servers: Vec<Server> = (2..).zip(states).map(server).collect();
            assert_eq!(needs_clients(&servers, voters), expected, "{servers:?}");
        }
    }
}
