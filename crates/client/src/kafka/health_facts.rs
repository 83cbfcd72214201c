//! Collects the facts of the health model through the Kafka protocol.
use super::{Broker, BrokerClient, Cluster, Kafka, Partition, Quorum, address};
use crate::Error;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use health::{
    Disk, Member, Metadata, NodeProblem, NodeReport, PartitionState, Partitions, Replication, Responder,
    Survey,
};
use kafka_wire::messages::{DescribeClusterRequest, DescribeClusterResponse, DescribeLogDirsRequest};
use net::Address;
use std::collections::BTreeSet;
use std::time::Duration;

/// A node responds to this client ID while it still waits for its quorum. Other clients have to wait until it is ready.
pub const SURVEY_CLIENT_ID: &str = "zoolog-health";
/// A voter is missing if it was last caught up longer ago than this. A follower fetches at least twice a second.
const CAUGHT_UP_WITHIN_MS: i64 = 3_000;
/// How long a server may take before the next one is queried too.
const ATTEMPT_DELAY: Duration = Duration::from_millis(200);
/// The minimum timeout of a survey, in which the node itself waits for unresponsive members.
const SURVEY_TIMEOUT_MIN: Duration = Duration::from_secs(4);
/// How long the controller may take to list reassignments. It may be the node that has failed.
const REASSIGNMENTS_TIMEOUT: Duration = Duration::from_secs(2);

impl Kafka {
    /// The survey of the best-informed node, which then also receives this client's requests for metadata. A node without a quorum
    /// may be on the minority side of a network partition, so the other nodes are queried too. Apache Kafka has no survey.
    pub async fn survey(&self) -> Result<Option<Survey>, Error> {
        let client = self
            .with_own_connections(SURVEY_CLIENT_ID)
            .with_timeout(self.access.timeout.max(SURVEY_TIMEOUT_MIN));
        let request = DescribeClusterRequest { include_health: true, ..Default::default() };
        let query = async |server: Address| (client.describe_cluster(&server, &request).await, server);
        let rank = |survey: &Option<Survey>| survey.as_ref().map(|it| (it.is_current(), it.has_quorum()));
        let (mut servers, mut next, mut attempts) = (self.known_servers(), 0, FuturesUnordered::new());
        let mut best = Err(Error::Settings("no server address was specified".to_owned()));
        loop {
            if let Some(server) = servers.get(next) {
                attempts.push(query(server.clone()));
                next += 1;
            }
            let (response, server) = match tokio::time::timeout(ATTEMPT_DELAY, attempts.next()).await {
                Ok(Some((Ok(response), server))) => (response, server),
                Ok(Some((Err(error), _))) if !error.is_retriable() && best.is_err() => return Err(error),
                Ok(Some((Err(error), _))) => {
                    best = best.or(Err(error));
                    continue;
                }
                Ok(None) => return best,
                Err(_) => continue,
            };
            let survey: Option<Survey> = serde_json::from_slice(&response.health_json).ok();
            let is_final = survey.as_ref().map_or(best.is_err(), Survey::is_current);
            if best.as_ref().ok().is_none_or(|best| rank(best) < rank(&survey)) {
                let mut known = self.known.lock();
                known.servers.retain(|other| *other != server);
                known.servers.insert(0, server);
                best = Ok(survey);
            }
            if is_final {
                return best;
            }
            for broker in response.brokers.iter().map(|broker| address(&broker.host, broker.port)) {
                if !servers.contains(&broker) {
                    servers.push(broker);
                }
            }
        }
    }

    /// The report of a broker, if this client can connect to its advertised address and reaches that broker there.
    pub async fn verified_report(&self, cluster: &Cluster, broker: &Broker) -> NodeReport {
        let request = DescribeClusterRequest { include_node_id: true, ..Default::default() };
        let response = match self.describe_cluster(&broker.address, &request).await {
            Ok(response) => response,
            Err(error) => return NodeReport { error: Some(error.to_string()), ..NodeReport::default() },
        };
        let is_foreign = !response.cluster_id.is_empty()
            && cluster.id.as_deref().is_some_and(|id| id != &*response.cluster_id);
        let is_shared = cluster.brokers.iter().any(|it| it.id != broker.id && it.address == broker.address);
        // Apache Kafka does not report its node ID.
        let responder = match response.node_id {
            _ if is_foreign => Some(Responder::OtherCluster),
            id if id >= 0 && id != broker.id => Some(Responder::Node(id)),
            id if id < 0 && is_shared => None,
            _ => return self.at(broker.address.clone()).node_report().await,
        };
        NodeReport { responder, ..NodeReport::default() }
    }

    /// Finds the new replicas of reassignments, which Metadata shows as out of sync. They stay so if the controller does not
    /// respond, or the client may not describe the cluster. It sends no request unless a partition seems under-replicated.
    pub async fn find_new_replicas(&self, cluster: &mut Cluster) {
        let topics =
            cluster.topics.iter().filter(|topic| topic.partitions.iter().any(Partition::is_under_replicated));
        let names: Vec<&str> = topics.map(|topic| &*topic.name).collect();
        let Some(address) = cluster.address_of(cluster.controller).filter(|_| !names.is_empty()) else {
            return;
        };
        let controller = self.at(address.clone());
        // A reassignment that has ended since `cluster` was fetched is not listed, but the later metadata shows its result.
        let query = async {
            Ok::<_, Error>((controller.reassignments().await?, controller.cluster(Some(&names)).await?))
        };
        let Ok(Ok((ongoing, later))) = tokio::time::timeout(REASSIGNMENTS_TIMEOUT, query).await else {
            return;
        };
        for topic in &mut cluster.topics {
            let Ok(later) = later.topic(&topic.name) else { continue };
            for (partition, later) in topic.partitions.iter_mut().zip(&later.partitions) {
                let adding =
                    ongoing.get(&(topic.name.clone(), partition.index)).map(|it| &it.adding_replicas[..]);
                partition
                    .reassess(Replication { adding: adding.unwrap_or_default(), ..later.replication(0) });
            }
        }
    }

    /// The response is empty if the server does not support the request.
    async fn describe_cluster(
        &self,
        server: &Address,
        request: &DescribeClusterRequest,
    ) -> Result<DescribeClusterResponse, Error> {
        match self.offers::<DescribeClusterRequest>(server).await? {
            true => self.call(server, request).await,
            false => Ok(DescribeClusterResponse::default()),
        }
    }
}

impl BrokerClient<'_> {
    /// The broker's disks and problems. The report is empty for Apache Kafka, and for a client without DESCRIBE on the cluster.
    pub async fn node_report(&self) -> NodeReport {
        let request = DescribeLogDirsRequest {
            topics: Some(Vec::new()),
            include_data_directories: true,
            include_remote_logs: true,
            include_bucket: true,
            include_problems: true,
        };
        let response = match self.call(&request).await {
            Ok(response) => response,
            Err(error) => {
                return NodeReport {
                    error: error.is_retriable().then(|| error.to_string()),
                    ..NodeReport::default()
                };
            }
        };
        let bytes = |count: i64| u64::try_from(count).unwrap_or(0);
        let disks = response.data_directories.into_iter().map(|it| Disk {
            path: it.path.into(),
            size_bytes: bytes(it.total_bytes),
            free_bytes: bytes(it.usable_bytes),
            reserved_bytes: bytes(it.reserved_bytes),
            is_full: it.is_full,
        });
        let problems = response.problems.into_iter().map(|it| NodeProblem {
            kind: it.kind.into(),
            subject: Some(it.subject.into()),
            message: Some(it.message.into()),
        });
        NodeReport {
            error: None,
            responder: None,
            disks: disks.collect(),
            problems: problems.collect(),
            stalled_uploads: response.remote_logs.into_iter().map(|it| it.topic.into()).collect(),
            has_backups: response.has_backups,
            backup_age_ms: response.backup_age_ms.try_into().ok(),
        }
    }
}

impl Partition {
    /// Its replication state. `min_isr` is 0 if it is unknown.
    pub fn replication(&self, min_isr: usize) -> Replication<'_> {
        let Partition { leader, replicas, in_sync, adding, .. } = self;
        Replication { leader: *leader, replicas, isr: in_sync, adding, min_isr }
    }

    /// Whether a replica is outside the ISR, except those in `adding`.
    pub fn is_under_replicated(&self) -> bool {
        self.replication(0).is(PartitionState::UnderReplicated)
    }

    /// Corrects a partition that seems under-replicated, given a later state that has the new replicas of its reassignment.
    pub fn reassess(&mut self, later: Replication<'_>) {
        if !self.is_under_replicated() {
            return;
        }
        self.adding = later.adding.to_vec();
        if !later.is(PartitionState::UnderReplicated) {
            (self.leader, self.replicas, self.in_sync) =
                (later.leader, later.replicas.to_vec(), later.isr.to_vec());
        }
    }
}

impl Cluster {
    /// The brokers and the unhealthy partitions, given the `min.insync.replicas` of each topic.
    pub fn health_facts(&self, min_isr: impl Fn(&str) -> usize) -> Metadata {
        let mut partitions = Partitions::default();
        for topic in &self.topics {
            let min_isr = min_isr(&topic.name);
            topic
                .partitions
                .iter()
                .for_each(|it| partitions.add(&topic.name, it.index, it.replication(min_isr)));
        }
        let brokers = self.brokers.iter().map(|broker| broker.id).collect();
        let addresses = self.brokers.iter().map(|broker| (broker.id, broker.address.to_string())).collect();
        Metadata {
            brokers,
            addresses,
            has_controller: self.address_of(self.controller).is_some(),
            partitions,
        }
    }
}

impl Quorum {
    /// The members according to the leader, without the results of probes.
    pub fn survey(&self, configured_voters: &[i32]) -> Survey {
        let ids: BTreeSet<i32> = self.replicas.iter().map(|replica| replica.id).collect();
        let members = ids.into_iter().map(|id| {
            // After a disk is replaced, the quorum lists the node's old directory and its new one.
            let replicas = || self.replicas.iter().filter(|replica| replica.id == id);
            let current = replicas()
                .filter(|it| it.caught_up_ms_ago.is_some_and(|ms| ms <= CAUGHT_UP_WITHIN_MS))
                .min_by_key(|it| it.caught_up_ms_ago);
            let has_vote = replicas().any(|it| it.is_voter);
            Member {
                id,
                is_voter: current.map_or(has_vote, |it| it.is_voter),
                should_vote: id != self.leader && (has_vote || configured_voters.contains(&id)),
                is_caught_up: Some(id == self.leader || current.is_some()),
                ..Member::default()
            }
        });
        Survey {
            node: self.leader,
            leader: Some(self.leader),
            members: members.collect(),
            ..Survey::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::Replica;

    /// The problems of a quorum that node 1 leads, with node 2 as a current voter.
    fn problems(third: &[(bool, Option<i64>)], configured: &[i32]) -> Vec<String> {
        let replica = |id, (is_voter, caught_up_ms_ago)| Replica {
            last_fetch_ms: None,
            fetched_ms_ago: None,
            id,
            directory: Default::default(),
            is_voter,
            lag: None,
            caught_up_ms_ago,
        };
        let others = [replica(1, (true, None)), replica(2, (true, Some(400)))];
        let replicas = others.into_iter().chain(third.iter().map(|state| replica(3, *state))).collect();
        let survey = Some(Quorum { leader: 1, epoch: 1, replicas, listener: None }.survey(configured));
        health::Facts { survey, ..Default::default() }.diagnose().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_reassignment_is_no_fault_even_if_it_ends_between_two_requests() {
        let is_fault = |replicas, isr, adding| {
            let mut partition =
                Partition { index: 0, leader: 1, replicas: vec![1, 2], in_sync: vec![1], adding: Vec::new() };
            partition.reassess(Replication { leader: 1, replicas, isr, adding, min_isr: 0 });
            partition.is_under_replicated()
        };
        assert!(!is_fault(&[1, 2], &[1], &[2]) && !is_fault(&[2], &[2], &[]));
        assert!(is_fault(&[1, 2], &[1], &[]) && is_fault(&[1, 2, 3], &[1], &[3]));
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
