//! Executes a step: decides whether it applies, at which cluster, and whether it must succeed.
use super::client::{Client, Failure};
use super::model::Check;
use super::producers::TRANSACTION_TIMEOUT_MS;
use super::simulation::{CLUSTER_NAMES, Ended, Simulation};
use super::steps::{Action, Step, TopicName, TransactionEnd};
use super::znodes::ZnodeWrite;
use controller::link::LinkState;
use kafka_wire::ErrorCode;

/// The outcome of a step that does not apply.
pub(super) const SKIPPED: &str = "skipped";
/// How long an application tries at a cluster without faults, and at one with faults.
pub(super) const PROGRESS_MS: u64 = 20_000;
pub(super) const ATTEMPT_MS: u64 = 2_500;
/// How long it tries through a link without faults.
const FORWARDED_MS: u64 = 9_000;
const PARTITIONS_MAX: usize = 4;
/// The errors of a producer whose transaction has timed out.
const TIMED_OUT: [ErrorCode; 3] =
    [ErrorCode::PRODUCER_FENCED, ErrorCode::INVALID_PRODUCER_EPOCH, ErrorCode::INVALID_TXN_STATE];

/// What a step has led to, for the reader of its list.
pub(super) type Outcome = Result<String, Ended>;

pub(super) fn skipped() -> Outcome {
    Ok(SKIPPED.to_owned())
}

pub(super) fn done(cluster: usize) -> Outcome {
    Ok(format!("done at {}", CLUSTER_NAMES[cluster]))
}

impl Simulation {
    pub(super) fn execute(&mut self, step: Step) -> Outcome {
        self.hosts.network.note(format_args!("step: {step}"));
        let cluster = self.active ^ usize::from(step.is_at_other_cluster);
        if cluster >= self.cluster_count() {
            return skipped();
        }
        let outcome = self.dispatch(step.action, cluster)?;
        if outcome != SKIPPED {
            self.inspect_standby()?;
            self.check_local_retention();
        }
        Ok(outcome)
    }

    fn dispatch(&mut self, action: Action, cluster: usize) -> Outcome {
        use Action::*;
        let size = self.setup.nodes;
        let of_cluster = |node: usize| cluster * size + node % size;
        match action {
            CreateTopic { .. }
            | GrowTopic { .. }
            | DeleteTopic { .. }
            | RecreateTopic { .. }
            | DeleteRecords { .. }
            | SetRetention { .. }
            | SetLocalRetention { .. }
            | Produce { .. }
            | DeleteKeys { .. }
            | StartProducer { .. }
            | Consume { .. }
            | ResetOffsets { .. }
            | Transact { .. }
            | RunPipeline { .. } => {
                let outcome = self.run_application(action, cluster);
                self.changed_ms = self.hosts.now_ms;
                outcome
            }
            CompareAndSet { node } => self.use_znodes(ZnodeWrite::CompareAndSet, of_cluster(node)),
            TakeLock { node } => self.use_znodes(ZnodeWrite::Lock, of_cluster(node)),

            LinkStatus {} => self.await_link(),
            LinkStart { .. }
            | LinkPause {}
            | LinkResume {}
            | LinkThrottle { .. }
            | LinkRelease { .. }
            | LinkForward {}
            | LinkFollow {}
            | LinkPromote { .. }
            | LinkDemote {}
            | LinkFailover {}
            | LinkFinalize {} => self.run_link_command(action, cluster != self.active),
            BackUp {} => self.back_up(cluster),
            Restore { only_znodes, recover } => self.restore(only_znodes, recover),
            Recover { on } => self.recover(cluster, on),
            StartClone { same_address } => self.start_clone(same_address),
            DeleteTopicOnClone { topic } => self.delete_topic_on_clone(topic),
            BackUpBucket {} => self.back_up_bucket(),
            RestoreBucket {} => self.restore_bucket(),
            LoseSegment { age } => self.lose_segment(age),
            ReplaceDisk { node } => self.replace_disk(of_cluster(node)),

            Upgrade { node }
            | Kill { node }
            | Stop { node }
            | Start { node }
            | Pause { node, .. }
            | Isolate { node }
            | FillDisk { node }
            | SetClock { node, .. } => self.inject_at_node(action, of_cluster(node)),
            KillCluster {} => self.stop_cluster(cluster, false).and_then(|()| done(cluster)),
            RestartCluster { clean, except } => self.restart_cluster(cluster, clean, except.map(of_cluster)),
            CutLink { node } => self.cut_link(node.map(of_cluster), cluster),
            BreakBucket { fault } => self.break_bucket(cluster, fault),
            RandomFaults { ms } => self.begin_random_faults(ms),
            Heal {} => self.heal_all().map(|()| "all faults have ended".to_owned()),

            Wait { ms } => self.wait(ms).map(|()| "done".to_owned()),
            Downtime { hours } => self.pass_downtime(hours),
            Action::Check {} => self.check().and_then(|()| done(cluster)),
        }
    }

    fn run_application(&mut self, action: Action, cluster: usize) -> Outcome {
        use Action::*;
        let name = match action {
            SetLocalRetention { .. } => TopicName::Tiered,
            DeleteKeys { .. } => TopicName::Compacted,
            CreateTopic { topic, .. }
            | GrowTopic { topic }
            | DeleteTopic { topic }
            | RecreateTopic { topic }
            | DeleteRecords { topic, .. }
            | SetRetention { topic, .. }
            | Produce { topic, .. }
            | StartProducer { topic }
            | Consume { topic, .. }
            | ResetOffsets { topic, .. }
            | Transact { topic, .. } => topic,
            RunPipeline { output, .. } => output,
            _ => unreachable!("{action:?} is no application"),
        };
        let model = self.model.clone();
        let usable = |name: TopicName| model.borrow().usable(name);
        if cluster != self.active && self.standby() != Some(LinkState::Forwarding) {
            return match (action, usable(name), self.standby()) {
                (Produce { .. }, Some((incarnation, _)), Some(LinkState::Following)) => {
                    let mut client = self.client(cluster, 0);
                    if self.complete(client.produce_without_id(incarnation))?.is_ok() {
                        self.report(
                            super::Check::StandbyAcceptsWrite,
                            format!("the standby accepts a record for {name}"),
                        );
                    }
                    done(cluster)
                }
                _ => skipped(),
            };
        }
        let has_small_segments = self.setup.small_segments;
        if let CreateTopic { partitions, .. } = action {
            if model.borrow().history.current.contains_key(&name)
                || (name == TopicName::Tiered && !self.setup.bucket)
            {
                return skipped();
            }
            let count = (partitions as usize).clamp(1, PARTITIONS_MAX);
            return self
                .attempt(cluster, true, async |it| it.create_topic(name, count, has_small_segments).await);
        }
        let Some(topic @ (id, count)) = usable(name) else { return skipped() };
        self.link.has_accident |=
            matches!(action, DeleteTopic { .. } | RecreateTopic { .. } | DeleteRecords { .. });
        if matches!(action, Transact { end: TransactionEnd::LeaveOpen, .. }) {
            self.transactions_until_ms = self.hosts.now_ms + 2 * TRANSACTION_TIMEOUT_MS;
        }
        match action {
            GrowTopic { .. } if count < PARTITIONS_MAX => {
                self.attempt(cluster, true, async |it| it.grow_topic(id, count + 1).await)
            }
            DeleteTopic { .. } | RecreateTopic { .. } => {
                self.producer = None;
                self.attempt(cluster, true, async |it| {
                    it.delete_topic(id).await?;
                    if action == (DeleteTopic { topic: name })
                        || model.borrow().history.current.contains_key(&name)
                    {
                        return Ok(());
                    }
                    it.create_topic(name, count, has_small_segments).await
                })
            }
            // It waits for the write-back, and compacted topics refuse it.
            DeleteRecords { percent, .. } => {
                self.attempt(cluster, false, async |it| it.delete_records(topic, percent).await)
            }
            // One retention must not exceed the other.
            SetRetention { ms, .. } => {
                self.attempt(cluster, false, async |it| it.set_retention(id, ms).await)
            }
            SetLocalRetention { ms } => {
                self.attempt(cluster, false, async |it| it.set_local_retention(id, ms).await)
            }
            Produce { records, .. } => {
                self.attempt(cluster, true, async |it| it.produce(topic, records, false).await)
            }
            DeleteKeys { keys } => {
                self.attempt(cluster, true, async |it| it.produce(topic, keys, true).await)
            }
            StartProducer { .. } => {
                let client = self.client(cluster, u64::from(u32::MAX));
                self.producer = Some((cluster, Box::pin(client.produce_steadily(topic))));
                done(cluster)
            }
            Consume { group, records, .. } => {
                self.attempt(cluster, true, async |it| it.consume(group, name, count, records).await)
            }
            // A member of an earlier step can still be in the group.
            ResetOffsets { group, to, .. } => {
                self.attempt(cluster, false, async |it| it.reset_offsets(group, topic, to).await)
            }
            Transact { and, end, version, .. } => {
                let topics = [topic, usable(and).unwrap_or(topic)];
                self.attempt(cluster, true, async |it| it.transact(topics, end, version).await)
            }
            RunPipeline { input, transactions, version, .. } if usable(input).is_some() => {
                self.attempt(cluster, true, async |it| {
                    it.run_pipeline(input, topic, transactions, version).await
                })
            }
            _ => skipped(),
        }
    }

    /// Runs an application. Whether it must succeed depends only on the faults that were injected.
    fn attempt(
        &mut self,
        cluster: usize,
        is_always_valid: bool,
        work: impl AsyncFnOnce(&mut Client) -> Result<(), Failure>,
    ) -> Outcome {
        let must_succeed = is_always_valid && cluster == self.active && self.is_calm(cluster);
        let ms = match must_succeed {
            true => PROGRESS_MS,
            false if self.is_all_calm() => FORWARDED_MS,
            false => ATTEMPT_MS,
        };
        let (mut client, began_ms) = (self.client(cluster, ms), self.hosts.now_ms);
        let Err(failure) = self.complete(work(&mut client))? else { return done(cluster) };
        self.transactions_until_ms = self.hosts.now_ms + 2 * TRANSACTION_TIMEOUT_MS;
        let has_timed_out = self.hosts.now_ms >= began_ms + TRANSACTION_TIMEOUT_MS
            && failure.code.is_some_and(|code| TIMED_OUT.contains(&code));
        // The loss of an object shows when it is read, and stops consumers until the operator reacts.
        let needs_take_over =
            self.clusters[cluster].may_need_take_over && failure.code == Some(ErrorCode::KAFKA_STORAGE_ERROR);
        let text = format!("at {}, {failure}", CLUSTER_NAMES[cluster]);
        if must_succeed && !has_timed_out && !needs_take_over {
            self.report(Check::NoProgress, format!("without any fault {text}"));
        }
        Ok(text)
    }
}
