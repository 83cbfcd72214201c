//! Decides whether a node may adopt a data directory that was written under another node ID.
//!
//! The directory can be a copy, as when all nodes are restored from one backup. It can also be a member's only volume, mounted on
//! the wrong node. The two look the same, so the node queries its peers.
//!
//! Invariant: the node changes nothing in the directory until this check has passed.
use crate::node_query::{self, Reply};
use crate::settings::Settings;
use crate::start_error::StartError;
use kafka_wire::messages::node_query::NodeReport;
use net::{Address, Peers};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use uuid::Uuid;

/// The pause between two rounds of queries.
const RETRY: Duration = Duration::from_millis(100);
/// How often a waiting node logs that it is waiting.
const WAITING_REPORT: Duration = Duration::from_secs(10);
/// For how long the owner may fail to respond without refusing the connection. It may be waiting for this node in the same way.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The node and the directory that it has found.
#[derive(Clone, Copy, Debug)]
struct Claim {
    node_id: i32,
    is_voter: bool,
    /// The node ID in `meta.properties`.
    owner: i32,
    is_owner_configured: bool,
    directory_id: Uuid,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Adopt,
    Refuse,
    Wait,
}

/// Returns once the directory of `owner` may be adopted.
pub(crate) async fn check(
    settings: &Settings,
    peers: &Peers,
    owner: i32,
    directory_id: Uuid,
) -> Result<(), StartError> {
    let (node_id, addresses) = (settings.ensemble.node_id, settings.peer_addresses());
    let is_voter = settings.ensemble.cluster.voters.iter().any(|voter| voter.id == node_id);
    let is_owner_configured = addresses.iter().any(|(id, _)| *id == Some(owner));
    let claim = Claim { node_id, is_voter, owner, is_owner_configured, directory_id };
    let path = std::path::absolute(&settings.ensemble.dir).unwrap_or_else(|_| settings.ensemble.dir.clone());
    let (mut reported, mut responded) = (None::<Instant>, Instant::now());
    loop {
        let replies = call_all(peers, &addresses, claim).await;
        if !replies.iter().any(|(id, reply)| *id == Some(owner) && matches!(reply, Reply::Silent)) {
            responded = Instant::now();
        }
        match claim.decide(&replies) {
            Decision::Adopt => {
                let dir = path.display();
                tracing::warn!(former = owner, %dir, "node {node_id} is adopting data that was written under another node ID");
                return Ok(());
            }
            Decision::Wait if responded.elapsed() < SILENCE_MAX => {}
            Decision::Wait | Decision::Refuse => {
                return Err(StartError::OtherMember { path, owner, node_id });
            }
        }
        if reported.is_none_or(|at| at.elapsed() >= WAITING_REPORT) {
            reported = Some(Instant::now());
            tracing::warn!(
                "{} belongs to node {owner}. Node {node_id} waits, without changing it, until its peers show whether it is a \
                 copy. If the volume is mounted on the wrong node, stop this node and mount its own",
                path.display()
            );
        }
        tokio::time::sleep(RETRY).await;
    }
}

async fn call_all(
    peers: &Peers,
    addresses: &[(Option<i32>, Address)],
    claim: Claim,
) -> Vec<(Option<i32>, Reply)> {
    let mut queries = JoinSet::new();
    for (id, address) in addresses.iter().cloned() {
        let query = node_query::query(peers.clone(), address, vec![claim.node_id, claim.owner]);
        queries.spawn(base::boxed(async move { (id, query.await) }));
    }
    let mut replies = Vec::new();
    while let Some(Ok((id, reply))) = queries.join_next().await {
        // The owner's report decides, so there is no need to wait for nodes that are in this check themselves.
        let is_decisive =
            matches!(&reply, Reply::Report(report) if report.node_id == claim.owner && report.has_data);
        replies.push((id, reply));
        if is_decisive {
            break;
        }
    }
    replies
}

impl Claim {
    fn decide(self, replies: &[(Option<i32>, Reply)]) -> Decision {
        let reports: Vec<&NodeReport> = replies
            .iter()
            .filter_map(|(_, reply)| if let Reply::Report(report) = reply { Some(report) } else { None })
            .collect();
        let refuse_if = |is_refused| if is_refused { Decision::Refuse } else { Decision::Adopt };
        if let Some(owner) = reports.iter().find(|report| report.node_id == self.owner && report.has_data) {
            // A restore from one backup has no leader until all voters run. With a leader, this voter has a volume of its own.
            let has_own_volume = owner.has_leader && owner.voter_ids.contains(&self.node_id);
            return refuse_if(owner.directory_id != self.directory_id || has_own_volume);
        }
        let mut with_other_data =
            reports.iter().filter(|it| it.has_data && it.directory_id != self.directory_id);
        if self.is_owner_configured {
            return match with_other_data.next().is_some() {
                false if reports.len() < replies.len() => Decision::Wait,
                is_refused => refuse_if(is_refused),
            };
        }
        // After a change of the node ID, the new ID is not a member yet.
        let is_member =
            |report: &NodeReport, id| report.voter_ids.contains(&id) || report.broker_ids.contains(&id);
        let are_both_members =
            with_other_data.any(|it| is_member(it, self.node_id) && is_member(it, self.owner));
        let has_evidence = replies.is_empty() || !reports.is_empty();
        // Voters cannot wait for each other, because all of them may hold copies.
        if has_evidence || self.is_voter { refuse_if(are_both_members) } else { Decision::Wait }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Decision::{Adopt, Refuse, Wait};

    /// Voter 1 has the directory of voter 2.
    const CLAIM: Claim = Claim {
        node_id: 1,
        is_voter: true,
        owner: 2,
        is_owner_configured: true,
        directory_id: Uuid::from_u128(2),
    };

    /// A running node with the directory of `directory_of`, or with an empty one for 0.
    fn running(node_id: i32, directory_of: u128, has_leader: bool) -> (Option<i32>, Reply) {
        let report = NodeReport {
            node_id,
            directory_id: Uuid::from_u128(directory_of),
            has_data: directory_of != 0,
            has_leader,
            voter_ids: vec![1, 2, 3],
            broker_ids: vec![4, 5],
            ..NodeReport::default()
        };
        (Some(node_id), Reply::Report(report))
    }

    #[test]
    fn a_configured_members_directory_is_adopted_only_as_a_copy_or_as_the_only_data() {
        let down = |id| (Some(id), Reply::Refused);
        for (replies, decision) in [
            ([down(2), down(3)], Wait),
            ([down(2), running(3, 3, false)], Refuse),
            ([down(2), running(3, 2, false)], Wait),
            ([running(2, 2, false), down(3)], Adopt),
            ([running(2, 2, true), running(3, 3, true)], Refuse),
            ([running(2, 1, false), down(3)], Refuse),
            ([running(2, 0, false), down(3)], Wait),
            ([running(2, 0, false), running(3, 3, false)], Refuse),
            ([running(2, 0, false), running(3, 0, false)], Adopt),
        ] {
            assert_eq!(CLAIM.decide(&replies), decision, "{replies:?}");
        }
        let new_node = Claim { node_id: 6, is_voter: false, ..CLAIM };
        assert_eq!(new_node.decide(&[running(2, 2, true)]), Adopt);
    }

    #[test]
    fn the_directory_of_a_broker_without_a_server_entry_is_adopted_only_under_a_new_id() {
        let claim = |node_id| Claim {
            node_id,
            is_voter: false,
            owner: 5,
            is_owner_configured: false,
            directory_id: Uuid::from_u128(5),
        };
        assert_eq!(claim(4).decide(&[running(1, 1, true)]), Refuse);
        assert_eq!(claim(6).decide(&[running(1, 1, true)]), Adopt);
        assert_eq!(claim(4).decide(&[(Some(1), Reply::Refused)]), Wait);
        assert_eq!(claim(4).decide(&[]), Adopt);
    }
}
