//! Decides whether a promotion can finish, from the reports of the nodes and the announcements of `zoolog fence`.
use super::servers::NodeState;
use crate::failure::Failure;
use crate::output::listed;
use client::zookeeper::fencing::{Announcement, OldVoters};
use client::zookeeper::promotion::{ANY_PORT, Prerequisites, RelayReport, RelayState};
use client::zookeeper::srvr::Release;
use net::Address;
use std::collections::{BTreeMap, BTreeSet};

/// The reports of the nodes, if all voters are among them and can be promoted.
pub(super) fn require_relaying(
    nodes: &[Address],
    states: Vec<NodeState>,
) -> Result<Vec<RelayReport>, Failure> {
    let mut reports = Vec::new();
    for (node, state) in nodes.iter().zip(states) {
        let problem = match state {
            NodeState::Following(report, _) if report.state == RelayState::Relaying => {
                reports.push(*report);
                continue;
            }
            NodeState::Following(_, stage) => format!("its stage is {stage}"),
            NodeState::Starting | NodeState::Serving { .. } => {
                "it does not follow an ensemble; see `zoolog serve --follow`".to_owned()
            }
            NodeState::Unknown(reason) => reason,
        };
        return Err(Failure::Failed(format!("{node} cannot be promoted: {problem}")));
    }
    let voters = reports.first().map(|it| it.voters.clone()).unwrap_or_default();
    if let Some(other) = reports.iter().find(|it| it.voters != voters) {
        return Err(Failure::Failed(format!(
            "node {} is configured with different voters than the others",
            other.node_id
        )));
    }
    match voters.iter().find(|id| reports.iter().filter(|it| it.node_id == **id).count() != 1) {
        None if !reports.is_empty() => Ok(reports),
        _ => Err(Failure::Usage(format!("--zk must list each new voter once: nodes {}", listed(&voters)))),
    }
}

pub(super) fn require_supported_release(release: Option<Release>) -> Result<(), String> {
    match release {
        Some(release) if release < Release::OLDEST => Err(format!(
            "an old server runs Apache ZooKeeper {release}; upgrade it to {} or later",
            Release::OLDEST
        )),
        _ => Ok(()),
    }
}

/// Checks that the new voters could elect a leader. They open their quorum ports only after the old servers have stopped.
pub(super) fn require_connected_voters(reports: &[RelayReport]) -> Result<(), String> {
    let nodes = || reports.iter().map(|it| (it.node_id, &it.prerequisites.voter_ports));
    for (voter, own_port) in nodes().filter_map(|(id, ports)| Some((id, ports.get(&id)?))) {
        let is_right = |port: &u16| [*port, ANY_PORT].contains(own_port);
        if let Some((node, _)) = nodes().find(|(_, ports)| !ports.get(&voter).is_some_and(is_right)) {
            let number = if *own_port == ANY_PORT { String::new() } else { format!(" {own_port}") };
            return Err(format!(
                "node {node} cannot reach the quorum port{number} of node {voter}; \
                 check its server.{voter} entry and the firewall, or add --force"
            ));
        }
    }
    Ok(())
}

/// Checks that every node would receive enough fence reports. Returns the old voters that have not announced one.
pub(super) fn require_enough_fences(
    reports: &[RelayReport],
    announcements: &[Announcement],
) -> Result<Vec<i32>, String> {
    let nodes = || reports.iter().map(|it| (it.node_id, &it.prerequisites));
    let in_trees = nodes().filter_map(|(_, node)| node.old_voters.as_ref());
    let sets: BTreeSet<&OldVoters> = in_trees.chain(announcements.iter().map(|it| &it.voters)).collect();
    let advice = "Start it on each old host with the server's zoo.cfg. If it is running, see its log. \
                  If the stop command starts it, add --force";
    if announcements.is_empty() {
        return Err(format!("`zoolog fence` has not responded on any old host. {advice}"));
    }
    let mut missing = BTreeSet::new();
    for voters in sets {
        let of_voters = announcements.iter().filter(|it| voters.ids.contains(&it.server_id));
        let announced: BTreeMap<i32, &Address> = of_voters.map(|it| (it.server_id, &it.address)).collect();
        if announced.len() < voters.required {
            return Err(format!(
                "`zoolog fence` must run for {} of the old voters {}, but has responded for {}. {advice}",
                voters.required,
                listed(&voters.ids),
                announced.len()
            ));
        }
        let addresses: Vec<&Address> = announced.values().copied().collect();
        if let Some((node, _)) =
            nodes().find(|(_, it)| surely_reached(it, &addresses, voters.ids.len()) < voters.required)
        {
            return Err(format!(
                "node {node} may not reach {} of the quorum ports {}, on which `zoolog fence` would report; \
                 list them in its --follow and check the firewall, or add --force",
                voters.required,
                listed(addresses)
            ));
        }
        missing.extend(voters.ids.iter().copied().filter(|id| !announced.contains_key(id)));
    }
    Ok(missing.into_iter().collect())
}

/// How many of the announced addresses a node reaches at least. It may know the hosts by other names, or through proxies.
fn surely_reached(node: &Prerequisites, announced: &[&Address], voters: usize) -> usize {
    let reachable = || node.open_ports.iter().chain(&node.closed_ports);
    let is_same = |listed: &Address, address: &Address| {
        let is_port_unique = reachable().filter(|it| it.port == address.port).count() == 1
            && announced.iter().filter(|it| it.port == address.port).count() == 1;
        listed == address || (listed.port == address.port && is_port_unique)
    };
    let matched =
        announced.iter().filter(|address| reachable().any(|listed| is_same(listed, address))).count();
    // A closed port with another number is probably a typing error.
    let is_plausible = |listed: &&Address| {
        node.open_ports.contains(listed) || announced.iter().any(|it| it.port == listed.port)
    };
    let unmatched =
        reachable().filter(is_plausible).filter(|listed| !announced.iter().any(|it| is_same(listed, it)));
    // At worst, the unmatched addresses belong first to the voters without an announcement.
    matched + unmatched.count().saturating_sub(voters - announced.len()).min(announced.len() - matched)
}

#[cfg(test)]
mod tests {
    use super::*;
    use net::parse_address;

    fn node(node_id: i32, prerequisites: Prerequisites) -> RelayReport {
        let line = "Relay: node=0 voters=1,2 state=relaying attempt=0 connections=0 shortest_session_ms=0 servers= secure_servers= \
                    instance=0 old_voters= open_ports= closed_ports= voter_ports=";
        RelayReport { node_id, prerequisites, ..RelayReport::find(line).unwrap() }
    }

    /// The result for a node with these open and closed ports, and fences for these servers of three.
    fn fences(open: &str, closed: &str, ids: &[i32]) -> Result<Vec<i32>, String> {
        let addresses = |text: &str| text.split(' ').filter_map(parse_address).collect();
        let prerequisites = Prerequisites {
            open_ports: addresses(open),
            closed_ports: addresses(closed),
            ..Prerequisites::default()
        };
        let announce = |&server_id: &i32| Announcement {
            server_id,
            address: Address { host: format!("zk{server_id}"), port: 2888 },
            voters: OldVoters::new([1, 2, 3].into(), true),
        };
        require_enough_fences(&[node(1, prerequisites)], &ids.iter().map(announce).collect::<Vec<_>>())
    }

    #[test]
    fn a_majority_of_the_old_voters_must_have_a_waiting_fence() {
        let with = |ids: &[i32]| fences("zk1:2888", "zk2:2888 zk3:2888", ids);
        assert!(with(&[]).unwrap_err().contains("not responded on any old host"));
        assert!(with(&[1, 1, 4]).unwrap_err().contains("has responded for 1"));
        assert_eq!((with(&[1, 3]), with(&[1, 2, 3])), (Ok(vec![2]), Ok(vec![])));
    }

    #[test]
    fn every_node_must_reach_enough_of_those_fences() {
        for (open, closed, ids, is_enough) in [
            ("zk1:2888", "zk2:2888", vec![1, 2], true),
            ("zk1:2888", "zk2:2888", vec![2, 3], false),
            ("zk1:2888", "zk2:2889 zk3:2889", vec![1, 2, 3], false),
            ("10.0.0.1:2888", "10.0.0.2:2888 10.0.0.3:2888", vec![2, 3], true),
            ("10.0.0.1:2888", "10.0.0.2:2888", vec![2, 3], false),
            ("proxy:1 proxy:2 proxy:3", "", vec![2, 3], true),
        ] {
            assert_eq!(fences(open, closed, &ids).is_ok(), is_enough, "{open}, {closed}, {ids:?}");
        }
    }

    #[test]
    fn the_new_voters_must_agree_on_their_quorum_ports() {
        let check = |ports_of_second: &[(i32, u16)]| {
            let with = |ports: &[(i32, u16)]| Prerequisites {
                voter_ports: ports.iter().copied().collect(),
                ..Prerequisites::default()
            };
            require_connected_voters(&[node(1, with(&[(1, 10), (2, 20)])), node(2, with(ports_of_second))])
        };
        assert_eq!(check(&[(1, 10), (2, 20)]), Ok(()));
        assert_eq!(check(&[(1, 10), (2, ANY_PORT)]), Ok(()), "node 2 is behind a port mapping");
        for wrong in [&[(1, 11), (2, 20)][..], &[(2, 20)]] {
            assert!(
                check(wrong).unwrap_err().starts_with("node 2 cannot reach the quorum port 10 of node 1")
            );
        }
    }

    #[test]
    fn a_release_that_the_nodes_cannot_take_over_from_is_refused() {
        assert!(require_supported_release(Some(Release(3, 4, 5))).is_err());
        assert!(require_supported_release(Some(Release(3, 4, 6))).is_ok());
    }
}
