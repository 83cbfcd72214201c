//! Which znodes a cluster link copies, and the source's handling of its standby's requests.
//!
//! Invariant: a delayed request of an earlier promotion neither sets nor removes the fence of a later one.
//! Tested in `crates/kafka/tests/it/link_metadata.rs`.
use crate::reserved::Reserved;
use crate::znodes::{Znodes, parent_of};
use ensemble::link::{Chunk, Fence, Promotion, Rejection, StoredState, TreeRequest};
use ensemble::{Ensemble, Identities, Refusal, ZnodeTopic};
use tree::{AclList, Owner, Perms, Tree, View, Zxid};

/// How many sessions are closed concurrently.
const CLOSING_MAX: usize = 256;

/// The znodes that a link copies: all except Kafka's metadata and the server's own.
pub struct Scope(Reserved);

impl Scope {
    /// The scope for the Kafka chroot of a tree.
    pub fn of(tree: &Tree) -> Scope {
        Scope(Reserved::of(tree))
    }

    /// Whether a znode at this path is copied, unless it is ephemeral.
    pub fn includes(&self, path: &str) -> bool {
        self.0.find(path).is_none()
    }

    /// Whether the sequence counter of the znode's parent is copied. Kafka and applications share some parents.
    pub fn includes_counter_for(&self, path: &str) -> bool {
        self.includes(path) || parent_of(path).is_some_and(|parent| self.includes(parent))
    }

    /// Kafka's subtrees, which stay writable.
    pub fn kafka_subtrees(&self) -> &[String] {
        &self.0.subtrees
    }

    /// The copied znodes of a running node. It blocks.
    pub fn znodes(&self, ensemble: &Ensemble) -> Result<Znodes, String> {
        let mut znodes = Znodes::default();
        ensemble.copy_tree(|view| {
            if matches!(&view, View::Node(it) if self.includes(it.path) && !matches!(it.owner, Owner::Session(_))) {
                znodes.add(view);
            }
        })?;
        Ok(znodes)
    }
}

/// The path below which a tree has its Kafka metadata.
pub fn kafka_chroot(tree: &Tree) -> String {
    Reserved::chroot_of(tree).unwrap_or_default().to_string()
}

/// Serves a request of a standby. The caller has checked its Kafka ACLs.
pub async fn serve(ensemble: &Ensemble, auth: &Identities, request: TreeRequest) -> Result<Chunk, Rejection> {
    if let TreeRequest::Claim(promotion) | TreeRequest::Unfence(promotion) = &request {
        let is_active = matches!(request, TreeRequest::Claim(_));
        if set_claim(ensemble, promotion, is_active).await? {
            return Ok(Chunk::default());
        }
    }
    ZnodeTopic::new(ensemble).check_access(auth).map_err(|reason| Rejection::Refused(reason.to_string()))?;
    let promotion = match &request {
        TreeRequest::Read(cursor) => {
            let chroot = ensemble.read(|view| Reserved::chroot_of(view.tree())).unwrap_or_default();
            let private = controller::layout::SECRET_ROOTS.map(|root| chroot.full(root).into_owned());
            let chunk = ensemble.read_for_link(auth, *cursor, private.into()).await?;
            return Ok(Chunk { kafka_chroot: chroot.to_string(), ..chunk });
        }
        TreeRequest::Fence(it)
        | TreeRequest::Claim(it)
        | TreeRequest::EndSessions(it)
        | TreeRequest::Unfence(it) => it.clone(),
    };
    let stored = StoredState::latest(ensemble).await?;
    if let Err(rejection) = check_fencing(ensemble, auth, &stored, &promotion).await {
        // A promotion that could not fence has nothing to cancel.
        let has_fenced = stored
            .state
            .fence
            .is_some_and(|it| it.is_active && it.promotion.cluster_id == promotion.cluster_id);
        let is_done =
            matches!((&request, &rejection), (TreeRequest::Unfence(_), Rejection::Refused(_))) && !has_fenced;
        return if is_done { Ok(Chunk::default()) } else { Err(rejection) };
    }
    let known = stored.state.fence.as_ref().filter(|it| it.promotion.cluster_id == promotion.cluster_id);
    let is_current = known.is_some_and(|it| it.is_active && it.promotion == promotion);
    let is_new = known.is_none_or(|it| it.promotion.generation < promotion.generation);
    match request {
        TreeRequest::Fence(_) if is_new => set_fence(ensemble, stored, promotion, true).await?,
        TreeRequest::Fence(_) if is_current => {}
        TreeRequest::EndSessions(_) if is_current => end_sessions(ensemble).await?,
        TreeRequest::Unfence(_) if is_new || is_current => {
            set_fence(ensemble, stored, promotion, false).await?
        }
        TreeRequest::Unfence(_) => {}
        _ => return Err(Rejection::Refused("this promotion was cancelled".to_owned())),
    }
    Ok(Chunk { end: ZnodeTopic::new(ensemble).high_watermark(), ..Chunk::default() })
}

/// Makes or cancels the claim of a standby that does not copy the znodes. Returns false if there is no claim to cancel.
async fn set_claim(ensemble: &Ensemble, promotion: &Promotion, is_active: bool) -> Result<bool, Rejection> {
    let mut stored = StoredState::latest(ensemble).await?;
    let is_own = |it: &&Fence| it.promotion.cluster_id == promotion.cluster_id;
    let known = stored.state.claim.iter().chain(&stored.state.fence).filter(is_own);
    let is_cancelled = known.clone().any(|it| {
        it.promotion.generation > promotion.generation || (it.promotion == *promotion && !it.is_active)
    });
    if is_active {
        require_no_successor(&stored, promotion)?;
        if is_cancelled {
            return Err(Rejection::Refused("this promotion was cancelled".to_owned()));
        }
    } else if is_cancelled || !stored.state.claim.iter().filter(is_own).any(|it| it.is_active) {
        return Ok(false);
    }
    stored.state.claim = Some(Fence { promotion: promotion.clone(), is_active });
    stored.commit(ensemble, Vec::new(), Zxid::NONE).await?;
    Ok(true)
}

/// At most one standby takes over the writes of a source.
fn require_no_successor(stored: &StoredState, promotion: &Promotion) -> Result<(), Rejection> {
    if stored.state.following.is_some() {
        return Err(Rejection::Refused("the source is itself a standby".to_owned()));
    }
    let active = stored.state.fence.iter().chain(&stored.state.claim).filter(|it| it.is_active);
    match active.map(|it| &it.promotion.cluster_id).find(|id| **id != promotion.cluster_id) {
        Some(other) => {
            Err(Rejection::Refused(format!("cluster {other} was already promoted in place of the source")))
        }
        None => Ok(()),
    }
}

async fn check_fencing(
    ensemble: &Ensemble,
    auth: &Identities,
    stored: &StoredState,
    promotion: &Promotion,
) -> Result<(), Rejection> {
    require_no_successor(stored, promotion)?;
    if tree::is_super(auth) {
        return Ok(());
    }
    let (node, auth) = (ensemble.clone(), auth.clone());
    let checked = ensemble.world().workers.blocking(move || may_write_everything(&node, &auth)).await;
    match checked.map_err(|error| error.to_string()).flatten().map_err(Rejection::Unavailable)? {
        true => Ok(()),
        false => Err(Rejection::Refused(
            "the source has znodes that the link's user cannot write; authenticate the link as a super user"
                .to_owned(),
        )),
    }
}

/// A fence takes permissions from all clients, so its requester must have each one that an ACL grants.
fn may_write_everything(ensemble: &Ensemble, auth: &Identities) -> Result<bool, String> {
    let (scope, mut is_permitted) = (ensemble.read(|view| Scope::of(view.tree())), true);
    let permits = |acl: &AclList| {
        let granted = [Perms::WRITE, Perms::CREATE, Perms::DELETE, Perms::ADMIN].into_iter();
        let mut granted =
            granted.filter(|perm| acl.entries().iter().any(|entry| entry.perms.intersects(*perm)));
        acl.is_open() || granted.all(|perm| tree::permits(acl, auth, perm, &ensemble.config().tree))
    };
    ensemble.copy_tree(|view| {
        is_permitted &= !matches!(view, View::Node(it) if !permits(it.acl) && scope.includes(it.path));
    })?;
    Ok(is_permitted)
}

async fn set_fence(
    ensemble: &Ensemble,
    mut stored: StoredState,
    promotion: Promotion,
    is_active: bool,
) -> Result<(), Refusal> {
    let mut writable = ensemble.read(|view| Reserved::of(view.tree())).subtrees;
    // An operator must be able to remove the fence if the standby is lost.
    writable.push(tree::READ_ONLY.to_owned());
    let standby = promotion.cluster_id.clone();
    stored.state.fence = Some(Fence { promotion, is_active });
    stored.commit(ensemble, StoredState::restrict_writes(is_active.then_some(&writable)), Zxid::NONE).await?;
    match is_active {
        true => tracing::warn!(standby, "the znodes are read-only, because a standby is being promoted"),
        false => tracing::info!(
            standby,
            "the znodes are writable, because the promotion of a standby was cancelled"
        ),
    }
    Ok(())
}

/// Ends the client sessions that own ephemeral znodes, so that none keeps a lock that another cluster may grant.
pub async fn end_sessions(ensemble: &Ensemble) -> Result<(), Refusal> {
    let owners: Vec<_> = ensemble.read(|view| {
        let owners = view.tree().sessions().filter(|(_, session)| session.ephemeral_count() > 0);
        owners.map(|(id, _)| id).filter(|id| !ensemble::is_of_a_node(*id)).collect()
    });
    for ids in owners.chunks(CLOSING_MAX) {
        for result in futures_util::future::join_all(ids.iter().map(|id| ensemble.close_session(*id))).await {
            // The tree rejects only a session that has already ended.
            result
                .or_else(|refusal| if matches!(refusal, Refusal::Tree(_)) { Ok(()) } else { Err(refusal) })?;
        }
    }
    Ok(())
}
