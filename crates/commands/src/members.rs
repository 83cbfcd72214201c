//! The part of `status` about the nodes: their versions, the cluster level, and voters that are missing.
use crate::failure::explained;
use base::CollectBTree as _;
use client::kafka::{Cluster, Kafka, Levels, Quorum, Replica};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// A voter is missing if it was last caught up longer ago than this. A follower fetches at least twice a second.
const CAUGHT_UP_WITHIN_MS: i64 = 3_000;

/// Adds the fields `cluster_level` and `nodes` to `facts`, and returns the problems.
pub(crate) async fn check_members(kafka: &Kafka, cluster: &Cluster, facts: &mut Value) -> Vec<String> {
    let levels = kafka.levels(cluster).await;
    let (quorum, problems) = match kafka.quorum().await {
        Ok(Some(quorum)) => {
            let configured = levels.as_ref().map_or(&[][..], |levels| &levels.configured_voters);
            let problems = missing_voters(&quorum, configured);
            (Some(quorum), problems)
        }
        Ok(None) => (None, Vec::new()),
        // `status` needs no right on the cluster; without one it shows less.
        Err(error) if error.is_cluster_authorization_error() => (None, Vec::new()),
        Err(error) => (None, vec![explained(&error)]),
    };
    facts["cluster_level"] = json!(levels.as_ref().map(|levels| levels.level));
    facts["nodes"] = rows(cluster, quorum.as_ref(), levels.as_ref());
    problems
}

fn rows(cluster: &Cluster, quorum: Option<&Quorum>, levels: Option<&Levels>) -> Value {
    let replicas = quorum.map_or(&[][..], |quorum| &quorum.replicas);
    let members = levels.map_or(&[][..], |levels| &levels.nodes);
    let ids: BTreeSet<i32> = (cluster.brokers.iter().map(|broker| broker.id))
        .chain(replicas.iter().map(|replica| replica.id))
        .chain(members.iter().map(|member| member.id))
        .collect_btree();
    let rows = ids.into_iter().map(|id| {
        let member = members.iter().find(|member| member.id == id);
        let replica = quorum.and_then(|quorum| running_replica(quorum, id));
        let role = replica.map(|replica| match replica.is_voter {
            true if quorum.is_some_and(|quorum| quorum.leader == id) => "leader",
            true => "voter",
            false => "observer",
        });
        json!({
            "node": id,
            "role": role,
            "registered": cluster.address_of(id).is_some(),
            "version": member.map(|member| &member.version),
            "level": member.map(|member| member.level),
        })
    });
    rows.collect()
}

/// The replica that a node runs as. After a disk is replaced, the quorum lists the node's old directory and its new one.
fn running_replica(quorum: &Quorum, id: i32) -> Option<&Replica> {
    let replicas = quorum.replicas.iter().filter(|replica| replica.id == id);
    replicas.min_by_key(|replica| replica.caught_up_ms_ago.unwrap_or(i64::MAX))
}

/// One problem for each node that should vote and can't.
fn missing_voters(quorum: &Quorum, configured: &[i32]) -> Vec<String> {
    let voters: BTreeSet<i32> =
        quorum.replicas.iter().filter(|it| it.is_voter).map(|it| it.id).collect_btree();
    let expected = voters.iter().chain(configured).copied().filter(|id| *id != quorum.leader);
    let is_current = |it: &&Replica| it.caught_up_ms_ago.is_some_and(|ms| ms <= CAUGHT_UP_WITHIN_MS);
    let problem = |id: i32| match running_replica(quorum, id).filter(is_current) {
        Some(replica) if !replica.is_voter => Some(format!(
            "node {id} should be a voter but is only an observer; do not stop another voter until it is promoted"
        )),
        None if voters.contains(&id) => Some(format!(
            "voter {id} is missing: it is down or has not caught up; do not stop another voter until it is back"
        )),
        _ => None,
    };
    expected.collect_btree::<BTreeSet<i32>>().into_iter().filter_map(problem).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The problems of a quorum that node 1 leads, with node 2 as a current voter.
    fn problems(third: &[(bool, Option<i64>)], configured: &[i32]) -> Vec<String> {
        let replica = |id, (is_voter, caught_up_ms_ago)| Replica {
            last_fetch_ms: None,
            id,
            directory: Default::default(),
            is_voter,
            lag: None,
            caught_up_ms_ago,
        };
        let others = [replica(1, (true, None)), replica(2, (true, Some(400)))];
        let replicas = others.into_iter().chain(third.iter().map(|state| replica(3, *state))).collect();
        missing_voters(&Quorum { leader: 1, epoch: 1, replicas, listener: None }, configured)
    }

    #[test]
    fn a_voter_that_has_not_caught_up_is_missing() {
        assert_eq!(problems(&[(true, Some(0))], &[1, 2, 3]), [""; 0]);
        for caught_up in [None, Some(CAUGHT_UP_WITHIN_MS + 1)] {
            let found = problems(&[(true, caught_up)], &[]);
            assert!(matches!(&found[..], [one] if one.starts_with("voter 3 is missing")), "{found:?}");
        }
    }

    #[test]
    fn an_observer_is_a_problem_only_if_it_should_vote() {
        let observer = (false, Some(0));
        assert_eq!(problems(&[observer], &[1, 2]), [""; 0]);
        assert_eq!(problems(&[(true, Some(0)), (false, Some(900))], &[1, 2, 3]), [""; 0]);
        // The old directory of a node with a new disk still has the vote, and may have been caught up a moment ago.
        let replaced = |old| problems(&[(true, old), observer], &[]);
        for found in [problems(&[observer], &[1, 2, 3]), replaced(None), replaced(Some(900))] {
            assert!(matches!(&found[..], [one] if one.starts_with("node 3 should be a voter")), "{found:?}");
        }
    }
}
