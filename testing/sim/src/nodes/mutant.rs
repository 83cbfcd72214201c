//! Bugs that are injected into whole nodes, to show that the invariant checks detect them. Invariant: the node runs unmodified
//! production code. A bug is either an additional task in the node's process ([`Mutant::inject`],
//! [`Mutant::inject_into_broker`]), or a modification of the traffic between the node and its clients ([`Mutant::overtakes`],
//! [`Mutant::mutate_request`], [`Mutant::mutate_response`], [`Tamper`]) or its bucket.
use super::damage::{COMMITTED_MARK, ZNODES};
use super::kafka::{ACCEPT, RELEASE, mutate_acknowledgements};
use super::network::Packet;
use super::node::DATA;
use super::scenario::Scenario;
use super::zk::{Body, ServerMessage};
use base::{Disk, Mutex};
use bytes::Bytes;
use controller::{ClusterLevel, Controller, IsrChange, Lease};
use ensemble::{Ensemble, ZNODES_TOPIC};
use kafka_wire::messages::EnvelopeResponse;
use kafka_wire::messages::node_query::{self, NodeQuery, NodeReport};
use kafka_wire::{ErrorCode, Request, Response};
use net::Lane;
use remote::{SegmentMetadata, decode_document, encode_document};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// How often an injected task acts.
const PACE: Duration = Duration::from_millis(50);

/// An injected bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A watch fires before the tree shows its change.
    WatchBeforeApply,
    /// A node that isn't the leader expires sessions by its own clock.
    ExpireOnFollowerClock,
    /// An error is returned before the state that it depends on is committed.
    ErrorBeforeCommitted,
    /// A session that moved is served an older state.
    StaleReadAfterMove,
    /// A replica joins the ISR before it has caught up.
    IsrBeforeCatchUp,
    /// A record that a share group member releases is never redelivered.
    ReleasedRecordLost,
    /// Some accepts of a share group are confirmed but not stored.
    AcceptForgotten,
    /// A fetch response lists no aborted transactions.
    AbortedListEmpty,
    /// The last stable offset is the high watermark.
    StableAtHighWatermark,
    /// A commit is acknowledged, and its markers abort.
    CommitAborts,
    /// A transactional offset commit never reaches its group.
    OffsetOfTransactionLost,
    /// An abandoned transaction is never aborted.
    TransactionNeverTimesOut,
    /// A member of a group is given partitions that others own.
    PartitionGivenTwice,
    /// A member of a streams group is given tasks that others run.
    TaskGivenTwice,
    /// After all ISR members were down, the first one to return leads.
    ElectionWithoutEvidence,
    /// An isolated broker keeps serving requests from its view.
    LeaseNeverEnds,
    /// A leader without a lease keeps counting the last fetches of its followers as new ones.
    ConfirmationNeverExpires,
    /// A deposed leader responds to fetches with OFFSET_OUT_OF_RANGE.
    OutOfRangeWhenDeposed,
    /// A node has no space to release when its disk is full.
    NoBallast,
    /// Corruption that no consumer reads is never found.
    NoScrub,
    /// The cluster level rises although a node does not support it.
    LevelIgnored,
    /// Partition I/O runs on the thread of the quorum and the ZooKeeper port.
    BrokerOnCoordinationThread,
    /// A segment is committed although its upload failed.
    FailedUploadCommitted,
    /// Local retention removes segments that are not uploaded.
    RetentionBeforeUpload,
    /// The index of an uploaded segment lacks the transactions that were aborted in a later segment.
    RemoteAbortsMissing,
    /// A replica restarts after the uploaded records without their producer state.
    BootstrapWithoutProducers,
    /// A failed read from the bucket returns OFFSET_OUT_OF_RANGE.
    OutOfRangeWhenBucketFails,
    /// Deleting a failed upload also deletes the successful one with the same base offset.
    DeletionByBaseOffset,
    /// The objects of failed uploads are never deleted.
    NoSweep,
    /// Znode logs are compared only by epoch and offset.
    ForkUnnoticed,
    /// A restart forgets which entries of the znode log were committed.
    CommittedOffsetForgotten,
    /// Every copy of a cluster counts as the bucket's owner.
    OwnershipWithoutMarks,
    /// The sweep does not know of deleted topics, so their late uploads stay.
    NoTombstones,
    /// A replica that has lost a producer snapshot continues without it.
    ProducersNotRestored,
    /// Followers discard the records that the leader and the bucket lack.
    GapNotFilled,
    /// A starting node does not look for a running process with its identity.
    CloneUnchecked,
    /// A node adopts any directory with another node ID.
    DirectoryUnchecked,
    /// A missing segment is taken for the result of retention or compaction.
    GapsUnchecked,
    /// A leader compares only a follower's epochs and offsets with its own.
    RecordsUncompared,
    /// Each node relies on its own wall clock.
    OwnClockTrusted,
    /// A pipelined fetch of a partition acknowledges records that are still in flight.
    PipelineAcknowledgesAhead,
    /// A pipelined response starts after its stated read position.
    PipelineSkipsBatch,
    /// A link omits a batch of its source.
    CopySkipsBatch,
    /// A link applies only a part of a znode transaction.
    ZnodeTransactionTorn,
    /// A source accepts znode writes again after its standby was promoted.
    TreeFenceRemoved,
    /// A forwarded commit reaches the source as an abort.
    ForwardedCommitAborts,
    /// The write-back commits aborted transactions.
    WriteBackCommitsAborted,
    /// A demotion does not return the group offsets to the source.
    DemotionLosesOffsets,
}

impl Mutant {
    /// All of them.
    pub const ALL: [Mutant; 48] = [
        Mutant::WatchBeforeApply,
        Mutant::ExpireOnFollowerClock,
        Mutant::ErrorBeforeCommitted,
        Mutant::StaleReadAfterMove,
        Mutant::IsrBeforeCatchUp,
        Mutant::ReleasedRecordLost,
        Mutant::AcceptForgotten,
        Mutant::AbortedListEmpty,
        Mutant::StableAtHighWatermark,
        Mutant::CommitAborts,
        Mutant::OffsetOfTransactionLost,
        Mutant::TransactionNeverTimesOut,
        Mutant::PartitionGivenTwice,
        Mutant::TaskGivenTwice,
        Mutant::ElectionWithoutEvidence,
        Mutant::LeaseNeverEnds,
        Mutant::ConfirmationNeverExpires,
        Mutant::OutOfRangeWhenDeposed,
        Mutant::NoBallast,
        Mutant::NoScrub,
        Mutant::LevelIgnored,
        Mutant::BrokerOnCoordinationThread,
        Mutant::FailedUploadCommitted,
        Mutant::RetentionBeforeUpload,
        Mutant::RemoteAbortsMissing,
        Mutant::BootstrapWithoutProducers,
        Mutant::OutOfRangeWhenBucketFails,
        Mutant::DeletionByBaseOffset,
        Mutant::NoSweep,
        Mutant::ForkUnnoticed,
        Mutant::CommittedOffsetForgotten,
        Mutant::OwnershipWithoutMarks,
        Mutant::NoTombstones,
        Mutant::ProducersNotRestored,
        Mutant::GapNotFilled,
        Mutant::CloneUnchecked,
        Mutant::DirectoryUnchecked,
        Mutant::GapsUnchecked,
        Mutant::RecordsUncompared,
        Mutant::OwnClockTrusted,
        Mutant::PipelineAcknowledgesAhead,
        Mutant::PipelineSkipsBatch,
        Mutant::CopySkipsBatch,
        Mutant::ZnodeTransactionTorn,
        Mutant::TreeFenceRemoved,
        Mutant::ForwardedCommitAborts,
        Mutant::WriteBackCommitsAborted,
        Mutant::DemotionLosesOffsets,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Mutant::WatchBeforeApply => "watch-before-apply",
            Mutant::ExpireOnFollowerClock => "expire-on-follower-clock",
            Mutant::ErrorBeforeCommitted => "error-before-committed",
            Mutant::StaleReadAfterMove => "stale-read-after-move",
            Mutant::IsrBeforeCatchUp => "isr-before-catch-up",
            Mutant::ReleasedRecordLost => "released-record-lost",
            Mutant::AcceptForgotten => "accept-forgotten",
            Mutant::AbortedListEmpty => "aborted-list-empty",
            Mutant::StableAtHighWatermark => "stable-at-high-watermark",
            Mutant::CommitAborts => "commit-aborts",
            Mutant::OffsetOfTransactionLost => "offset-of-transaction-lost",
            Mutant::TransactionNeverTimesOut => "transaction-never-times-out",
            Mutant::PartitionGivenTwice => "partition-given-twice",
            Mutant::TaskGivenTwice => "task-given-twice",
            Mutant::ElectionWithoutEvidence => "election-without-evidence",
            Mutant::LeaseNeverEnds => "lease-never-ends",
            Mutant::ConfirmationNeverExpires => "confirmation-never-expires",
            Mutant::OutOfRangeWhenDeposed => "out-of-range-when-deposed",
            Mutant::NoBallast => "no-ballast",
            Mutant::NoScrub => "no-scrub",
            Mutant::LevelIgnored => "level-ignored",
            Mutant::BrokerOnCoordinationThread => "broker-on-coordination-thread",
            Mutant::FailedUploadCommitted => "failed-upload-committed",
            Mutant::RetentionBeforeUpload => "retention-before-upload",
            Mutant::RemoteAbortsMissing => "remote-aborts-missing",
            Mutant::BootstrapWithoutProducers => "bootstrap-without-producers",
            Mutant::OutOfRangeWhenBucketFails => "out-of-range-when-bucket-fails",
            Mutant::DeletionByBaseOffset => "deletion-by-base-offset",
            Mutant::NoSweep => "no-sweep",
            Mutant::ForkUnnoticed => "fork-unnoticed",
            Mutant::CommittedOffsetForgotten => "committed-offset-forgotten",
            Mutant::OwnershipWithoutMarks => "ownership-without-marks",
            Mutant::NoTombstones => "no-tombstones",
            Mutant::ProducersNotRestored => "producers-not-restored",
            Mutant::GapNotFilled => "gap-not-filled",
            Mutant::CloneUnchecked => "clone-unchecked",
            Mutant::DirectoryUnchecked => "directory-unchecked",
            Mutant::GapsUnchecked => "gaps-unchecked",
            Mutant::RecordsUncompared => "records-uncompared",
            Mutant::OwnClockTrusted => "own-clock-trusted",
            Mutant::PipelineAcknowledgesAhead => "pipeline-acknowledges-ahead",
            Mutant::PipelineSkipsBatch => "pipeline-skips-batch",
            Mutant::CopySkipsBatch => "copy-skips-batch",
            Mutant::ZnodeTransactionTorn => "znode-transaction-torn",
            Mutant::TreeFenceRemoved => "tree-fence-removed",
            Mutant::ForwardedCommitAborts => "forwarded-commit-aborts",
            Mutant::WriteBackCommitsAborted => "write-back-commits-aborted",
            Mutant::DemotionLosesOffsets => "demotion-loses-offsets",
        }
    }

    /// The bug with this name.
    pub fn of_name(name: &str) -> Option<Mutant> {
        Mutant::ALL.into_iter().find(|mutant| mutant.name() == name)
    }

    /// Whether the bug needs brokers. Otherwise nodes run without them, which is faster.
    pub(super) fn needs_brokers(self) -> bool {
        !matches!(
            self,
            Mutant::WatchBeforeApply
                | Mutant::ExpireOnFollowerClock
                | Mutant::ErrorBeforeCommitted
                | Mutant::StaleReadAfterMove
        )
    }

    /// The scenario that shows it.
    pub(super) fn scenario(self) -> Scenario {
        match self {
            Mutant::ElectionWithoutEvidence => Scenario::FullStop,
            Mutant::LeaseNeverEnds => Scenario::CutOff,
            Mutant::ConfirmationNeverExpires => Scenario::NoQuorum,
            Mutant::OutOfRangeWhenDeposed => Scenario::CutOff,
            Mutant::NoBallast => Scenario::FullDisk,
            Mutant::NoScrub => Scenario::BitFlips,
            Mutant::LevelIgnored => Scenario::Upgrade,
            Mutant::BrokerOnCoordinationThread => Scenario::SlowDisks,
            Mutant::FailedUploadCommitted
            | Mutant::RetentionBeforeUpload
            | Mutant::RemoteAbortsMissing
            | Mutant::BootstrapWithoutProducers
            | Mutant::OutOfRangeWhenBucketFails
            | Mutant::DeletionByBaseOffset
            | Mutant::ProducersNotRestored
            | Mutant::NoSweep => Scenario::BucketOutage,
            Mutant::ForkUnnoticed | Mutant::CommittedOffsetForgotten => Scenario::Rollback,
            Mutant::OwnershipWithoutMarks | Mutant::NoTombstones => Scenario::BucketHistory,
            Mutant::GapNotFilled => Scenario::RemoteDeletion,
            Mutant::CloneUnchecked => Scenario::Clone,
            Mutant::DirectoryUnchecked => Scenario::SwappedDisks,
            Mutant::GapsUnchecked | Mutant::RecordsUncompared => Scenario::ChangedLogs,
            Mutant::OwnClockTrusted => Scenario::ClockJumps,
            Mutant::CopySkipsBatch | Mutant::ZnodeTransactionTorn | Mutant::TreeFenceRemoved => {
                Scenario::Standby
            }
            Mutant::ForwardedCommitAborts
            | Mutant::WriteBackCommitsAborted
            | Mutant::DemotionLosesOffsets => Scenario::Migration,
            _ => Scenario::Mixed,
        }
    }

    /// The level at which nodes run instead of the one that the simulator expects.
    pub(super) fn level(self) -> Option<ClusterLevel> {
        (self == Mutant::LevelIgnored).then_some(ClusterLevel::CURRENT)
    }

    /// Starts the bug's task that acts on a node's ensemble. Must be called inside the node's runtime.
    pub(super) fn inject(self, node: i32, ensemble: &Ensemble) {
        if self == Mutant::ExpireOnFollowerClock {
            drop(tokio::spawn(end_sessions(node, ensemble.clone())));
        }
        if self == Mutant::TreeFenceRemoved {
            drop(tokio::spawn(super::link_mutants::remove_fences(ensemble.clone())));
        }
    }

    /// Starts the bug's task that acts on a node's broker. Must be called inside the node's runtime.
    pub(super) fn inject_into_broker(self, node: &node::Node) {
        let Some((controller, broker)) = node.controller().zip(node.broker()) else { return };
        if self == Mutant::LeaseNeverEnds {
            let (renewals, leases) = tokio::sync::watch::channel(Lease::Unlimited);
            broker.require_lease(leases);
            drop(tokio::spawn(async move {
                while renewals.send(Lease::Unlimited).is_ok() {
                    tokio::time::sleep(PACE).await;
                }
            }));
        }
        if self == Mutant::ConfirmationNeverExpires {
            drop(tokio::spawn(repeat_old_fetches(broker.clone())));
        }
        if self == Mutant::RetentionBeforeUpload {
            let partitions = broker.partitions().clone();
            drop(tokio::spawn(async move {
                loop {
                    tokio::time::sleep(PACE).await;
                    partitions.each_partition(|it| drop(it.log().enforce_local_retention(i64::MAX)));
                }
            }));
        }
        if matches!(self, Mutant::ProducersNotRestored | Mutant::GapNotFilled) {
            let partitions = broker.partitions().clone();
            drop(tokio::spawn(async move {
                loop {
                    partitions.each_partition(|partition| self.damage_tiered_replica(partition));
                    tokio::time::sleep(PACE).await;
                }
            }));
        }
        if self == Mutant::ElectionWithoutEvidence {
            drop(tokio::spawn(elect_first_replicas(controller.clone(), node.ensemble().clone())));
        }
        if self == Mutant::OwnershipWithoutMarks {
            drop(tokio::spawn(take_over_bucket(broker.clone())));
        }
        if self == Mutant::IsrBeforeCatchUp {
            drop(tokio::spawn(widen_in_sync_replicas(controller.clone())));
        }
    }

    /// Acts before the broker can repair the replica or use its records.
    fn damage_tiered_replica(self, partition: &broker::Partition) {
        let (log, view) = (partition.log(), partition.view());
        if self == Mutant::ProducersNotRestored {
            let empty = log::ProducerSnapshot::default();
            drop(log.missing_first_snapshot().map(|offset| log.restore_first_snapshot(offset, &empty)));
            return;
        }
        let topic_id = view.topic(partition.topic()).map(|topic| topic.id).unwrap_or_default();
        let remote = view.remote.log(remote::PartitionId { topic_id, index: partition.index() });
        if let Some(request) = remote.state.backfill {
            drop(log.delete_records_before(request.end));
        }
    }

    /// What is uploaded instead of a `.meta` object.
    pub(super) fn changed_object(self, key: &str, data: &Bytes) -> Option<Bytes> {
        let (mut metadata, mut producers) = decode_document::<SegmentMetadata>(key, data).ok()?;
        let end_offset = metadata.segment.id.end_offset;
        match self {
            Mutant::RemoteAbortsMissing => {
                metadata.index.aborted.retain(|[_, _, marker, _]| *marker < end_offset)
            }
            Mutant::BootstrapWithoutProducers => producers = log::ProducerSnapshot::default().encode(),
            _ => return None,
        }
        encode_document(key, &metadata, &producers).ok()
    }

    /// Changes a node's files before it starts.
    pub(super) fn change_files(self, disk: &dyn Disk) {
        if self == Mutant::CommittedOffsetForgotten {
            // A new node does not have the file.
            let _removed = disk.remove_file(&Path::new(DATA).join(ZNODES).join(COMMITTED_MARK));
        }
    }

    /// Changes a request to another node.
    pub(super) fn change_peer_request(self, request: &mut Request) {
        match (self, request) {
            (Mutant::ForkUnnoticed, Request::Fetch(fetch)) => {
                (fetch.znode_epochs, fetch.last_znode_batch_crc) = (Vec::new(), -1);
            }
            (Mutant::RecordsUncompared, Request::Fetch(fetch)) => fetch.log_samples.clear(),
            (Mutant::PipelineAcknowledgesAhead, Request::Fetch(fetch))
                if fetch.pipelined.sequence > 1 && fetch.session_id != 0 =>
            {
                fetch
                    .topics
                    .iter_mut()
                    .flat_map(|topic| &mut topic.partitions)
                    .for_each(|it| it.fetch_offset += 1);
            }
            _ => {}
        }
    }

    /// Changes a response of another node.
    pub(super) fn change_peer_response(self, response: &mut Response) {
        let (Mutant::PipelineSkipsBatch, Response::Fetch(fetch)) = (self, response) else { return };
        let partitions = fetch
            .responses
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions)
            .take(fetch.read_positions.len());
        for records in partitions.filter_map(|partition| partition.records.as_mut()) {
            let batches: Vec<_> = log::CheckedBatches::new(records.to_bytes()).flatten().collect();
            if batches.len() > 1 {
                *records = batches.iter().skip(1).map(log::Batch::to_bytes).collect();
            }
        }
    }

    /// The response that a caller gets instead of the one of node `to`.
    pub(super) fn forged_peer_response(self, to: usize, lane: Lane, request: &Request) -> Option<Response> {
        let envelope =
            |error_code, response_data| Response::Envelope(EnvelopeResponse { response_data, error_code });
        match (self, lane, request) {
            (Mutant::CloneUnchecked, Lane::Probe, Request::DescribeQuorum(_)) => {
                Some(Response::DescribeQuorum(Default::default()))
            }
            // Every peer appears to have an empty directory.
            (Mutant::DirectoryUnchecked, Lane::Probe, Request::Envelope(request)) => {
                let (_, query) =
                    kafka_wire::decode_prefixed::<NodeQuery>(request.request_data.clone()).ok()?;
                // A query without node IDs only reads the clock.
                if query.node_ids.is_empty() {
                    return None;
                }
                let report = NodeReport { node_id: to as i32, ..NodeReport::default() };
                Some(envelope(
                    ErrorCode::NONE,
                    kafka_wire::encode_prefixed(&report, node_query::VERSION).ok(),
                ))
            }
            (Mutant::OwnClockTrusted, Lane::Probe, Request::Envelope(_)) => {
                Some(envelope(ErrorCode::INVALID_REQUEST, None))
            }
            _ => None,
        }
    }

    /// Modifies a Kafka client's request.
    pub(super) fn mutate_request(self, request: &mut Request) {
        match (self, request) {
            (Mutant::ReleasedRecordLost, Request::ShareFetch(fetch)) => {
                mutate_acknowledgements(fetch, ACCEPT)
            }
            (Mutant::AcceptForgotten, Request::ShareFetch(fetch)) if fetch.share_session_epoch % 8 == 1 => {
                mutate_acknowledgements(fetch, RELEASE);
            }
            (Mutant::StableAtHighWatermark, Request::Fetch(fetch)) => fetch.isolation_level = 0,
            (Mutant::CommitAborts, Request::EndTxn(end)) => end.committed = false,
            (Mutant::OffsetOfTransactionLost, Request::TxnOffsetCommit(commit)) => {
                let partitions = commit.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| partition.partition_index += 1);
            }
            (Mutant::TransactionNeverTimesOut, Request::InitProducerId(init)) => {
                init.transaction_timeout_ms = 900_000
            }
            _ => {}
        }
    }

    /// Modifies the response to a Kafka client.
    pub(super) fn mutate_response(self, response: &mut Response) {
        if let (Mutant::PartitionGivenTwice, Response::ConsumerGroupHeartbeat(beat)) = (self, &mut *response)
        {
            let topics = beat.assignment.iter_mut().flat_map(|assignment| &mut assignment.topic_partitions);
            topics.for_each(|topic| topic.partitions = (0..super::kafka::PARTITIONS).collect());
        }
        if let (Mutant::TaskGivenTwice, Response::StreamsGroupHeartbeat(beat)) = (self, &mut *response) {
            let tasks = beat.active_tasks.iter_mut().flatten();
            tasks.for_each(|ids| ids.partitions = (0..super::kafka::PARTITIONS).collect());
        }
        let Response::Fetch(fetched) = response else { return };
        for partition in fetched.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
            match self {
                Mutant::OutOfRangeWhenDeposed
                    if partition.error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER =>
                {
                    partition.error_code = ErrorCode::OFFSET_OUT_OF_RANGE;
                }
                Mutant::OutOfRangeWhenBucketFails
                    if partition.error_code == ErrorCode::KAFKA_STORAGE_ERROR =>
                {
                    partition.error_code = ErrorCode::OFFSET_OUT_OF_RANGE;
                }
                Mutant::AbortedListEmpty => partition.aborted_transactions = None,
                Mutant::StableAtHighWatermark => partition.last_stable_offset = partition.high_watermark,
                _ => {}
            }
        }
    }

    /// Whether a packet overtakes earlier ones to the same client. A watch event that overtakes responses notifies the client of
    /// a change that its next responses do not reflect.
    pub(super) fn overtakes(self, packet: &Packet) -> bool {
        self == Mutant::WatchBeforeApply
            && matches!(packet, Packet::ToClient { message: ServerMessage::Event(_), .. })
    }
}

/// Closes the sessions that this node hasn't heard from within their timeout, while another node is the leader.
async fn end_sessions(node: i32, ensemble: Ensemble) {
    loop {
        tokio::time::sleep(PACE).await;
        if ensemble.leader().is_none_or(|leader| leader == node) {
            continue;
        }
        let now = ensemble.world().clock.monotonic_ms();
        let due = ensemble.sessions_by_expiry().into_iter().filter(|(at_ms, _)| *at_ms <= now);
        for id in due.flat_map(|(_, ids)| ids) {
            // This fails if the session is already closed.
            let _ended = ensemble.close_session(id).await;
        }
    }
}

/// Makes this broker the leader of each partition that has none and that lists it as eligible, whatever its log has.
async fn elect_first_replicas(controller: Controller, ensemble: Ensemble) {
    let (own, mut views) = (controller.node_id(), controller.subscribe());
    loop {
        let view = views.borrow_and_update().clone();
        for topic in view.topics.values().filter(|topic| &*topic.name != ZNODES_TOPIC) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                if partition.leader >= 0
                    || !partition.isr.iter().chain(&partition.evidence.elr).any(|id| *id == own)
                {
                    continue;
                }
                let state = serde_json::json!({
                    "version": 1, "controller_epoch": view.controller_epoch, "leader": own, "leader_epoch": partition.leader_epoch + 1, "isr": [own],
                });
                let path = controller::layout::state_path(&topic.name, index).as_str().into();
                let op = tree::Op::SetData {
                    path,
                    data: Some(state.to_string().into()),
                    version: partition.partition_epoch,
                };
                // This fails if the state has changed.
                let _elected =
                    ensemble.write(None, &[tree::AuthId::superuser()], tree::Request::Op(op)).await;
            }
        }
        if views.changed().await.is_err() {
            return;
        }
    }
}

/// Takes the bucket over whenever this cluster is refused as its owner.
async fn take_over_bucket(broker: std::sync::Arc<broker::Broker>) {
    while let Some(tiering) = broker.tiering() {
        tokio::time::sleep(PACE).await;
        if matches!(tiering.permit().await, Err(controller::tiering::TieringError::NotOwner(_))) {
            let options = broker::TakeOver { is_dry_run: false, allows_missing: true };
            // A failure is retried in the next round.
            let _report = Box::pin(tiering.take_over(broker.partitions(), options)).await;
        }
    }
}

/// While the broker has no lease, repeats the fetches of followers that have gone silent. They commit nothing new.
async fn repeat_old_fetches(broker: std::sync::Arc<broker::Broker>) {
    let (own, mut session_ids) = (broker.partitions().peer_brokers().node_id(), BTreeMap::new());
    loop {
        tokio::time::sleep(PACE).await;
        let view = broker.partitions().view();
        let Some(topic) = view.topic(super::kafka::TOPIC).filter(|_| !broker.has_lease()) else { continue };
        for (partition, state) in (0..).zip(&topic.partitions).filter(|(_, state)| state.leader == own) {
            let key = broker::TopicKey::Id(topic.id);
            let replica = broker.partitions().get(&topic.name, partition);
            let Some(fetch_offset) = replica.map(|it| it.high_watermark()) else { continue };
            if broker.partitions().source_for_client(&key, partition).is_ok() {
                continue;
            }
            let wanted = broker::FetchPartition {
                topic: key,
                partition,
                current_leader_epoch: state.leader_epoch,
                fetch_offset,
                last_fetched_epoch: -1,
                log_start_offset: 0,
                max_bytes: 0,
                samples: None,
            };
            for (id, session_epoch) in
                state.isr.iter().filter(|id| **id != own).flat_map(|id| [(*id, 0), (*id, 1)])
            {
                let session_id = session_ids.entry((id, partition)).or_insert(0);
                let request = broker::FetchRequest {
                    max_wait_ms: 0,
                    min_bytes: 0,
                    max_bytes: 0,
                    isolation: broker::Isolation::ReadUncommitted,
                    allows_zstd: true,
                    allows_follower: false,
                    file_ranges: broker::FileRanges::Never,
                    identities: Default::default(),
                    rack_id: "".into(),
                    pipelined: None,
                    replica: view.brokers.get(&id).map(|it| broker::Replica { id, epoch: it.epoch }),
                    session_id: *session_id,
                    session_epoch,
                    by_id: true,
                    partitions: vec![wanted.clone()],
                    forgotten: Vec::new(),
                };
                *session_id = broker.fetch_as(request, |_| true, |_| true).await.session_id;
            }
        }
    }
}

/// Adds every live replica to the ISR of the partitions that this node leads, regardless of its log end offset.
async fn widen_in_sync_replicas(controller: Controller) {
    loop {
        tokio::time::sleep(PACE).await;
        let view = controller.view();
        let topics = view.topics.values().filter(|topic| &*topic.name != ZNODES_TOPIC);
        let partitions =
            topics.flat_map(|topic| (0..).zip(&topic.partitions).map(move |found| (topic, found)));
        let changes = partitions.filter_map(|(topic, (partition, state))| {
            let joins = |id: &&i32| state.isr.contains(id) || view.brokers.contains_key(id);
            let isr: Vec<i32> = state.replicas.iter().filter(joins).copied().collect();
            let widens = state.leader == controller.node_id() && isr.len() > state.isr.len();
            widens.then(|| IsrChange {
                topic: topic.name.clone(),
                topic_id: topic.id,
                partition,
                leader_epoch: state.leader_epoch,
                partition_epoch: state.partition_epoch,
                isr,
                broker_epochs: BTreeMap::new(),
                settles: false,
                recovered: false,
                is_below_min_isr: false,
                deletion: state.evidence.deletion,
            })
        });
        let changes: Vec<IsrChange> = changes.collect();
        if !changes.is_empty() {
            // Rejected changes are retried in the next round.
            let _changed = controller.alter_isr(changes).await;
        }
    }
}

/// Modifies the responses of one process to ZooKeeper clients. Does nothing without an injected bug.
#[derive(Default)]
pub(super) struct Tamper {
    mutant: Option<Mutant>,
    /// The last response for each path to sessions that never moved.
    shown: Mutex<BTreeMap<String, (i64, Body)>>,
}

impl Tamper {
    pub(super) fn new(mutant: Option<Mutant>) -> Tamper {
        Tamper { mutant, ..Tamper::default() }
    }

    /// The zxid in an error response. The correct one is `zxid`, at which all state that the error depends on is committed. The
    /// request arrived at `came_at`, and the client has since seen `reported`.
    pub(super) fn refused_at(&self, zxid: i64, came_at: i64, reported: i64) -> i64 {
        match self.mutant {
            Some(Mutant::ErrorBeforeCommitted) => came_at.max(reported),
            _ => zxid,
        }
    }

    /// The response that a session gets for a path, in place of the real state at `zxid`.
    pub(super) fn show(&self, path: &str, zxid: i64, body: Body, has_moved: bool) -> (i64, Body) {
        if self.mutant != Some(Mutant::StaleReadAfterMove) {
            return (zxid, body);
        }
        let mut shown = self.shown.lock();
        match shown.get(path) {
            Some(older) if has_moved => older.clone(),
            _ => {
                shown.insert(path.to_owned(), (zxid, body.clone()));
                (zxid, body)
            }
        }
    }
}
