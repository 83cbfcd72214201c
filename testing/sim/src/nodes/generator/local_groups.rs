//! A consumer that stays with one cluster, also while that is a standby, where `--local-groups` names its group.
//!
//! Invariant: its progress is judged by the identity of the records, because a fail-back gives its offsets to other records.
use super::client::{Client, Failure};
use super::execute::{ATTEMPT_MS, Outcome, PROGRESS_MS, done, skipped};
use super::model::{Check, Model, NO_OFFSET, WriteId};
use super::observation::Observation;
use super::simulation::{CLUSTER_NAMES, Ended, Simulation};
use super::steps::{Group, TopicName};
use controller::link::LoweredOffset;
use kafka_wire::Str;

impl Model {
    /// Whether either cluster may have deleted a record, even if it has returned since.
    pub(super) fn may_have_been_deleted(&self, id: WriteId, index: usize, offset: i64, now_ms: u64) -> bool {
        let incarnation = self.writes[&id].topic;
        self.highest_deletions.get(&(incarnation, index)).is_some_and(|highest| offset < *highest)
            || self.history.topics.get(&incarnation).is_some_and(|topic| self.expiry_ms(topic, id) <= now_ms)
    }

    /// A cluster that deletes a topic removes its offsets. They stay absent if a link copies the same records again.
    pub(super) fn allow_absent_local_offsets(&mut self, cluster: usize, name: TopicName) {
        let local = &mut self.local_groups[cluster];
        let deleted = local.committed.iter().filter(|((topic, _), _)| *topic == name);
        local.committed_at_deletion.extend(deleted.map(|(_, (_, id))| *id));
    }

    /// A failover that has lost a local group's last record lowers its offset, and reports that. A later fail-back can bring the record back.
    pub(super) fn lower_local_offsets(&mut self, cluster: usize, reported: &[LoweredOffset]) {
        let history = &self.history;
        self.local_groups[cluster].committed.retain(|(name, index), last| {
            let key = (Group::LOCAL[cluster].as_str(), name.as_str(), *index as i32);
            let lowered = reported.iter().find(|it| (&*it.group, &*it.topic, it.partition) == key);
            let partition =
                history.current.get(name).and_then(|it| history.topics[it].partitions.get(*index));
            let (Some(lowered), Some(partition)) = (lowered, partition) else { return true };
            if last.0 < lowered.to || partition.records.get(&last.0) == Some(&last.1) {
                return true;
            }
            let remaining = partition.records.range(..lowered.to).next_back();
            remaining.map(|(offset, id)| *last = (*offset, *id)).is_some()
        });
    }
}

impl Simulation {
    /// Notes a `link release`, which deletes the standby's copy of a held topic.
    pub(super) fn note_release(&self, cluster: usize, name: TopicName) {
        let is_held = self.hosts.nodes_of(cluster).any(|node| {
            let controller = self.serving(node).and_then(|it| it.controller());
            controller.is_some_and(|it| it.view().link.as_ref().is_some_and(|link| link.holds(name.as_str())))
        });
        let mut model = self.model.borrow_mut();
        // The link can find a deletion at the source while the command is in transit.
        let is_deleted = model.local_groups[cluster].committed.iter().any(|((topic, _), (_, id))| {
            *topic == name && model.history.current.get(&name) != Some(&model.writes[id].topic)
        });
        if is_held || is_deleted {
            model.allow_absent_local_offsets(cluster, name);
        }
    }

    /// Whether a cluster coordinates its local group.
    fn serves_local_group(&self, cluster: usize) -> bool {
        let is_named = self.standby().is_some() && self.link.has_local_groups;
        self.setup.two_clusters && (cluster == self.active || is_named)
    }

    /// Reads a cluster and the offsets of its local group. A standby whose copy is incomplete may refuse that: during a fail-back, and
    /// for a held topic while the link forwards.
    fn read_local_group(&mut self, cluster: usize, is_complete: bool) -> Result<Option<Observation>, Ended> {
        // The loss of an object stops consumers until the operator reacts.
        let must_succeed = is_complete && !self.clusters[cluster].may_need_take_over;
        let (groups, end_ms) = ([Group::LOCAL[cluster]], self.hosts.now_ms + PROGRESS_MS);
        loop {
            let mut client = self.client(cluster, ATTEMPT_MS);
            let observed = self.complete(client.observe(&groups))?;
            match observed {
                Ok(observation) => return Ok(Some(observation)),
                Err(_) if !must_succeed => return Ok(None),
                Err(error) if self.hosts.now_ms > end_ms => {
                    let text = format!("without any fault at {}, {error}", CLUSTER_NAMES[cluster]);
                    return Err(self.fail(Check::NoProgress, text));
                }
                Err(_) => self.wait(500)?,
            }
        }
    }

    /// Checks the offsets of a cluster's local group, and returns what it has read.
    fn observe_local_group(
        &mut self,
        cluster: usize,
        is_complete: bool,
    ) -> Result<Option<Observation>, Ended> {
        let Some(observation) = self.read_local_group(cluster, is_complete)? else { return Ok(None) };
        let group = Group::LOCAL[cluster];
        let mut findings = Vec::new();
        let model = self.model.borrow();
        let known = &model.local_groups[cluster];
        for (name, topic) in &observation {
            for (index, observed) in topic.partitions.iter().enumerate() {
                let found = observed.committed[&group];
                let text = format!("{group:?} has offset {found} in {name}-{index}");
                let is_skipped =
                    |id: &WriteId| model.writes[id].acknowledged_ms.is_some() && !known.passed.contains(id);
                if let Some((offset, _)) = observed.records.range(..found).find(|(_, (id, _))| is_skipped(id))
                {
                    findings.push((Check::GroupSkips, format!("{text}, but has not read offset {offset}")));
                }
                let last =
                    known.committed.get(&(*name, index)).filter(|(offset, id)| observed.has(*offset, *id));
                // The link cannot compare deleted records with the source's, so the group reads them again. So it does if a compacted
                // partition is copied again.
                let is_rewound = |offset: i64, id: WriteId| {
                    (0..=observed.start).contains(&found)
                        && known.committed_at_release.contains(&id)
                        && (*name == TopicName::Compacted
                            || model.may_have_been_deleted(id, index, offset, self.hosts.now_ms))
                };
                let is_removed =
                    |id: WriteId| found == NO_OFFSET && known.committed_at_deletion.contains(&id);
                if let Some((offset, _)) = last.filter(|(offset, id)| {
                    found <= *offset
                        && !known.has_delayed_commit
                        && !is_rewound(*offset, *id)
                        && !is_removed(*id)
                }) {
                    findings.push((Check::OffsetLost, format!("{text}, but has committed {}", offset + 1)));
                }
            }
        }
        drop(model);
        findings.into_iter().for_each(|(check, text)| self.report(check, text));
        Ok(Some(observation))
    }

    pub(super) fn check_local_groups(&mut self) -> Result<(), Ended> {
        (0..self.cluster_count())
            .try_for_each(|cluster| self.check_local_group(cluster, cluster == self.active))
    }

    /// `is_complete` says whether the cluster orders the writes or its link has no lag.
    pub(super) fn check_local_group(&mut self, cluster: usize, is_complete: bool) -> Result<(), Ended> {
        let is_used = !self.model.borrow().local_groups[cluster].passed.is_empty();
        if is_used && self.serves_local_group(cluster) && self.is_calm(cluster) {
            self.observe_local_group(cluster, is_complete)?;
        }
        Ok(())
    }

    pub(super) fn consume_locally(&mut self, cluster: usize, name: TopicName, records: usize) -> Outcome {
        // During faults, a deposed coordinator or leader can show an older state.
        if !self.serves_local_group(cluster) || !self.is_calm(cluster) {
            return skipped();
        }
        let observation = self.observe_local_group(cluster, cluster == self.active)?;
        let Some(observation) = observation.filter(|it| it.contains_key(&name)) else { return skipped() };
        // The standby can delete or replace its copy at any moment.
        let mut client = self.client(cluster, if cluster == self.active { PROGRESS_MS } else { ATTEMPT_MS });
        let Err(failure) = self.complete(client.commit_locally(cluster, &observation, name, records))? else {
            return done(cluster);
        };
        let text = format!("at {}, {failure}", CLUSTER_NAMES[cluster]);
        if cluster == self.active || !self.link.has_accident {
            self.report(Check::NoProgress, format!("without any fault {text}"));
        }
        Ok(text)
    }
}

impl Client {
    /// Commits the next observed records of each partition.
    async fn commit_locally(
        &mut self,
        cluster: usize,
        observation: &Observation,
        name: TopicName,
        records: usize,
    ) -> Result<(), Failure> {
        let (group, topic) = (Group::LOCAL[cluster], &observation[&name]);
        for (index, observed) in topic.partitions.iter().enumerate() {
            let read = observed.records.range(observed.committed[&group]..).take(records);
            let read: Vec<(i64, WriteId)> = read.map(|(offset, (id, _))| (*offset, *id)).collect();
            let Some(&(last, id)) = read.last() else { continue };
            {
                let model = &mut *self.model.borrow_mut();
                let known = model.identify(name, topic).and_then(|it| model.history.topics.get(&it));
                let sent = known
                    .and_then(|it| it.partitions.get(index))
                    .into_iter()
                    .flat_map(|it| it.records.range(..last));
                let deleted =
                    sent.filter(|(offset, _)| !observed.records.contains_key(offset)).map(|(_, id)| *id);
                let local = &mut model.local_groups[cluster];
                local.passed.extend(read.iter().map(|(_, id)| *id).chain(deleted));
                local.committed.remove(&(name, index));
            }
            let result = self.send_commit(group, (Str::default(), -1), (name, index), last + 1).await;
            let local = &mut self.model.borrow_mut().local_groups[cluster];
            local.has_delayed_commit |= self.unknown_outcomes > 0;
            result?;
            local.committed.insert((name, index), (last, id));
            local.committed_at_deletion.remove(&id);
        }
        Ok(())
    }
}
