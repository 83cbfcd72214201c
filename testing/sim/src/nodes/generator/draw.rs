//! Draws the setup and the steps of a seed.
//!
//! Each seed leaves out some kinds of action and prefers others, so that long chains of related steps are likely. The weight of an
//! action depends only on whether an operator or an application would consider it in the current state, never on the previous steps.
use super::model::{Incarnation, NO_OFFSET};
use super::producers::TRANSACTION_TIMEOUT_MS;
use super::simulation::Simulation;
use super::steps::{
    Action, BucketFault, CleanupPolicy, Compatibility, DiskFault, Group, Placement, RecoveredNodes,
    ResetTarget, Setup, Step, Subtree, TopicName, TransactionEnd,
};
use crate::nodes::Mutant;
use crate::nodes::random::SeededRandom;
use controller::ClusterLevel;
use controller::link::LinkState;

/// The factors by which a seed multiplies the weights of the kinds of action.
const FACTORS: [u64; 5] = [0, 0, 1, 2, 4];
/// The share of the steps, per mille, that are an operator's slips: a link command in any state, at either cluster.
const SLIPS: u64 = 40;
/// For how long after its creation or configuration a topic counts as new.
const NEW_TOPIC_MS: u64 = 2_500;

pub(super) struct Generator {
    rng: SeededRandom,
    /// Determines the factor of each kind of action.
    preferences: SeededRandom,
    topics: Vec<TopicName>,
    groups: Vec<Group>,
    /// A low weight lets topics fill before their first copy.
    link_start_weight: u64,
    remaining: u64,
}

/// An action with its weight. It is one that every seed needs if the weight is `Always`.
enum Weight {
    Always(u64),
    Usually(u64),
}

/// The index of a node in its cluster. With this chance, per mille, it is one of the `inactive` nodes if there are any.
fn inactive_or_any(rng: &mut SeededRandom, inactive: &[usize], nodes: usize, chance: u64) -> usize {
    if !inactive.is_empty() && rng.chance(chance) { rng.pick(inactive) % nodes } else { rng.index(nodes) }
}

impl Generator {
    pub(super) fn new(seed: u64, mutant: Option<Mutant>) -> (Setup, Generator) {
        let mut rng = SeededRandom::new(!seed).fork();
        let needs_link = mutant.is_some_and(|it| it.scenario().steps().is_some());
        let two_clusters = rng.chance(700) || needs_link;
        let level = rng.chance(if two_clusters { 150 } else { 250 }).then_some(ClusterLevel::PREVIOUS.0);
        // The fourth node is an observer.
        let nodes = *rng.pick(if two_clusters {
            &[1, 1, 1, 1, 1, 1, 1, 1, 1, 3]
        } else {
            &[1, 1, 1, 1, 1, 3, 3, 3, 3, 4]
        });
        let setup = Setup {
            seed,
            nodes,
            two_clusters,
            level,
            bucket: rng.chance(if two_clusters { 80 } else { 550 }),
            // Odd seeds have the defaults for both flushes and replicas.
            fsync: rng.chance(200) || seed % 2 == 1,
            default_replication: seed % 2 == 1,
            two_log_dirs: rng.chance(200),
            small_segments: rng.chance(500),
            drift: rng.chance(200),
            skew_ms: Some(*rng.pick(&[-70_000, 70_000])).filter(|_| two_clusters && rng.chance(100)),
            long_sessions: two_clusters && rng.chance(150),
            no_tree: two_clusters && rng.chance(300),
            foreign: two_clusters && (seed / 2).is_multiple_of(3),
            poll_offsets: two_clusters && rng.chance(350),
            frequent_sweeps: !two_clusters && rng.chance(200),
        };
        use TopicName::{Compacted, Expiring, Invoices, Orders, Stamped, Tiered};
        let mut topics = Vec::from_iter(setup.bucket.then_some(Tiered));
        let count = *rng.pick(&[1, 1, 2, 2, 3]);
        while topics.len() < count {
            let name = *rng.pick(&[Orders, Orders, Invoices, Expiring, Compacted, Compacted, Stamped]);
            topics.extend((!topics.contains(&name)).then_some(name));
        }
        let groups = (0..rng.between(1, 2))
            .map(|_| *rng.pick(&[Group::Manual, Group::Classic, Group::Kip848]))
            .collect();
        let (link_start_weight, remaining) = (*rng.pick(&[6, 40]), rng.between(25, 50));
        (setup, Generator { preferences: rng.fork(), topics, groups, link_start_weight, remaining, rng })
    }

    /// Whether a seed's setup has all these words. The names of its topics count as words, and so does `znodes`.
    pub(super) fn has_features(seed: u64, mutant: Option<Mutant>, wanted: &[String]) -> bool {
        let (setup, generator) = Generator::new(seed, mutant);
        let line = setup.to_string();
        let topics = generator.topics.iter().map(|name| name.as_str());
        let words: Vec<&str> =
            line.split(' ').chain(topics).chain(setup.copies_tree().then_some("znodes")).collect();
        wanted.iter().all(|word| words.contains(&word.as_str()))
    }

    pub(super) fn next(&mut self, simulation: &Simulation) -> Option<Step> {
        self.remaining = self.remaining.checked_sub(1)?;
        let commands = self.link_commands(simulation);
        if simulation.setup.two_clusters && self.rng.chance(SLIPS) {
            let step = Step::from(self.rng.pick(&commands).1);
            return Some(Step { is_at_other_cluster: self.rng.chance(300), ..step });
        }
        let is_forwarding = simulation.standby() == Some(LinkState::Forwarding);
        // Each family of actions has its chance, per mille, of meeting the other cluster, and of occurring in a seed at all.
        let families = [
            (self.applications(simulation), if is_forwarding { 500 } else { 40 }, 1_000),
            (self.other_applications(simulation), 40, 600),
            (
                vec![self.local_consumer(simulation)],
                if simulation.link.has_local_groups { 800 } else { 0 },
                1_000,
            ),
            (commands, 0, 1_000),
            (self.data_commands(simulation), if is_forwarding { 400 } else { 20 }, 700),
            (self.maintenance(simulation), 400, 700),
            (self.replica_changes(simulation), 400, 700),
            (self.node_changes(simulation), 400, 700),
            (self.restores(simulation), 500, if simulation.setup.two_clusters { 300 } else { 800 }),
            (self.faults(simulation), 400, if simulation.setup.nodes > 1 { 800 } else { 400 }),
        ];
        let (mut preferences, mut candidates, mut total) = (self.preferences.clone(), Vec::new(), 0);
        for (actions, elsewhere, share) in families {
            let has_family = preferences.chance(share);
            for (weight, action) in actions {
                let factor = *preferences.pick(&FACTORS) * u64::from(has_family);
                total += match weight {
                    Weight::Always(weight) => weight * factor.clamp(1, 2),
                    Weight::Usually(weight) => weight * factor,
                };
                candidates.push((total, action, elsewhere));
            }
        }
        let drawn = self.rng.below(total);
        let (_, action, elsewhere) = *candidates.iter().find(|(end, ..)| drawn < *end)?;
        let has_place = !matches!(
            action,
            Action::Wait { .. }
                | Action::Heal {}
                | Action::Check {}
                | Action::Downtime { .. }
                | Action::RandomFaults { .. }
                | Action::StartApplications { .. }
                | Action::MoveApplications { .. }
        );
        let is_at_other_cluster = simulation.setup.two_clusters && has_place && self.rng.chance(elsewhere);
        Some(Step { is_at_other_cluster, ..action.into() })
    }

    fn applications(&mut self, simulation: &Simulation) -> Vec<(Weight, Action)> {
        use Weight::{Always, Usually};
        let (rng, model) = (&mut self.rng, simulation.model.borrow());
        let (existing, absent): (Vec<TopicName>, Vec<_>) =
            self.topics.iter().partition(|name| model.history.current.contains_key(name));
        let any = |rng: &mut SeededRandom, names: &[TopicName]| {
            *rng.pick(if names.is_empty() { &self.topics } else { names })
        };
        let (topic, other, group) = (any(rng, &existing), any(rng, &existing), *rng.pick(&self.groups));
        let has = |name: TopicName| u64::from(model.usable(name).is_some());
        let (usable, znodes) = (has(topic), u64::from(simulation.has_znodes()));
        let is_empty = model
            .usable(topic)
            .is_some_and(|(it, _)| model.history.topics[&it].partitions[0].records.is_empty());
        let has_records = usable * u64::from(!is_empty);
        let (node, version) = (rng.index(simulation.setup.nodes), rng.between(1, 2) as u8);
        let end = *rng.pick(&[
            TransactionEnd::Commit,
            TransactionEnd::Commit,
            TransactionEnd::Abort,
            TransactionEnd::LeaveOpen,
        ]);
        let to = *rng.pick(&[ResetTarget::Start, ResetTarget::End, ResetTarget::BeyondEnd]);
        // A link needs a moment to notice a new topic.
        let is_new =
            |it: &Incarnation| model.history.topics[it].changed_ms + NEW_TOPIC_MS > simulation.hosts.now_ms;
        let has_link = simulation.clusters.iter().any(|it| it.link.is_some());
        let has_new_topic = has_link && model.history.current.values().any(is_new);
        let waiting = if has_new_topic || simulation.producer.is_some() { 25 } else { 8 };
        let creation = if existing.is_empty() { 150 } else { 25 * absent.len() as u64 };
        let has_applications = simulation.applications.is_some();
        let can_start = usable * u64::from(simulation.setup.long_sessions && !has_applications);
        let can_move = u64::from(has_applications && simulation.standby() == Some(LinkState::Forwarding));
        let placement = *rng.pick(&[Placement::Source, Placement::Standby, Placement::Both, Placement::Both]);
        let sharing = has_records * if model.share_group.exists { 6 } else { 2 };
        vec![
            (Always(4 * can_start), Action::StartApplications { topic }),
            (Always(10 * can_move), Action::MoveApplications { to: placement }),
            (Always(4 * u64::from(has_applications)), Action::StopApplications {}),
            (
                Usually(sharing),
                Action::ConsumeShared {
                    topic,
                    records: *rng.pick(&[1, 5, 50]),
                    release_first: rng.chance(300),
                },
            ),
            (
                Always(creation),
                Action::CreateTopic { topic: any(rng, &absent), partitions: *rng.pick(&[1, 1, 2]) },
            ),
            (
                Always(usable * if is_empty { 40 } else { 14 }),
                Action::Produce { topic, records: *rng.pick(&[1, 3, 8, 20]) },
            ),
            (Usually(usable), Action::GrowTopic { topic }),
            (Usually(2 * usable), Action::DeleteTopic { topic }),
            (Usually(4 * usable), Action::RecreateTopic { topic }),
            (
                Usually(3 * has_records * u64::from(topic != TopicName::Compacted)),
                Action::DeleteRecords { topic, percent: *rng.pick(&[30, 80, 100]) },
            ),
            (Usually(usable), Action::SetRetention { topic, ms: *rng.pick(&[3_000, 10_000, 3_600_000]) }),
            (Always(6 * has(TopicName::Tiered)), Action::SetLocalRetention { ms: *rng.pick(&[1, 1_000]) }),
            (Always(8 * has(TopicName::Compacted)), Action::DeleteKeys { keys: rng.between(1, 4) }),
            (Usually(6 * usable * u64::from(simulation.producer.is_none())), Action::StartProducer { topic }),
            (Usually(10 * has_records), Action::Consume { topic, group, records: *rng.pick(&[1, 5, 50]) }),
            (Usually(3 * usable), Action::ResetOffsets { topic, group, to }),
            (Usually(3 * usable), Action::Transact { topic, and: other, end, version }),
            (
                Usually(6 * has_records),
                Action::RunPipeline { input: topic, output: other, transactions: rng.between(1, 5), version },
            ),
            (Usually(4 * znodes), Action::CompareAndSet { node }),
            (Usually(2 * znodes), Action::TakeLock { node }),
            (Always(waiting), Action::Wait { ms: *rng.pick(&[300, 1_500, 3_000, 3_000, 8_000]) }),
            (Always(1), Action::Check {}),
        ]
    }

    /// The applications of sessions, the history and the schema registry.
    fn other_applications(&mut self, simulation: &Simulation) -> Vec<(Weight, Action)> {
        use Weight::Usually;
        let (rng, model, nodes) = (&mut self.rng, simulation.model.borrow(), simulation.setup.nodes);
        let (node, znodes) = (rng.index(nodes), u64::from(simulation.has_znodes()));
        let has_locks = model.history.znodes.keys().any(|path| path.starts_with(super::LOCKS));
        vec![
            (Usually(znodes), Action::OpenSession { node, abandon: rng.chance(300) }),
            (
                Usually(2 * u64::from(!model.config_values.is_empty())),
                Action::ReadHistory { node, age: rng.index(3) },
            ),
            (Usually(u64::from(has_locks)), Action::DeleteAndUndo { node, undo_at: rng.index(nodes) }),
            (Usually(3), Action::RegisterSchema { node }),
            (Usually(u64::from(simulation.has_znodes())), Action::SaveSnapshot { node }),
            (Usually(2 * u64::from(simulation.snapshot.is_some())), Action::RestoreSnapshot { node }),
            (
                Usually(3 * u64::from(model.restore_point.is_some())),
                Action::RestoreSubtree {
                    node,
                    subtree: *rng.pick(&[Subtree::Locks, Subtree::Config, Subtree::Root]),
                },
            ),
        ]
    }

    /// The operator's commands for groups, transactions, schemas and the settings of topics.
    fn data_commands(&mut self, simulation: &Simulation) -> Vec<(Weight, Action)> {
        use Weight::{Always, Usually};
        let (rng, model, nodes) = (&mut self.rng, simulation.model.borrow(), simulation.setup.nodes);
        let (topic, node, age, wait) =
            (*rng.pick(&self.topics), rng.index(nodes), rng.index(2), rng.chance(500));
        let is_shared = model.share_group.exists && rng.chance(500);
        let group = if is_shared { Group::Share } else { *rng.pick(&self.groups) };
        let usable = model.usable(topic).map(|(it, _)| &model.history.topics[&it].partitions[0]);
        let has_offset = usable.is_some_and(|it| {
            is_shared || it.groups.get(&group).is_some_and(|position| position.committed != NO_OFFSET)
        });
        let is_open = simulation.transactions_until_ms > simulation.hosts.now_ms + TRANSACTION_TIMEOUT_MS;
        let [has_topic, has_offset, is_open, has_schema] =
            [usable.is_some(), has_offset, is_open, !model.history.schemas.is_empty()].map(u64::from);
        let policy = *rng.pick(&[CleanupPolicy::Compact, CleanupPolicy::Delete, CleanupPolicy::Both]);
        vec![
            (Usually(2 * has_offset), Action::DeleteGroup { group, wait }),
            (Usually(3 * has_offset), Action::DeleteOffsets { topic, group, wait }),
            (
                Usually(3 * has_topic * u64::from(model.share_group.exists)),
                Action::SeekShared { topic, to: *rng.pick(&[ResetTarget::Start, ResetTarget::End]), wait },
            ),
            (Always(10 * is_open), Action::AbortTransaction {}),
            (
                Usually(3 * has_topic * (is_open + u64::from(simulation.applications.is_some()))),
                Action::AbortHanging { topic },
            ),
            (
                Usually(3 * has_schema),
                Action::DeleteSchema { node, age, permanent: rng.chance(600), version: rng.chance(300) },
            ),
            (
                Usually(2 * has_schema),
                Action::SetCompatibility { node, age, level: *rng.pick(&Compatibility::ALL) },
            ),
            (
                Usually(u64::from(model.usable(TopicName::Compacted).is_some())),
                Action::SetCleanupPolicy { policy },
            ),
            (
                Usually(has_topic * u64::from(nodes >= 3)),
                Action::SetMinIsr { topic, replicas: rng.between(2, 3) },
            ),
        ]
    }

    fn local_consumer(&mut self, simulation: &Simulation) -> (Weight, Action) {
        let action =
            Action::ConsumeLocally { topic: *self.rng.pick(&self.topics), records: *self.rng.pick(&[5, 50]) };
        (Weight::Always(if simulation.link.has_local_groups { 8 } else { 0 }), action)
    }

    fn maintenance(&mut self, simulation: &Simulation) -> Vec<(Weight, Action)> {
        use Weight::Usually;
        let (rng, nodes) = (&mut self.rng, simulation.setup.nodes);
        let (topic, node) = (*rng.pick(&self.topics), rng.index(nodes));
        let can_move = u64::from(nodes > 1 && simulation.model.borrow().usable(topic).is_some());
        let is_moving = !simulation.assignment(simulation.active, topic, true).is_empty();
        let cancel_after_ms = *rng.pick(&[None, None, None, None, Some(0), Some(1_000)]);
        vec![
            (Usually(if simulation.is_all_calm() { 0 } else { 3 }), Action::Status {}),
            (
                Usually(3 * can_move),
                Action::Reassign { topic, first: node, replicas: *rng.pick(&[2, 3, 3]), cancel_after_ms },
            ),
            (Usually(12 * can_move * u64::from(is_moving)), Action::CancelMoves { topic }),
            (Usually(2 * can_move), Action::SetReplicationFactor { topic, factor: *rng.pick(&[2, 3]) }),
            (Usually(can_move), Action::ElectLeaders { topic }),
            (
                Usually(5 * u64::from(nodes > 3)),
                Action::ChangeVoter { node: if rng.chance(600) { nodes - 1 } else { node } },
            ),
        ]
    }

    /// Drains, balancing and unclean elections.
    fn replica_changes(&mut self, simulation: &Simulation) -> Vec<(Weight, Action)> {
        use Weight::{Always, Usually};
        let (rng, nodes) = (&mut self.rng, simulation.setup.nodes);
        let (topic, wait) = (*rng.pick(&self.topics), rng.chance(600));
        let inactive = simulation.inactive_nodes(simulation.active);
        let node = inactive_or_any(rng, &inactive, nodes, 600);
        let view = simulation.controller_view(simulation.active);
        let is_requested = view.as_ref().is_some_and(|it| it.placement.is_balance_requested());
        let is_continuous = view.is_some_and(|it| it.broker_config.balancer.enable);
        let is_throttled = simulation.are_moves_throttled(simulation.active);
        // Waiting ends the throttle.
        let wait = wait && (!is_throttled || rng.chance(300));
        // Only a fourth node can take the replicas of every partition.
        let weight = match nodes {
            ..3 => 0,
            3 => 2,
            _ => 6,
        };
        let can_elect = simulation.can_elect_uncleanly() && simulation.model.borrow().usable(topic).is_some();
        let is_offline = can_elect && simulation.has_offline_partition(topic);
        vec![
            (Usually(weight), Action::Drain { node, wait }),
            (Always(4 * inactive.len() as u64), Action::EndDrain { node }),
            (Usually(weight), Action::Balance { wait }),
            (Usually(weight * if is_requested { 6 } else { 1 } / 2), Action::CancelBalance {}),
            (
                Usually(weight / 2),
                Action::BalanceContinuously { enable: !is_continuous || rng.chance(200), wait },
            ),
            (Usually(weight * u64::from(!is_throttled) / 2), Action::ThrottleMoves {}),
            (
                Usually(weight * u64::from(can_elect && !is_offline)),
                Action::KillIsr { topic, replica: rng.index(3), records: *rng.pick(&[1, 8]) },
            ),
            (Always(40 * u64::from(is_offline)), Action::ElectUnclean { topic }),
        ]
    }

    /// The maintenance and the removal of nodes, also in the wrong order and for several nodes at once.
    fn node_changes(&mut self, simulation: &Simulation) -> Vec<(Weight, Action)> {
        use Weight::Usually;
        let (rng, nodes) = (&mut self.rng, simulation.setup.nodes);
        let inactive = simulation.inactive_nodes(simulation.active);
        let stopped =
            simulation.hosts.nodes_of(simulation.active).find(|it| simulation.hosts.all[*it].stays_down);
        let (node, is_replicated) = (inactive_or_any(rng, &inactive, nodes, 600), u64::from(nodes >= 3));
        let weight = is_replicated * if inactive.is_empty() && stopped.is_none() { 1 } else { 3 };
        let stop = rng.chance(700);
        vec![
            (Usually(2 * is_replicated), Action::Maintain { node: rng.index(nodes), wait: rng.chance(700) }),
            (Usually(weight), Action::StopIfSafe { node, clean: rng.chance(700) }),
            (
                Usually(weight),
                Action::RemoveNode {
                    node: stopped.filter(|_| rng.chance(700)).map_or(node, |it| it % nodes),
                    stop,
                    new_disk: stop && rng.chance(300),
                },
            ),
        ]
    }

    fn link_commands(&mut self, simulation: &Simulation) -> Vec<(Weight, Action)> {
        use Weight::{Always, Usually};
        let (rng, link) = (&mut self.rng, &simulation.link);
        let (standby, active) = (simulation.standby(), simulation.clusters[simulation.active].link);
        let [copies, follows, forwards, is_promoted, is_connected, is_paused] = [
            standby.is_some(),
            standby == Some(LinkState::Following),
            standby == Some(LinkState::Forwarding),
            active == Some(LinkState::Promoted),
            simulation.is_all_calm(),
            link.is_paused,
        ]
        .map(u64::from);
        let can_start = u64::from(simulation.setup.two_clusters) * (1 - copies) * (1 - is_promoted);
        let writes_back = is_promoted * u64::from(link.writes_back);
        let throttle = Some(*rng.pick(&[200, 1_000]));
        let start = Action::LinkStart {
            delete_delay_ms: *rng.pick(&[500, 3_600_000, 3_600_000]),
            throttle: throttle.filter(|_| rng.chance(250)),
            except: Some(*rng.pick(&self.topics)).filter(|_| rng.chance(80)),
            local_groups: (rng.chance(200) || link.has_local_groups).then_some(true),
        };
        let (change, is_filtered) = (rng.below(4), simulation.model.borrow().unlinked.is_some());
        let update = Action::LinkUpdate {
            delete_delay_ms: (change == 0).then(|| *rng.pick(&[500, 3_600_000])),
            from: (change == 1).then(|| rng.index(simulation.setup.nodes)),
            except: (change == 2 && !is_filtered).then(|| *rng.pick(&self.topics)),
            all_topics: (change == 2 && is_filtered).then_some(true),
            local_groups: (change == 3).then_some(!link.has_local_groups),
        };
        let accept_data_loss = rng.chance(400).then_some(true);
        // A fail-back is usually the way to a promotion.
        let has_other_history = simulation.clusters[1 - simulation.active].was_active;
        let can_switch = copies * is_connected * (1 - is_paused);
        vec![
            (Always(can_start * (2 + self.link_start_weight * is_connected)), start),
            (Always(3 * (copies + writes_back)), Action::LinkStatus { at_once: Some(true) }),
            (Usually(2 * (copies + writes_back)), update),
            (Usually(2 * (copies + writes_back)), Action::LinkVerify { full: rng.chance(600) }),
            (Usually(4 * follows * (1 - is_paused)), Action::LinkPause {}),
            (Always(8 * is_paused * (copies + is_promoted)), Action::LinkResume {}),
            (
                Usually(3 * copies),
                Action::LinkThrottle { bytes_per_second: throttle.filter(|_| !link.is_throttled) },
            ),
            (
                Usually((copies + writes_back) * if link.has_accident { 3 } else { 1 }),
                Action::LinkRelease { topic: *rng.pick(&self.topics) },
            ),
            (Usually(12 * follows * can_switch), Action::LinkForward {}),
            (Usually(forwards), Action::LinkFollow {}),
            (
                Always(can_switch * if has_other_history { 15 } else { 4 }),
                Action::LinkPromote { write_back: rng.chance(750), accept_data_loss },
            ),
            (
                Always(4 * writes_back * u64::from(simulation.setup.foreign)),
                Action::LinkDemote { accept_data_loss },
            ),
            (
                Usually(
                    copies * if can_switch == 0 || link.has_accident || link.is_throttled { 7 } else { 1 },
                ),
                Action::LinkFailover { dry_run: rng.chance(100).then_some(true) },
            ),
            (
                Always(is_promoted * (12 - 10 * writes_back * u64::from(simulation.setup.foreign))),
                Action::LinkFinalize { accept_data_loss },
            ),
        ]
    }

    fn restores(&mut self, simulation: &Simulation) -> Vec<(Weight, Action)> {
        use Weight::{Always, Usually};
        let (rng, setup) = (&mut self.rng, &simulation.setup);
        let [has_backup, has_bucket_backup, has_clone, is_standalone] = [
            simulation.backup.is_some(),
            simulation.bucket_backup.is_some(),
            simulation.clone.is_some(),
            setup.nodes == 1,
        ]
        .map(u64::from);
        let has_bucket = u64::from(setup.bucket && simulation.can_go_back());
        let backups = if setup.two_clusters { 1 } else { 10 - 8 * has_backup };
        let on = *rng.pick(&[RecoveredNodes::One, RecoveredNodes::One, RecoveredNodes::All]);
        let recover = if rng.chance(400) { RecoveredNodes::None } else { on };
        let node = rng.index(setup.nodes);
        let nodes = Some(rng.between(1, 2) as usize).filter(|_| setup.nodes > 1 && rng.chance(500));
        let is_free = |name: &TopicName| !simulation.model.borrow().history.current.contains_key(name);
        let stray = simulation.stray_topics.keys().copied().find(is_free);
        vec![
            (Usually(backups), Action::BackUp {}),
            (
                Always(3 * has_backup),
                Action::Restore {
                    only_znodes: rng.chance(400) && !setup.two_clusters,
                    recover,
                    nodes,
                    skip_check: None,
                },
            ),
            (
                Always(20 * stray.iter().count() as u64),
                Action::RestoreTopic { topic: stray.unwrap_or(self.topics[0]) },
            ),
            (Usually(u64::from(!setup.two_clusters || rng.chance(300))), Action::Recover { on }),
            (
                Usually(3 * has_bucket * is_standalone * (1 - has_clone)),
                Action::StartClone { same_address: rng.chance(500) },
            ),
            (Always(8 * has_clone), Action::DeleteTopicOnClone { topic: *rng.pick(&self.topics) }),
            (Usually(has_bucket * (3 - 2 * has_bucket_backup)), Action::BackUpBucket {}),
            (Always(2 * has_bucket_backup), Action::RestoreBucket {}),
            (
                Usually(2 * u64::from(simulation.can_import())),
                Action::ImportFromBucket {
                    late_writes_ms: *rng.pick(&[None, None, Some(0), Some(1_000), Some(2_000)]),
                },
            ),
            (Usually(3 * has_bucket), Action::LoseSegment { age: rng.index(3), only_meta: rng.chance(300) }),
            (
                Always(4 * u64::from(simulation.hosts.all.iter().any(|it| it.level < ClusterLevel::CURRENT))),
                Action::Upgrade { node },
            ),
            (
                Usually(1 - is_standalone),
                Action::ReplaceDisk { node, corrupt_snapshots: simulation.setup.seed.is_multiple_of(2) },
            ),
        ]
    }

    fn faults(&mut self, simulation: &Simulation) -> Vec<(Weight, Action)> {
        use Weight::{Always, Usually};
        let (rng, setup) = (&mut self.rng, &simulation.setup);
        let (node, is_replicated) = (rng.index(setup.nodes), u64::from(setup.nodes > 1));
        let stopped = simulation.hosts.all.iter().filter(|host| host.stays_down).count() as u64;
        let can_cut = u64::from(setup.two_clusters && !simulation.is_link_cut);
        let active = &simulation.hosts.all[simulation.hosts.nodes_of(simulation.active)];
        let is_down = active.iter().filter(|host| host.stays_down).count() * 2 > setup.nodes;
        let healing = if is_down { 40 } else { 6 * u64::from(!simulation.is_all_calm()) };
        let fault =
            *rng.pick(&[BucketFault::Slow, BucketFault::Unreliable, BucketFault::Down, BucketFault::Hanging]);
        use DiskFault::{Fsync, Hanging, Power, Slow, Write};
        let disk_fault = *rng.pick(&[Write, Write, Fsync, Fsync, Power, Power, Slow, Hanging]);
        vec![
            (Always(healing), Action::Heal {}),
            (Usually(1), Action::Kill { node }),
            (Usually(1 + 3 * is_replicated * u64::from(stopped == 0)), Action::Stop { node }),
            (Usually(2 * stopped), Action::Start { node }),
            (Usually(1), Action::KillCluster {}),
            (
                Usually(1 + 4 * is_replicated),
                Action::RestartCluster {
                    clean: rng.chance(700),
                    except: rng.chance(700 * is_replicated).then_some(node),
                },
            ),
            (Usually(1), Action::Pause { node, ms: *rng.pick(&[500, 4_000]) }),
            (Usually(is_replicated), Action::Isolate { node }),
            (Usually(5 * can_cut), Action::CutLink { node: rng.chance(600 * is_replicated).then_some(node) }),
            (Usually(1), Action::FillDisk { node }),
            (Usually(2 + 2 * is_replicated), Action::BreakDisk { node, fault: disk_fault }),
            (Usually(is_replicated), Action::FlipBits { node, running: rng.chance(500) }),
            (
                Usually(6 * is_replicated * u64::from(simulation.wrong_clock.is_none())),
                Action::SetClock { node, days: *rng.pick(&[-30, 30, 30]) },
            ),
            (Usually(u64::from(setup.bucket)), Action::BreakBucket { fault }),
            (Usually(2), Action::RandomFaults { ms: *rng.pick(&[1_000, 4_000]) }),
            (Usually(u64::from(rng.chance(500))), Action::Downtime { hours: *rng.pick(&[2, 50, 200]) }),
        ]
    }
}
