//! Chooses the chroot of Kafka's metadata: the root, or the path at the end of `zookeeper.connect`.
//!
//! Invariants: a cluster has one chroot, regardless of its nodes' settings. The first broker records it in a znode. Metadata at
//! the root stays there. Existing znodes of other writers are adopted only if they describe the
//! partitions that a node brings.
use controller::layout;
use ensemble::{Brokers, Chroot, Ensemble, Refusal};
use std::collections::BTreeSet;
use std::time::Duration;
use takeover::{is_kafka_at_root, recorded_kafka_chroot};
use tree::{AclList, AuthId, Create, CreateMode, Op, Request, Tree};

/// The znode that records the chroot. If the chroot is the root, the znode exists only until the metadata has been written.
const NOTE: &str = takeover::KAFKA_CHROOT_ZNODE;
/// The chroot that is used if other applications occupy Kafka's paths at the root.
const ASIDE: &str = "/zoolog";
/// The backoff before the znode is written again.
const RETRY: Duration = Duration::from_millis(100);

/// A broker's input to the choice of the chroot.
pub(crate) struct ChrootClaim<'a> {
    /// The path that `zookeeper.connect` ends with.
    pub(crate) configured: &'a Chroot,
    /// Whether that key is set at all.
    pub(crate) is_named: bool,
    /// The cluster ID in its data directories.
    pub(crate) cluster_id: Option<&'a str>,
    /// Whether they contain partitions.
    pub(crate) has_partitions: bool,
}

impl ChrootClaim<'_> {
    /// Chooses the chroot for a tree that has none yet. An error explains why none is possible.
    fn choose(&self, tree: &Tree) -> Result<Chroot, String> {
        let configured = self.configured;
        let has = |path: &str| tree.get(&configured.full(path)).is_some();
        let data = tree.get(&configured.full(layout::CLUSTER_ID)).and_then(|node| node.data());
        let there = data.and_then(|data| {
            layout::decode::<layout::ClusterId>("cluster id", layout::CLUSTER_ID, data).ok()
        });
        let is_own = match (self.cluster_id, there) {
            (Some(own), Some(there)) => own == there.id,
            _ => self.has_partitions,
        };
        if has(layout::TOPICS) && is_own {
            return Ok(configured.clone());
        }
        if self.has_partitions {
            return Err(format!(
                "log.dirs contains partitions, but their metadata is not under the chroot {configured}; set \
                 zookeeper.connect to the migrated ZooKeeper nodes, with the chroot that Kafka used"
            ));
        }
        if self.is_named || !configured.is_root() {
            return match has(layout::TOPICS) {
                false => Ok(configured.clone()),
                true => Err(format!(
                    "the chroot {configured} contains another Kafka cluster's metadata, but log.dirs contains \
                     none of its data; set log.dirs to that cluster's directories to migrate it, or use \
                     another chroot in zookeeper.connect"
                )),
            };
        }
        let Some(taken) = layout::PROTECTED_ROOTS.into_iter().find(|path| has(path)) else {
            return Ok(configured.clone());
        };
        let mut path = ASIDE.to_owned();
        while tree.get(&path).is_some() {
            path.push('_');
        }
        tracing::info!("{taken} is already in use; storing this cluster's Kafka metadata under {path}");
        Chroot::parse(&path).ok_or(path)
    }
}

/// The chroot according to this node's tree; `None` before it has been chosen.
///
/// # Errors
/// A message for the user if the chroot znode is invalid.
pub(crate) fn current_chroot(ensemble: &Ensemble) -> Result<Option<Chroot>, String> {
    ensemble.read(|view| recorded_kafka_chroot(view.tree()))
}

/// The [`ensemble::FindBrokers`] of every node. It finds the brokers that [`controller::ClusterView::knows_broker`] accepts.
pub(crate) fn brokers(tree: &Tree) -> Option<Brokers> {
    let chroot = recorded_kafka_chroot(tree).ok()??;
    let znode = |path: &str| tree.get(&chroot.full(path));
    let named =
        [layout::BROKER_IDS, layout::NODE_STATES].into_iter().filter_map(znode).flat_map(|it| it.children());
    let mut ids: BTreeSet<i32> = named.filter_map(|name| name.parse().ok()).collect();
    let path = layout::topic_path(ensemble::ZNODES_TOPIC);
    let assignment = znode(&path)
        .and_then(|it| layout::decode::<layout::TopicAssignment>("topic", &path, it.data()?).ok());
    ids.extend(assignment.into_iter().flat_map(|it| it.partitions.into_values().flatten()));
    Some(Brokers { chroot, ids })
}

/// Determines the chroot. This node's claim applies only if it is the first broker.
pub(crate) async fn settle(ensemble: &Ensemble, claim: &ChrootClaim<'_>) -> Result<Chroot, String> {
    let configured = claim.configured;
    loop {
        // Read both from one view, so that what another node writes after choosing the chroot is not mistaken for foreign data.
        let (place, is_settled) = ensemble.read(|view| match recorded_kafka_chroot(view.tree())? {
            Some(place) => Ok((place, true)),
            None => claim.choose(view.tree()).map(|place| (place, false)),
        })?;
        if is_settled {
            if !configured.is_root() && place != *configured {
                tracing::warn!(
                    "ignoring the chroot {configured} in zookeeper.connect: this cluster's Kafka metadata is already stored under {place}"
                );
            }
            return Ok(place);
        }
        let note = Create {
            path: NOTE.into(),
            data: Some(place.to_string().into()),
            acl: AclList::read_only(),
            mode: CreateMode::Persistent,
            ttl_ms: None,
        };
        if let Err(error) = write(ensemble, Op::Create(note)).await {
            // Another node was faster, or there is currently no leader.
            tracing::debug!(%error, "retrying the lookup of the Kafka chroot");
            tokio::time::sleep(RETRY).await;
        }
    }
}

/// Deletes the chroot znode once the metadata exists at the root.
pub(crate) async fn tidy(ensemble: &Ensemble) {
    let is_superfluous =
        ensemble.read(|view| is_kafka_at_root(view.tree()) && view.tree().get(NOTE).is_some());
    if !is_superfluous {
        return;
    }
    if let Err(error) = write(ensemble, Op::Delete { path: NOTE.into(), version: -1 }).await {
        tracing::debug!(%error, "the next start removes {NOTE}");
    }
}

async fn write(ensemble: &Ensemble, op: Op) -> Result<(), Refusal> {
    ensemble.write(None, &[AuthId::superuser()], Request::Op(op)).await.map(|_| ())
}

/// The DIGEST-MD5 secret of a user that is stored in Kafka's metadata, for the ZooKeeper port.
pub fn stored_digest_secret(tree: &tree::Tree, user: &str) -> Option<security::sasl::DigestSecret> {
    controller::admin::digest_secret(tree, &takeover::recorded_kafka_chroot(tree).ok()??, user)
}
