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
        let outcome = self.dispatch(step, cluster)?;
        if outcome != SKIPPED {
            self.verify_copies();
            (0..self.hosts.all.len()).for_each(|node| self.check_whole_transactions(node));
            self.inspect_standby()?;
            self.check_local_retention();
            self.check_replication_factors();
        }
        Ok(outcome)
    }

    fn dispatch(&mut self, step: Step, cluster: usize) -> Outcome {
        use Action::*;
        let (action, size) = (step.action, self.setup.nodes);
        self.stop_applications_before(action)?;
        // After these, a cluster can compact again, or have an earlier configuration for a while.
        if matches!(action, SetCleanupPolicy { .. } | Restore { .. } | LinkStart { .. } | LinkUpdate { .. }) {
            self.model.borrow_mut().history.topics.values_mut().for_each(|it| it.uncompacted_from = None);
        }
        if matches!(action, Restore { .. } | LinkStart { .. } | LinkUpdate { .. }) {
            self.followed_compaction_end = None;
        }
        let of_cluster = |node: usize| cluster * size + node % size;
        match action {
            CreateTopic { .. }
            | GrowTopic { .. }
            | DeleteTopic { .. }
            | RecreateTopic { .. }
            | DeleteRecords { .. }
            | SetRetention { .. }
            | SetLocalRetention { .. }
            | SetMinIsr { .. }
            | Produce { .. }
            | DeleteKeys { .. }
            | StartProducer { .. }
            | Consume { .. }
            | ConsumeShared { .. }
            | ResetOffsets { .. }
            | Transact { .. }
            | RunPipeline { .. } => {
                let outcome = self.run_application(action, cluster);
                self.changed_ms = self.hosts.now_ms;
                outcome
            }
            SetCleanupPolicy { policy } => self.set_cleanup_policy(cluster, policy),
            CompareAndSet { node } => self.use_znodes(ZnodeWrite::CompareAndSet, of_cluster(node)),
            TakeLock { node } => self.use_znodes(ZnodeWrite::Lock, of_cluster(node)),
            OpenSession { node, abandon } => self.open_session(of_cluster(node), abandon),
            ReadHistory { node, age } => self.read_history(of_cluster(node), age),
            DeleteAndUndo { node, undo_at } => self.delete_and_undo(of_cluster(node), of_cluster(undo_at)),
            RegisterSchema { node } => self.register_schema(of_cluster(node)),
            ConsumeLocally { topic, records } => self.consume_locally(cluster, topic, records),
            StartApplications { topic } => self.start_applications(topic),
            MoveApplications { to } if step.is_repeated => self.move_applications_until_done(to),
            MoveApplications { to } => self.move_applications(to),
            StopApplications {} => self.stop_applications(),

            LinkStatus { at_once } => self.await_link_status(at_once == Some(true)),
            LinkVerify { full } => self.run_verification(full),
            LinkStart { .. }
            | LinkUpdate { .. }
            | LinkPause {}
            | LinkResume {}
            | LinkThrottle { .. }
            | LinkRelease { .. }
            | LinkForward {}
            | LinkFollow {}
            | LinkPromote { .. }
            | LinkDemote { .. }
            | LinkFailover { .. }
            | LinkFinalize { .. } => self.run_link_command(step),
            Status {} => self.run_status(cluster),
            Reassign { topic, first, replicas, cancel_after_ms } => {
                let start =
                    |simulation: &mut Simulation| simulation.reassign(cluster, topic, first, replicas);
                match cancel_after_ms {
                    Some(ms) => self.interrupt_move(cluster, topic, start, ms),
                    None => start(self),
                }
            }
            CancelMoves { topic } => self.cancel_moves(cluster, topic, &Default::default()),
            SetReplicationFactor { topic, factor } => self.set_replication_factor(cluster, topic, factor),
            DeleteGroup { group, wait } => self.delete_offsets(cluster, group, None, wait),
            DeleteOffsets { topic, group, wait } => self.delete_offsets(cluster, group, Some(topic), wait),
            SeekShared { topic, to, wait } => self.seek_shared(cluster, topic, to, wait),
            AbortTransaction {} => self.abort_transaction(cluster),
            AbortHanging { topic } => self.abort_hanging(cluster, topic),
            DeleteSchema { node, age, permanent, version } => {
                self.delete_schema(of_cluster(node), age, permanent, version)
            }
            SetCompatibility { node, age, level } => self.set_compatibility(of_cluster(node), age, level),
            ElectLeaders { topic } => self.elect_leaders(cluster, topic),
            ElectUnclean { topic } => self.elect_uncleanly(topic),
            Drain { node, wait } => self.drain(of_cluster(node), wait),
            EndDrain { node } => self.end_drain(of_cluster(node)),
            Balance { wait } => self.balance(cluster, wait),
            CancelBalance {} => self.cancel_balance(cluster),
            BalanceContinuously { enable, wait } => self.balance_continuously(cluster, enable, wait),
            ThrottleMoves {} => self.throttle_moves(cluster),
            Maintain { node, wait } => self.maintain(of_cluster(node), wait),
            StopIfSafe { node, clean } => self.stop_if_safe(of_cluster(node), clean),
            RemoveNode { node, stop, new_disk } => self.remove_node(of_cluster(node), stop, new_disk),
            ChangeVoter { node } => self.change_voter(of_cluster(node)),
            BackUp {} => self.back_up(cluster),
            Restore { only_znodes, recover, nodes, skip_check } => {
                self.restore(only_znodes, recover, nodes.unwrap_or(size), skip_check == Some(true))
            }
            RestoreTopic { topic } => self.restore_topic(topic),
            Recover { on } => self.recover(cluster, on),
            StartClone { same_address } => self.start_clone(same_address),
            DeleteTopicOnClone { topic } => self.delete_topic_on_clone(topic),
            BackUpBucket {} => self.back_up_bucket(),
            RestoreBucket {} => self.restore_bucket(),
            ImportFromBucket { late_writes_ms } => self.import_from_bucket(late_writes_ms),
            SaveSnapshot { node } => self.save_snapshot(of_cluster(node)),
            RestoreSnapshot { node } => self.restore_snapshot(of_cluster(node)),
            RestoreSubtree { node, subtree } => self.restore_subtree(of_cluster(node), subtree),
            LoseSegment { age, only_meta } => self.lose_segment(age, only_meta),
            ReplaceDisk { node, corrupt_snapshots } => self.replace_disk(of_cluster(node), corrupt_snapshots),

            Upgrade { node }
            | Kill { node }
            | Stop { node }
            | Start { node }
            | Pause { node, .. }
            | Isolate { node }
            | FillDisk { node }
            | SetClock { node, .. } => self.inject_at_node(action, of_cluster(node)),
            BreakDisk { node, fault } => self.break_disk(of_cluster(node), fault),
            FlipBits { node, running } => self.flip_bits(of_cluster(node), running),
            KillCluster {} => self.stop_cluster(cluster, false).and_then(|()| done(cluster)),
            KillIsr { topic, replica, records } => self.kill_isr(topic, replica, records),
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

    pub(super) fn run_application(&mut self, action: Action, cluster: usize) -> Outcome {
        use Action::*;
        let name = match action {
            SetLocalRetention { .. } => TopicName::Tiered,
            DeleteKeys { .. } | SetCleanupPolicy { .. } => TopicName::Compacted,
            CreateTopic { topic, .. }
            | GrowTopic { topic }
            | DeleteTopic { topic }
            | RecreateTopic { topic }
            | DeleteRecords { topic, .. }
            | SetRetention { topic, .. }
            | SetMinIsr { topic, .. }
            | Produce { topic, .. }
            | StartProducer { topic }
            | Consume { topic, .. }
            | ConsumeShared { topic, .. }
            | ResetOffsets { topic, .. }
            | Transact { topic, .. } => topic,
            RunPipeline { output, .. } => output,
            _ => unreachable!("{action:?} is no application"),
        };
        let model = self.model.clone();
        let usable = |name: TopicName| model.borrow().usable(name);
        let other = match action {
            Transact { and: other, .. } | RunPipeline { input: other, .. } => other,
            _ => name,
        };
        // The standby serves no share group, and has its own topics outside the link.
        let is_local = matches!(action, ConsumeShared { .. })
            || model.borrow().unlinked.is_some_and(|it| [name, other].contains(&it));
        if cluster != self.active && is_local {
            return skipped();
        }
        if cluster != self.active
            && (self.standby_has_own_topic(name)? || (other != name && self.standby_has_own_topic(other)?))
        {
            return skipped();
        }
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
        // With fewer active nodes, the default would be too few replicas for the faults that follow.
        let takes_default = self.setup.default_replication && !self.lacks_active_nodes(cluster);
        if let CreateTopic { partitions, .. } = action {
            if model.borrow().history.current.contains_key(&name)
                || (name == TopicName::Tiered && !self.setup.bucket)
            {
                return skipped();
            }
            let count = (partitions as usize).clamp(1, PARTITIONS_MAX);
            return self.attempt(cluster, true, async |it| {
                it.create_topic(name, count, has_small_segments, takes_default).await
            });
        }
        let Some(topic @ (id, count)) = usable(name) else { return skipped() };
        self.link.has_accident |=
            matches!(action, DeleteTopic { .. } | RecreateTopic { .. } | DeleteRecords { .. });
        if self.standby() == Some(LinkState::Following) {
            let now_ms = self.hosts.now_ms;
            // A clock that runs too fast shortens the delay.
            let due_ms = now_ms + self.link.delete_delay_ms * 9 / 10;
            match action {
                DeleteRecords { .. } | SetRetention { .. } => {
                    model.borrow_mut().begin_delete_delay(id, now_ms, due_ms)
                }
                DeleteTopic { .. } | RecreateTopic { .. } => {
                    model.borrow_mut().begin_delete_delay(id, now_ms, u64::MAX)
                }
                _ => {}
            }
        }
        if matches!(action, Transact { end: TransactionEnd::LeaveOpen, .. }) {
            self.transactions_until_ms = self.hosts.now_ms + 2 * TRANSACTION_TIMEOUT_MS;
        }
        match action {
            GrowTopic { .. } if count < PARTITIONS_MAX => {
                self.attempt(cluster, true, async |it| it.grow_topic(id, count + 1).await)
            }
            DeleteTopic { .. } | RecreateTopic { .. } => {
                self.producer = None;
                // A standby that forwards the request deletes its copy too.
                model.borrow_mut().allow_absent_local_offsets(cluster, name);
                model.borrow_mut().allow_absent_local_offsets(self.active, name);
                if cluster != self.active {
                    self.clusters[cluster].deleted_copies.insert(id);
                }
                self.attempt(cluster, true, async |it| {
                    it.delete_topic(id).await?;
                    if action == (DeleteTopic { topic: name })
                        || model.borrow().history.current.contains_key(&name)
                    {
                        return Ok(());
                    }
                    it.create_topic(name, count, has_small_segments, takes_default).await
                })
            }
            // It waits for the write-back, and compacted topics refuse it.
            DeleteRecords { percent, .. } => self.delete_records(cluster, topic, percent),
            // One retention must not exceed the other.
            SetRetention { ms, .. } => {
                self.attempt(cluster, false, async |it| it.set_retention(id, ms).await)
            }
            SetLocalRetention { ms } => {
                self.attempt(cluster, false, async |it| it.set_local_retention(id, ms).await)
            }
            SetCleanupPolicy { policy } => self
                .attempt(cluster, true, async |it| it.configure(id, "cleanup.policy", policy.as_str()).await),
            // With 1, a single fault could lose acknowledged records.
            SetMinIsr { replicas, .. } if self.setup.nodes >= 3 => {
                let (key, replicas) = ("min.insync.replicas", replicas.clamp(2, 3));
                let outcome = self.attempt(cluster, true, async |it| it.configure(id, key, replicas).await);
                // A link limits the value to the replication factor of its copy.
                if self.setup.two_clusters {
                    model.borrow_mut().topic(id).settings.remove(key);
                }
                outcome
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
            // Only without faults do all leaders learn at once where the group starts.
            ConsumeShared { records, release_first, .. }
                if self.is_calm(cluster) || model.borrow().share_group.is_configured =>
            {
                self.attempt(cluster, true, async |it| it.consume_shared(topic, records, release_first).await)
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
    pub(super) fn attempt(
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
        let lacks_nodes =
            failure.code == Some(ErrorCode::INVALID_REPLICATION_FACTOR) && self.lacks_active_nodes(cluster);
        let text = format!("at {}, {failure}", CLUSTER_NAMES[cluster]);
        if must_succeed && !has_timed_out && !needs_take_over && !lacks_nodes {
            self.report(Check::NoProgress, format!("without any fault {text}"));
        }
        Ok(text)
    }
}
