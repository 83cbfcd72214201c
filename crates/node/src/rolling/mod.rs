//! A rolling migration from Apache ZooKeeper: enrolls a converted node, and reports the stage until the migration is finalized.
//!
//! `survey` finds out what runs on each server, `evidence` compares the data of both sides, and `guidance` turns that into advice. `guard`
//! keeps connections away from Apache's servers. `check` serves the commands that run without a node. The files are in `takeover`.
//! `admission` refuses files that the rest of the ensemble contradicts, and `digests` compares their tree with a running server's.
//! `last_changes` compares the trees on the way back.
//!
//! Invariant: a node enrolls only if another server still runs Apache ZooKeeper or is already migrating. After all servers were stopped, the
//! first election needs all voters and `old_servers` writes the fence. Every node of an open migration keeps a fence, enrolled or not.
mod admission;
pub(crate) mod check;
mod digests;
mod evidence;
mod guard;
mod guidance;
mod last_changes;
mod survey;

pub(crate) use admission::require_convertible;
pub(crate) use guard::ApacheGuard;
pub(crate) use guidance::starting;

use crate::data_dirs::ZNODES_DIR;
use crate::migration::directories_of;
use crate::node_query::Reply;
use crate::peer_transports::PeerTransports;
use crate::settings::Settings;
use crate::start_error::StartError;
use base::{Disk, World};
use ensemble::{Conversion, Ensemble, Members, MigrationStatus, Role, WayBack};
use evidence::Evidence;
use guidance::Direction;
use std::time::Duration;
use survey::{ClientPorts, Server, State, Surveyor};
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
            "this node has lost its znode log, and the files in version-2 are outdated; it must fetch the tree from a leader. To discard \
             all later writes and convert those files again, delete log.7fffffffffffffff and __znodes-0 on every node"
        );
    }
}

/// The guard for a node's connections. It starts active if the directories were Apache ZooKeeper's.
pub(crate) fn guard(disk: &dyn Disk, settings: &Settings) -> ApacheGuard {
    let is_active = directories_of(settings).has_apache_directory(disk);
    ApacheGuard::new(&members_of(settings), settings.ensemble.node_id, is_active)
}

/// The `server.N` entries.
pub(crate) fn members_of(settings: &Settings) -> Members {
    settings.ensemble.membership.as_ref().map(|it| it.named.clone()).unwrap_or_default()
}

fn surveyor(settings: &Settings, transports: &PeerTransports) -> Surveyor {
    Surveyor {
        ports: ClientPorts::of(settings),
        peers: transports.to_quorum.clone(),
        guard: transports.guard.clone(),
    }
}

/// Enrolls a new conversion if this is a rolling migration. The caller must hold the node's ports.
pub(crate) async fn conversion(
    world: &World,
    settings: &Settings,
    transports: Option<&PeerTransports>,
) -> Result<Option<Conversion>, StartError> {
    let (disk, directories, node_id) = (&*world.disk, directories_of(settings), settings.ensemble.node_id);
    let mut enrollment = directories.enrollment(disk)?;
    if let (None, Some(transports), Some(membership)) =
        (&enrollment, transports, &settings.ensemble.membership)
        && directories.can_enroll(disk)
        && let surveyor = surveyor(settings, transports)
        && let servers = surveyor.find_migration().await
        && let Some(server) = servers.last()
    {
        match check::obstacle(settings, server.served().and_then(|it| it.release)) {
            Some(obstacle) => tracing::warn!(
                "a rolling migration is not possible because {obstacle}; this node waits until all voters run Zoolog. \
                 To cancel, stop it and run `zoolog revert`"
            ),
            None => {
                admission::require_same_history(world, settings, &surveyor, server).await?;
                match admission::seen_by_clients(world, settings, &surveyor, &servers).await {
                    Some(zxid) => {
                        let mut evidence = Evidence::default();
                        evidence.observed.zxid = zxid;
                        evidence.observe(&servers);
                        enrollment = Some(directories.enroll(disk, node_id, membership.named.voters())?);
                        directories.record_observed(disk, &evidence.observed)?;
                        tracing::info!(
                            "rolling migration: Apache ZooKeeper cannot start on this directory until you run `zoolog revert`"
                        );
                    }
                    None => tracing::warn!(
                        "Apache ZooKeeper has lost its majority and no client has reconnected, so nothing shows that these files are \
                         current; this node waits until all voters run Zoolog. To cancel, stop it and run `zoolog revert`"
                    ),
                }
            }
        }
    }
    // A copy of another node's directory must not vote in that node's place.
    let Some(enrollment) = enrollment.filter(|it| it.node_id == node_id) else { return Ok(None) };
    let listed = if settings.is_standalone() { [node_id].into() } else { members_of(settings).voters() };
    // A node that joins through other nodes lists no voters.
    if !listed.is_empty() {
        directories.require_old_voters(disk, &enrollment, &listed)?;
    }
    Ok(Some(Conversion::new(enrollment.voters, enrollment.epoch)))
}

/// Records the migration in the tree and keeps the fence and the guidance current, until the migration is finalized. Without a
/// migration it ends as soon as the node serves.
pub(crate) fn monitor(
    ensemble: &Ensemble,
    settings: &Settings,
    transports: &PeerTransports,
) -> impl Future<Output = ()> + use<> {
    let directories = directories_of(settings);
    let enrollment = directories.enrollment(&*ensemble.world().disk).ok().flatten();
    let evidence = Evidence::new(enrollment.map(|it| it.observed).unwrap_or_default());
    // Before the node serves any vote request.
    evidence.enforce(ensemble);
    ensemble.set_migration_status(ensemble.is_migrating().then(starting));
    let (surveyor, obstacle) = (surveyor(settings, transports), check::obstacle(settings, None));
    Monitor { ensemble: ensemble.clone(), directories, surveyor, obstacle }.run(evidence)
}

struct Monitor {
    ensemble: Ensemble,
    directories: Directories,
    surveyor: Surveyor,
    /// Why the configuration rules out a rolling migration.
    obstacle: Option<String>,
}

impl Monitor {
    async fn run(self, evidence: Evidence) {
        let is_migrating = self.joins_migration().await;
        if is_migrating {
            self.surveyor.guard.set_active(true);
            self.guide(evidence).await;
        }
        self.surveyor.guard.set_active(false);
        self.ensemble.set_migration_status(None);
        if is_migrating {
            match self.directories.end_migration(self.disk()) {
                Ok(()) => tracing::info!(
                    "the migration is finalized; uninstall Apache ZooKeeper before you delete version-2"
                ),
                Err(error) => {
                    tracing::warn!(%error, "the migration is finalized, but its state cannot be deleted")
                }
            }
        }
    }

    fn disk(&self) -> &dyn Disk {
        &*self.ensemble.world().disk
    }

    fn is_voter(&self) -> bool {
        let ports = &self.surveyor.ports;
        ports.members.get(ports.node_id).is_some_and(|own| own.role == Role::Participant)
    }

    /// Whether there is an open migration. A node that is not enrolled learns that from the other nodes or from the replicated tree.
    async fn joins_migration(&self) -> bool {
        let (ensemble, mut polls) = (&self.ensemble, 0_u32);
        while !ensemble.is_migrating() {
            let is_serving = ensemble.is_serving();
            if is_serving && ensemble.read(|view| WayBack::of(view.tree())) == WayBack::Closed {
                return false;
            }
            if is_serving || polls.is_multiple_of(POLLS_PER_SURVEY) {
                let replies = self.surveyor.replies().await;
                if replies
                    .iter()
                    .any(|it| matches!(it, Reply::Report(it) if it.is_serving && it.is_migrating))
                {
                    let fenced = self.directories.fence(self.disk());
                    ensemble.set_migration_status(Some(guidance::with_fence(starting(), fenced)));
                } else if is_serving {
                    return ensemble.is_migrating();
                } else if self.surveyor.guard.is_active()
                    || replies.iter().any(|it| matches!(it, Reply::Silent))
                {
                    // The quorum port of an Apache leader accepts connections, but does not respond.
                    self.report_apache_servers().await;
                }
            }
            polls = polls.wrapping_add(1);
            tokio::time::sleep(POLL).await;
        }
        true
    }

    /// Explains why the node waits, if it is not enrolled although other servers run Apache ZooKeeper.
    async fn report_apache_servers(&self) {
        let servers = self.surveyor.others().await;
        if !servers.iter().any(Server::is_apache) {
            return self.ensemble.set_migration_status(None);
        }
        self.surveyor.guard.set_active(true);
        let release = servers.iter().filter_map(|it| it.served()?.release).min();
        let reason = match (&self.obstacle, check::too_old(release)) {
            _ if !self.directories.is_converted(self.disk()) => None,
            (Some(obstacle), _) => Some(obstacle.clone()),
            (None, Some(too_old)) => Some(too_old),
            (None, None) => Some(
                "at its first start, it found no Apache server on an election port, or neither a majority of them nor a client, or \
                 dataDir lacked the epoch files"
                    .to_owned(),
            ),
        };
        // No election needs an observer.
        if self.is_voter() {
            self.publish(guidance::unenrolled(self.surveyor.ports.node_id, &servers, reason));
        }
    }

    async fn guide(&self, mut evidence: Evidence) {
        let (Monitor { ensemble, directories, surveyor, .. }, disk) = (self, self.disk());
        let (mut seen, mut polls, mut direction) = (None, 0, Direction::default());
        while ensemble.is_migrating() {
            if ensemble.is_serving() {
                self.record(evidence.observed.release.as_deref()).await;
            }
            let local = Some((ensemble.is_serving(), ensemble.leader(), ensemble.election_status().others));
            polls += 1;
            if local != seen || polls >= POLLS_PER_SURVEY {
                (seen, polls) = (local, 0);
                let fenced = directories.fence(disk);
                let mut servers = surveyor.others().await;
                let state = State::Zoolog { is_serving: ensemble.is_serving(), is_migrating: true };
                servers.push(Server {
                    id: surveyor.ports.node_id,
                    is_voter: self.is_voter(),
                    state,
                    known: Default::default(),
                });
                servers.sort_by_key(|server| server.id);
                let objection = evidence.objection(ensemble, &surveyor.ports, &servers).await;
                let written = fenced.and(directories.record_observed(disk, &evidence.observed));
                let status =
                    guidance::status(&servers, direction.is_back(&servers), ensemble.revert_obstacle());
                self.publish(guidance::with_fence(guidance::with_objection(status, objection), written));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Writes to the tree what it lacks of the migration.
    async fn record(&self, release: Option<&str>) {
        let ensemble = &self.ensemble;
        if ensemble.read(|view| WayBack::of(view.tree())) == WayBack::Unrecorded
            && let Ok(Some(enrollment)) = self.directories.enrollment(self.disk())
        {
            ensemble.record_migration(&enrollment.voters).await;
        }
        if let Some(release) = release
            && ensemble.read(|view| ensemble::migrated_release(view.tree()).is_none())
        {
            ensemble.record_migrated_release(release).await;
        }
    }

    fn publish(&self, status: MigrationStatus) {
        if self.ensemble.migration_status().as_ref() != Some(&status) {
            let (safe_to_continue, next_step) = (status.is_safe, &status.next_step);
            tracing::info!(safe_to_continue, next_step, "migration stage {}", status.stage);
            self.ensemble.set_migration_status(Some(status));
        }
    }
}
