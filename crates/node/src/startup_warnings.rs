//! The warnings that a node logs while it waits for a leader: missing voters, voters of another cluster, and
//! the fix.
use crate::cluster_id_check;
use ensemble::{ClusterConfig, ElectionStatus, OtherVoter, Reachability};

/// A one-line message for the operator about what the node is waiting for.
pub(crate) fn waiting_message(cluster: &ClusterConfig, election_status: &ElectionStatus) -> String {
    if cluster.voters.is_empty() && election_status.others.is_empty() {
        return format!(
            "waiting to join a cluster at {}; to bootstrap a new cluster, list its initial voters in \
             controller.quorum.voters or server.N on each of them",
            cluster_id_check::named(cluster)
        );
    }
    let mut text = "waiting for a quorum leader".to_owned();
    if election_status.lacks_data {
        text += match election_status.has_data {
            true => "; this node lost data and does not vote until it has caught up",
            false => {
                "; this node has no data and db.autocreate is false, so it does not vote until it has \
                 caught up. For a new cluster, create the file initialize in dataDir and restart"
            }
        };
    }
    let of_another_cluster = with(election_status, Reachability::OtherCluster);
    if !of_another_cluster.is_empty() {
        text += &format!(
            "; {of_another_cluster} has the data of another cluster: correct the address, or empty the data directory of the node whose data is not needed"
        );
    }
    let silent = with(election_status, Reachability::Silent);
    if silent.is_empty() {
        let all: Vec<String> = election_status.others.iter().map(name).collect();
        return format!("{text}; the other voters are {}", all.join(", "));
    }
    text += &format!("; no response from {silent}. ");
    text += match election_status.needs_all_voters {
        true => {
            "The first election requires all servers, because any of them may have data: start the missing servers, or remove their server entries on the other nodes"
        }
        false => {
            "A majority of the voters is needed: start them. A voter that has a new disk or has never caught up counts only if all voters take part"
        }
    };
    if election_status.has_data && !election_status.lacks_data {
        text += ". If their data is permanently lost, stop this node and run zoolog recover";
    }
    text
}

/// The voters with this reachability, formatted for a message.
fn with(election_status: &ElectionStatus, reachability: Reachability) -> String {
    let found = election_status.others.iter().filter(|voter| voter.reachability == reachability);
    found.map(name).collect::<Vec<_>>().join(", ")
}

fn name(voter: &OtherVoter) -> String {
    match &voter.address {
        Some(address) => format!("{}@{address}", voter.id),
        None => voter.id.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ensemble::ConfiguredVoter;
    use net::Address;

    fn address(host: &str) -> Address {
        Address { host: host.to_owned(), port: 9093 }
    }

    fn other(id: i32, host: &str, reachability: Reachability) -> OtherVoter {
        OtherVoter { id, address: Some(address(host)), reachability }
    }

    /// The message of a node for which nodes 2 and 3 have this reachability.
    fn warning(reachabilities: [Reachability; 2], election_status: ElectionStatus) -> String {
        let voter = ConfiguredVoter { id: 1, address: address("a") };
        let cluster = ClusterConfig { voters: vec![voter], ..ClusterConfig::alone() };
        let others = vec![other(2, "b", reachabilities[0]), other(3, "c", reachabilities[1])];
        waiting_message(&cluster, &ElectionStatus { others, ..election_status })
    }

    #[test]
    fn a_node_that_only_joins_explains_how_to_start_a_cluster() {
        let joins = ClusterConfig { bootstrap: vec![address("b"), address("c")], ..ClusterConfig::alone() };
        let text = waiting_message(&joins, &ElectionStatus::default());
        assert!(text.contains("b:9093, c:9093;") && text.contains("controller.quorum.voters"), "{text}");
    }

    #[test]
    fn missing_voters_are_listed_with_a_remedy() {
        use Reachability::{OtherCluster, Reachable, Silent};
        let new = ElectionStatus { needs_all_voters: true, ..ElectionStatus::default() };
        let text = warning([Reachable, Silent], new.clone());
        assert!(
            text.contains("no response from 3@c:9093. The first election requires all servers")
                && !text.contains("2@"),
            "{text}"
        );
        assert!(text.contains("remove their server entries") && !text.contains("recover"), "{text}");
        let text = warning([Reachable, Silent], ElectionStatus { has_data: true, ..new.clone() });
        assert!(text.contains("zoolog recover"), "{text}");
        let known = ElectionStatus { has_data: true, ..ElectionStatus::default() };
        let text = warning([Silent, Silent], known.clone());
        assert!(text.contains("2@b:9093, 3@c:9093. A majority") && text.contains("zoolog recover"), "{text}");
        let text = warning([Reachable, Silent], known.clone());
        assert!(text.contains("has never caught up counts only if all voters take part"), "{text}");
        let text = warning([OtherCluster, Reachable], known);
        assert!(text.contains("2@b:9093 has the data of another cluster"), "{text}");
        let text = warning([Reachable, Reachable], new);
        assert!(text.ends_with("the other voters are 2@b:9093, 3@c:9093"), "{text}");
        let text =
            warning([Reachable, Reachable], ElectionStatus { lacks_data: true, ..ElectionStatus::default() });
        assert!(text.contains("db.autocreate") && text.contains("initialize"), "{text}");
    }
}
