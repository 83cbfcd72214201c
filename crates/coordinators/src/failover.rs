//! The failover of a cluster link, for the partitions that this node leads. The copies end at different moments of the source's
//! history, so transactions and group offsets can refer to records that are missing.
//!
//! The coordinators are not loaded meanwhile: they would send a decision to partitions in which an earlier transaction of the
//! same producer is open. Invariant: every step can be repeated on any leader, and succeeds only when its records are committed.
//! Tested in `compat/links/test_transitions.py` and `compat/links/test_records.py`.
use crate::Coordinators;
use crate::machine::Record;
use crate::transactions::outputs::Outputs;
use broker::{Broker, LinkMode, Partition};
use controller::link::{CopyEvidence, FailoverReport};
use controller::view::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, is_internal_topic};
use kafka_wire::ErrorCode;
use log::BatchBuilder;
use std::sync::Arc;
use std::time::Duration;

/// How long a failover waits for a partition's followers before it reports an error.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The parameters of a failover.
#[derive(Clone, Copy, Debug)]
pub struct FailoverOptions {
    /// Whether to report without changing anything.
    pub is_dry_run: bool,
    /// All copies have the records that the source had committed at this time, in milliseconds since the epoch.
    pub complete_until_ms: i64,
    /// Transactions are compared with their output from this time on. It is later than `complete_until_ms` only during a first copy
    /// or a hold.
    pub compared_since_ms: i64,
}

/// What is known about the copies on all nodes.
#[derive(Default)]
pub(crate) struct Copies {
    pub(crate) evidence: CopyEvidence,
    /// `None` if offsets are polled.
    pub(crate) outputs: Option<Outputs>,
}

impl Coordinators {
    /// The start offsets and the markers since `since_ms` of the linked partitions that this node leads.
    pub async fn copy_evidence(&self, broker: &Broker, since_ms: i64) -> Result<CopyEvidence, String> {
        let link = broker.partitions().view().link.clone().ok_or("there is no cluster link")?;
        let mut evidence = CopyEvidence::default();
        for (partition, _) in led_partitions(broker, true)?.iter().filter(|(it, _)| link.links(it.topic())) {
            let starts = evidence.start_offsets.entry(partition.topic().to_string()).or_default();
            starts.insert(partition.index(), partition.log_start_offset());
            if !is_internal_topic(partition.topic()) {
                let markers = self.transactions().last_markers(partition, &link, since_ms).await;
                evidence.markers.extend(markers.map_err(|error| format!("{partition}: {error}"))?);
            }
        }
        Ok(evidence)
    }

    /// Ends open transactions, fences transactional producers and corrects group offsets. `evidence` covers all linked
    /// partitions. The report can list a producer more than once.
    ///
    /// # Errors
    /// A partition is not ready. `report` then has what was done so far, and the call can be repeated.
    pub async fn fail_over(
        &self,
        broker: &Broker,
        options: FailoverOptions,
        evidence: CopyEvidence,
        report: &mut FailoverReport,
    ) -> Result<(), String> {
        let (view, led) = (broker.partitions().view(), led_partitions(broker, options.is_dry_run)?);
        let mut copies = Copies { evidence, outputs: None };
        if let Some(link) = view.link.as_ref().filter(|it| it.copies_coordinators)
            && let Some((offsets, _)) = led.iter().find(|(it, _)| &**it.topic() == OFFSETS_TOPIC)
        {
            let expiration_ms = offsets.log().config().producer_id_expiration_ms;
            let expired_until_ms = broker.world().clock.wall_ms().saturating_sub(expiration_ms);
            let outputs = Outputs::new(
                &copies.evidence.markers,
                options.complete_until_ms..options.compared_since_ms,
                expired_until_ms,
            );
            let outputs = self.transactions().read_outputs(link, outputs).await?;
            report.warnings.extend(outputs.warnings());
            copies.outputs = Some(outputs);
        }
        let copies = Arc::new(copies);
        let is_linked = |it: &&Arc<Partition>| view.link.as_ref().is_some_and(|link| link.links(it.topic()));
        let linked: Vec<_> = led.iter().map(|(partition, _)| partition).filter(is_linked).cloned().collect();
        if !options.is_dry_run {
            cut_at_copied_ends(broker, &led).await?;
        }
        self.transactions().end_copied(&linked, options, report).await?;
        for (partition, _) in &led {
            let outcome = match &**partition.topic() {
                TRANSACTIONS_TOPIC => self.transactions().fence_copied(partition, options, report).await,
                OFFSETS_TOPIC => self.groups().correct_copied(partition, options, &copies, report).await,
                _ => Ok(()),
            };
            outcome.map_err(|error| format!("{partition}: {error}"))?;
        }
        crate::share::failover::report_compacted_topics(broker, &copies, report).await;
        for (partition, epoch) in led.iter().filter(|_| !options.is_dry_run) {
            let last_offset = partition.log().log_end_offset() - 1;
            match partition.wait_for_commit(last_offset, *epoch, COMMIT_TIMEOUT).await {
                Ok(()) | Err(ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND) => {}
                Err(error) => return Err(format!("{partition} is not replicated: {error}")),
            }
        }
        if let Some(link) = &view.link {
            self.transactions().fence_earlier_producers(link, options.is_dry_run, report).await;
        }
        Ok(())
    }
}

/// Records a cut at the end of each copy, which lowers the positions that this cluster has stored. It precedes the failover's markers.
async fn cut_at_copied_ends(broker: &Broker, led: &[(Arc<Partition>, i32)]) -> Result<(), String> {
    let partitions = broker.partitions();
    let without_cut = || {
        let view = partitions.view();
        led.iter().filter(move |(it, _)| {
            let (state, floor) =
                (view.partition(it.topic(), it.index()), view.leader_epoch_floor(it.topic()));
            view.records_cuts(it.topic())
                && state.is_some_and(|it| it.evidence.cuts.limit(floor - 1).is_none())
        })
    };
    without_cut().for_each(|(partition, leader_epoch)| partitions.request_cut(partition, *leader_epoch));
    partitions.await_cuts().await;
    without_cut().next().map_or(Ok(()), |(it, _)| Err(format!("the end of {it} is not recorded yet")))
}

/// The partitions that this node has to fail over, with their leader epochs.
fn led_partitions(broker: &Broker, is_dry_run: bool) -> Result<Vec<(Arc<Partition>, i32)>, String> {
    let partitions = broker.partitions();
    let (view, node_id) = (partitions.view(), partitions.peer_brokers().node_id());
    let link = view.link.as_ref().ok_or("there is no cluster link")?;
    let mut led = Vec::new();
    for topic in view.topics.values().filter(|it| link.links(&it.name) || &*it.name == OFFSETS_TOPIC) {
        for (index, state) in
            (0..).zip(&topic.partitions).filter(|(_, it)| it.leader == node_id || it.leader < 0)
        {
            // A later attempt distinguishes the failover's records from the copied ones by their leader epoch.
            let has_own_epoch = state.leader_epoch >= view.leader_epoch_floor(&topic.name);
            let partition = partitions.get(&topic.name, index).filter(|it| {
                it.check_leader(state.leader_epoch).is_ok()
                    && (is_dry_run || (has_own_epoch && it.link_mode() == LinkMode::FailingOver))
            });
            let partition =
                partition.ok_or_else(|| format!("{}-{index} has no leader that is ready", topic.name))?;
            led.push((partition, state.leader_epoch));
        }
    }
    Ok(led)
}

/// Appends a record to a partition whose coordinator is not loaded.
pub(crate) fn append_record(partition: &Partition, record: &impl Record, now_ms: i64) -> Result<(), String> {
    let encoded = record.encode().map_err(|error| error.to_string())?;
    let (mut batch, mut headers) = (BatchBuilder::new(0), Vec::new());
    record.add_headers(&mut headers);
    batch
        .append(now_ms, Some(&encoded.key), encoded.value.as_deref(), &headers)
        .map_err(|error| error.to_string())?;
    check_failing_over(partition)?;
    partition.append_own(batch).map(drop).map_err(|error| error.to_string())
}

/// Keeps a delayed attempt from writing after the failover has ended.
pub(crate) fn check_failing_over(partition: &Partition) -> Result<(), String> {
    match partition.link_mode() {
        LinkMode::FailingOver => Ok(()),
        _ => Err("the cluster link is not failing over".to_owned()),
    }
}
