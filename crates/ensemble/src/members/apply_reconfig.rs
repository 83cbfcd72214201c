//! Executes ZooKeeper's reconfig operation on the leader.
//!
//! Invariants: all checks precede the first change, in the order of ZooKeeper's `PrepRequestProcessor`. The
//! voter set changes before the member list, so the list never contains a voter that has no vote. An
//! interrupted request can be repeated, and the list shows its progress. Tested in `crates/ensemble/tests/suite/members.rs`.
use crate::core::Core;
use crate::members::config_znode::{List, publish_locked};
use crate::members::votes::{Step, Votes};
use crate::members::{Member, Members, Role};
use crate::replica::LISTENER;
use crate::serve::call_quorum;
use jute::{ErrorCode, ReconfigRequest};
use quorum::message::{self, AddVoterRequest, NameVoterRequest, RemoveVoterRequest};
use quorum::{Endpoint, Millis};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tree::{AuthId, Perms, Request, Zxid};

/// The timeout for changing the voters.
const TIMEOUT_MS: u64 = 20_000;
/// The backoff before a voter change is retried because another one is in progress.
const PAUSE: Duration = Duration::from_millis(20);
/// The config version that matches any current version.
pub(crate) const ANY_CONFIG: i64 = -1;

/// The locks that serialize membership changes.
#[derive(Default)]
pub(crate) struct ReconfigState {
    /// Held during a reconfig, so that only one runs at a time.
    reconfig: Mutex<()>,
    /// Held while `/zookeeper/config` is written.
    pub(crate) list: Mutex<()>,
    /// The version that this node's `MembershipWatch` has applied; `None` without one.
    pub(crate) applied: tokio::sync::watch::Sender<Option<i64>>,
    /// Set while the node completes a reconfig that was pending at its start.
    pub(crate) is_pending: tokio::sync::watch::Sender<bool>,
}

/// Why a reconfig failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReconfigError {
    /// It was rejected, and nothing has changed.
    #[error("reconfig rejected: {0:?}")]
    Refused(ErrorCode),
    /// The node is not serving, or the leader was lost during the change. `/zookeeper/config` shows how much took effect.
    #[error("the outcome of the membership change is unknown")]
    Unknown,
}

impl ReconfigError {
    /// Whether repeating the request cannot help.
    pub fn is_permanent(self) -> bool {
        matches!(self, ReconfigError::Refused(ErrorCode::BadArguments | ErrorCode::ReconfigDisabled))
    }
}

fn refuse<T>(error: ErrorCode) -> Result<T, ReconfigError> {
    Err(ReconfigError::Refused(error))
}

/// Changes the membership as the leader of `epoch`. Returns the zxid of the transaction that wrote the new list.
pub(crate) async fn change(
    core: &Arc<Core>,
    epoch: i32,
    auth: &[AuthId],
    request: &ReconfigRequest,
) -> Result<Zxid, ReconfigError> {
    let Some(membership) = core.config.membership.as_ref().filter(|membership| membership.by_reconfig) else {
        return refuse(ErrorCode::ReconfigDisabled);
    };
    let started = Millis(core.world.clock.monotonic_ms());
    if membership.standalone && votes(core, Millis(0))?.has_one_replica() {
        return refuse(ErrorCode::Unimplemented);
    }
    if auth != [AuthId::superuser()] && core.is_migrating() {
        tracing::warn!("reconfig rejected: run `zoolog migration finalize` first");
        return refuse(ErrorCode::ReconfigInProgress);
    }
    let Ok(_only) = core.changing.reconfig.try_lock() else { return refuse(ErrorCode::ReconfigInProgress) };
    let _writing = core.changing.list.lock().await;
    if !publish_locked(core, epoch).await {
        return Err(ReconfigError::Unknown);
    }
    let Some(List { actual, version, .. }) = List::of(core) else { return Err(ReconfigError::Unknown) };
    if request.config_id != ANY_CONFIG && request.config_id != version {
        return refuse(ErrorCode::BadVersion);
    }
    let wanted = match actual.changed(request) {
        Ok(wanted) => wanted,
        Err(reason) => {
            tracing::warn!(reason, "reconfig rejected");
            return refuse(ErrorCode::BadArguments);
        }
    };
    if wanted.voters().len() < if membership.standalone { 2 } else { 1 } {
        tracing::warn!("reconfig rejected: too few voters would remain");
        return refuse(ErrorCode::BadArguments);
    }
    // A client always has its address as an identity.
    let is_internal = auth == [AuthId::superuser()];
    let (votes, voters) = (confirmed_votes(core, started).await?, wanted.voters());
    let observers = actual.iter().filter(|(_, it)| it.role == Role::Observer).map(|(id, _)| id).collect();
    if !if is_internal { votes.have_majority(&voters) } else { votes.permit(&voters, &observers) } {
        return refuse(ErrorCode::NewConfigNoQuorum);
    }
    if !may_write(core, auth) {
        return refuse(ErrorCode::NoAuth);
    }
    // Only a pending reconfig has its own version. ZooKeeper ignores one that a client sends.
    let text = request.new_members.as_ref().filter(|_| is_internal);
    let version_min = text.map_or(0, |text| Members::read(text.as_bytes()).1);
    let changed = execute(core, epoch, &wanted, version_min, started).await;
    if changed.is_err() {
        // If there is a new leader, it updates the znode too.
        publish_locked(core, epoch).await;
    }
    changed
}

/// The quorum as the leader sees it. A server is present if it has caught up recently, and not before `since`.
fn votes(core: &Core, since: Millis) -> Result<Votes, ReconfigError> {
    let now = Millis(core.world.clock.monotonic_ms());
    let described = core.replica.turn(&core.log).quorum().describe(&core.log, now);
    let since = since.max(Millis(now.0.saturating_sub(core.config.cluster.fetch_timeout_ms)));
    let is_leader = described.error == message::ErrorCode::None;
    is_leader.then(|| Votes::new(core.replica.own(), &described, since)).ok_or(ReconfigError::Unknown)
}

/// Waits until each server has fetched since `started`, or has timed out. A server that has just stopped would
/// otherwise count as present, and the removal of another voter could end the quorum.
async fn confirmed_votes(core: &Core, started: Millis) -> Result<Votes, ReconfigError> {
    loop {
        let confirmed = votes(core, started)?;
        if confirmed.present() == votes(core, Millis(0))?.present() {
            return Ok(confirmed);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn may_write(core: &Core, auth: &[AuthId]) -> bool {
    let reading = core.state.read();
    let znode = reading.tree.get(tree::CONFIG);
    znode.is_some_and(|znode| tree::permits(znode.acl(), auth, Perms::WRITE, &core.config.tree))
}

/// Changes the voters one at a time, and then the member list.
async fn execute(
    core: &Arc<Core>,
    epoch: i32,
    wanted: &Members,
    version_min: i64,
    started: Millis,
) -> Result<Zxid, ReconfigError> {
    let voters = wanted.voters();
    let deadline = core.world.clock.monotonic_ms() + TIMEOUT_MS;
    let mut listed = None;
    loop {
        let Some(step) = votes(core, started)?.next_step(&voters) else {
            return list(core, epoch, wanted, version_min).await;
        };
        // The next leader does not know the requested membership, so write the list before this node removes itself.
        if step == Step::Remove(core.replica.own()) && listed.is_none() {
            listed = Some(list(core, epoch, wanted, version_min).await?);
        }
        let changed = match call_quorum(core, request(step, wanted)).await {
            Some(message::Response::AddVoter(changed) | message::Response::RemoveVoter(changed)) => changed,
            _ => return Err(ReconfigError::Unknown),
        };
        match (changed.error, listed) {
            (message::ErrorCode::None, Some(zxid)) => return Ok(zxid),
            (message::ErrorCode::None, None) => {}
            (message::ErrorCode::RequestTimedOut, _) if core.world.clock.monotonic_ms() < deadline => {
                tokio::time::sleep(PAUSE).await;
            }
            _ => {
                tracing::warn!(?step, reason = changed.message, "reconfig did not complete; retry it");
                return Err(ReconfigError::Unknown);
            }
        }
    }
}

async fn list(
    core: &Arc<Core>,
    epoch: i32,
    members: &Members,
    version_min: i64,
) -> Result<Zxid, ReconfigError> {
    let request = Request::Configure { members: members.to_string().into(), version_min };
    core.decide(epoch, &request).await.map_err(|_| ReconfigError::Unknown)
}

fn request(step: Step, wanted: &Members) -> message::Request {
    let endpoint = |member: &Member| Endpoint {
        listener: LISTENER.to_owned(),
        host: member.address.host.clone(),
        port: member.address.port,
    };
    let endpoints = |id: i32| wanted.get(id).map(endpoint).into_iter().collect();
    match step {
        Step::Add(voter) => {
            let (endpoints, timeout_ms) = (endpoints(voter.id), TIMEOUT_MS);
            message::Request::AddVoter(AddVoterRequest { voter, endpoints, timeout_ms })
        }
        Step::Name(id) => message::Request::NameVoter(NameVoterRequest { id, endpoints: endpoints(id) }),
        Step::Remove(voter) => message::Request::RemoveVoter(RemoveVoterRequest { voter }),
    }
}
