//! A rolling migration from Apache ZooKeeper: enrolls a converted node, and reports the stage until the migration is finalized.
//!
//! `survey` finds out what runs on each server, and `guidance` turns that into advice. The files are in `takeover`.
//!
//! Invariant: a node enrolls only if another server still runs Apache ZooKeeper or is already migrating. After all servers were stopped, the
//! first election needs all voters and Apache's files stay unchanged. Every node of an open migration keeps a fence, enrolled or not.
mod guidance;
mod survey;

pub(crate) use guidance::starting;

use crate::data_dirs::ZNODES_DIR;
use crate::migration::directories_of;
use crate::node::StartError;
use crate::settings::Settings;
use base::World;
use ensemble::{Conversion, Ensemble, Members, Role, WayBack};
use guidance::Direction;
use net::Peers;
use std::time::Duration;
use survey::{Server, State};
use takeover::Directories;

/// How often the node checks whether the leader, or its contact with the voters, has changed.
const POLL: Duration = Duration::from_millis(250);
/// After how many polls it repeats the survey anyway. Apache ZooKeeper logs a warning for each.
const POLLS_PER_SURVEY: u32 = 12;

/// A fence proves that the cluster has data, so a fenced node with an empty log must not vote.
pub(crate) fn require_data_behind_fence(world: &World, settings: &mut Settings) {
    if !directories_of(settings).is_fenced(&*world.disk) {
        return;
    }
    settings.ensemble.begins_empty = false;
    if !world.disk.exists(&settings.ensemble.dir.join(ZNODES_DIR)) {
        tracing::warn!(
            "this node has lost its znode log, and the files in version-2 are outdated; it must fetch the tree from a leader"
        );
    }
}

/// Enrolls a new conversion if this is a rolling migration. The caller must hold the node's ports.
pub(crate) async fn conversion(
    world: &World,
    settings: &Settings,
    peers: Option<&Peers>,
) -> Result<Option<Conversion>, StartError> {
    let (disk, directories, node_id) = (&*world.disk, directories_of(settings), settings.ensemble.node_id);
    let mut enrollment = directories.enrollment(disk)?;
    if let (None, Some(peers), Some(membership)) = (&enrollment, peers, &settings.ensemble.membership)
        && directories.can_enroll(disk)
        && survey::finds_migration(&membership.named, node_id, peers).await
    {
        match settings.rolling_obstacle {
            Some(obstacle) => tracing::warn!(
                "a rolling migration is not possible because {obstacle}; this node waits until all voters run Zoolog. \
                 To cancel, stop it and run `zoolog revert`"
            ),
            None => {
                enrollment = Some(directories.enroll(disk, node_id, membership.named.voters())?);
                tracing::info!(
                    "rolling migration: Apache ZooKeeper cannot start on this directory until you run `zoolog revert`"
                );
            }
        }
    }
    // A copy of another node's directory must not vote in that node's place.
    Ok(enrollment.filter(|it| it.node_id == node_id).map(|it| Conversion::new(it.voters, it.epoch)))
}

/// Records the migration in the tree and keeps the fence and the guidance current, until the migration is finalized. Without a
/// migration it ends as soon as the node serves.
pub(crate) fn monitor(
    ensemble: &Ensemble,
    settings: &Settings,
    peers: &Peers,
) -> impl Future<Output = ()> + use<> {
    let members = settings.ensemble.membership.as_ref().map(|it| it.named.clone()).unwrap_or_default();
    ensemble.set_migration_status(ensemble.is_migrating().then(starting));
    run(ensemble.clone(), directories_of(settings), members, peers.clone())
}

/// Whether there is an open migration. A node that is not enrolled learns that from the other nodes or from the replicated tree.
async fn joins_migration(
    ensemble: &Ensemble,
    directories: &Directories,
    members: &Members,
    peers: &Peers,
) -> bool {
    let mut is_first = true;
    while !ensemble.is_migrating() {
        let is_serving = ensemble.is_serving();
        if is_serving && ensemble.read(|view| WayBack::of(view.tree())) == WayBack::Closed {
            return false;
        }
        if std::mem::take(&mut is_first) || is_serving {
            if survey::finds_serving_migration(members, ensemble.config().node_id, peers).await {
                let fenced = directories.fence(&*ensemble.world().disk);
                ensemble.set_migration_status(Some(guidance::with_fence(starting(), fenced)));
            } else if is_serving {
                return ensemble.is_migrating();
            }
        }
        tokio::time::sleep(POLL).await;
    }
    true
}

async fn run(ensemble: Ensemble, directories: Directories, members: Members, peers: Peers) {
    if !joins_migration(&ensemble, &directories, &members, &peers).await {
        return ensemble.set_migration_status(None);
    }
    let (node_id, disk) = (ensemble.config().node_id, &*ensemble.world().disk);
    let (mut seen, mut polls, mut direction) = (None, 0, Direction::default());
    while ensemble.is_migrating() {
        let is_recorded = ensemble.read(|view| WayBack::of(view.tree())) != WayBack::Unrecorded;
        if !is_recorded
            && ensemble.is_serving()
            && let Ok(Some(enrollment)) = directories.enrollment(disk)
        {
            ensemble.record_migration(&enrollment.voters).await;
        }
        let local = Some((ensemble.is_serving(), ensemble.leader(), ensemble.election_status().others));
        polls += 1;
        if local != seen || polls >= POLLS_PER_SURVEY {
            (seen, polls) = (local, 0);
            let fenced = directories.fence(disk);
            let mut servers = survey::others(&members, node_id, &peers).await;
            let is_voter = members.get(node_id).is_some_and(|own| own.role == Role::Participant);
            let state = State::Zoolog { is_serving: ensemble.is_serving(), is_migrating: true };
            servers.push(Server { id: node_id, is_voter, state });
            servers.sort_by_key(|server| server.id);
            let status = guidance::status(&servers, direction.is_back(&servers), ensemble.revert_obstacle());
            let status = guidance::with_fence(status, fenced);
            if ensemble.migration_status().as_ref() != Some(&status) {
                let (safe_to_continue, next_step) = (status.is_safe, &status.next_step);
                tracing::info!(safe_to_continue, next_step, "migration stage {}", status.stage);
                ensemble.set_migration_status(Some(status));
            }
        }
        tokio::time::sleep(POLL).await;
    }
    ensemble.set_migration_status(None);
    match directories.end_migration(disk) {
        Ok(()) => tracing::info!(
            "the migration is finalized; uninstall Apache ZooKeeper before you delete version-2"
        ),
        Err(error) => tracing::warn!(%error, "the migration is finalized, but its state cannot be deleted"),
    }
}
