//! Compares a file with the state of a cluster. It does no I/O.
//!
//! Invariants: the plan for the state after a plan is empty. What grants access comes before what revokes it, and a deletion comes last.
mod step;
mod znodes;

pub(super) use step::{Change, Step};
pub(super) use znodes::masked;

use super::Mistake;
use super::state::State;
use super::tree::ancestors;
use super::wanted::{Section, Subject, Wanted};
use crate::quota;
use client::kafka::{NewTopic, ScramUser};
use schemas::Compatibility;
use security::sasl::ScramMechanism;
use security::sasl::scram::ITERATIONS_MIN;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Default)]
pub(super) struct Options {
    pub(super) prunes: bool,
    pub(super) writes_records: bool,
}

struct Planner<'a> {
    wanted: &'a Wanted,
    state: &'a State,
    options: Options,
    steps: Vec<Step>,
    mistakes: Vec<Mistake>,
}

/// The steps in their order, and the changes that cannot be made.
pub(super) fn plan(wanted: &Wanted, state: &State, options: Options) -> (Vec<Step>, Vec<Mistake>) {
    let mut planner = Planner { wanted, state, options, steps: Vec::new(), mistakes: Vec::new() };
    planner.access();
    planner.topics();
    wanted.subjects.iter().for_each(|subjects| planner.subjects(subjects));
    wanted.znodes.iter().for_each(|znodes| planner.znodes(znodes));
    planner.records();
    planner.sql();
    if options.prunes {
        planner.deletions();
    }
    // This client may log in with one of these passwords.
    planner.steps.sort_by_key(|step| matches!(step.change, Change::SetPassword { is_new: false, .. }));
    (planner.steps, planner.mistakes)
}

impl Planner<'_> {
    fn add(&mut self, line: u64, name: &str, change: Change) {
        self.steps.push(Step { line, name: name.to_owned(), change });
    }

    /// The keys that must be set, and with `--prune` those that must be reset.
    fn differences<T: Clone>(
        &self,
        wanted: &BTreeMap<String, T>,
        current: &BTreeMap<String, T>,
        are_equal: impl Fn(&str, &T, &T) -> bool,
    ) -> Vec<(String, Option<T>)> {
        let set =
            wanted.iter().filter(|(key, new)| current.get(*key).is_none_or(|old| !are_equal(key, new, old)));
        let reset = current.keys().filter(|key| self.options.prunes && !wanted.contains_key(*key));
        set.map(|(key, value)| (key.clone(), Some(value.clone())))
            .chain(reset.map(|key| (key.clone(), None)))
            .collect()
    }

    fn access(&mut self) {
        let (wanted, state) = (self.wanted, self.state);
        for (acl, line) in wanted.acls.iter().flatten().filter(|(acl, _)| !state.acls.contains(acl)) {
            self.add(*line, &acl.entry.principal.to_string(), Change::CreateAcl(acl.clone()));
        }
        for (entity, (line, values)) in wanted.quotas.iter().flatten() {
            let changes = self.differences(
                values,
                state.quotas.get(entity).unwrap_or(&BTreeMap::new()),
                |_, new, old| new == old,
            );
            if !changes.is_empty() {
                self.add(*line, &quota::describe(entity), Change::SetQuotas(entity.clone(), changes));
            }
        }
        for (name, (line, password)) in wanted.users.iter().flatten() {
            let new = |mechanism| ScramUser { name: name.clone(), mechanism, iterations: ITERATIONS_MIN };
            let (credentials, is_new) = match state.users.get(name) {
                None => (ScramMechanism::ALL.map(new).to_vec(), true),
                Some(credentials) if state.outdated_passwords.contains(name) => (credentials.clone(), false),
                Some(_) => continue,
            };
            match password.clone() {
                Ok(password) => self.add(*line, name, Change::SetPassword { credentials, password, is_new }),
                Err(variable) => {
                    self.mistakes.push(Mistake(*line, format!("set {variable} to the password of {name}")))
                }
            }
        }
    }

    fn topics(&mut self) {
        let (wanted, state) = (self.wanted.topics.iter().flatten(), self.state);
        for (name, (line, topic)) in wanted.clone().filter(|(name, _)| !state.topics.contains_key(*name)) {
            let (partitions, replicas, settings) =
                (topic.partitions, topic.replicas, topic.settings.clone().into_iter().collect());
            self.add(
                *line,
                name,
                Change::CreateTopic(NewTopic { name: name.clone(), partitions, replicas, settings }),
            );
        }
        let existing = Vec::from_iter(
            wanted.filter_map(|(name, (line, it))| Some((*line, name, it, state.topics.get(name)?))),
        );
        for &(line, name, topic, current) in &existing {
            let changes = self.differences(&topic.settings, &current.settings, |key, new, old| {
                let parsed = |text| settings::parse_value(settings::topic_config(key)?, text).ok();
                new == old || parsed(new).is_some_and(|new| parsed(old) == Some(new))
            });
            if !changes.is_empty() {
                self.add(line, name, Change::SetTopic(changes));
            }
        }
        for (line, name, topic, current) in existing {
            match topic.partitions.unwrap_or(current.partitions) {
                count if count > current.partitions => self.add(line, name, Change::Grow(count)),
                count if count < current.partitions => {
                    let reason = format!(
                        "{name} has {} partitions, and their number cannot be reduced",
                        current.partitions
                    );
                    self.mistakes.push(Mistake(line, reason));
                }
                _ => {}
            }
            if let Some(count) =
                topic.replicas.map(|it| it as usize).filter(|it| (*it, *it) != current.replicas)
            {
                self.add(line, name, Change::Replicate(count));
            }
        }
    }

    fn records(&mut self) {
        let (wanted, state) = (self.wanted, self.state);
        for (name, (line, topic)) in wanted.topics.iter().flatten() {
            if self.options.writes_records
                && !topic.records.is_empty()
                && state.topics.get(name).is_none_or(|it| it.is_unwritten)
            {
                let latest = |part| {
                    Some(
                        wanted
                            .subjects
                            .as_ref()?
                            .get(&format!("{name}-{part}"))?
                            .1
                            .versions
                            .last()?
                            .1
                            .clone(),
                    )
                };
                self.add(
                    *line,
                    name,
                    Change::WriteRecords(topic.records.clone(), ["key", "value"].map(latest)),
                );
            }
        }
    }

    /// Registers each version after those that it refers to.
    fn subjects(&mut self, subjects: &Section<String, Subject>) {
        let (state, mut next) = (self.state, BTreeMap::new());
        for (name, (line, subject)) in subjects {
            let level = subject.compatibility.map(Compatibility::name);
            let keeps_level = state.levels.get(name).map(String::as_str) == level
                || (level.is_none() && !self.options.prunes);
            if !keeps_level {
                self.add(*line, name, Change::SetLevel(subject.compatibility));
            }
            next.insert(&**name, (0, keeps_level && state.subjects.contains(name)));
        }
        let mut has_progressed = true;
        while std::mem::take(&mut has_progressed) {
            for (name, (_, subject)) in subjects {
                while let Some((line, definition)) = subject.versions.get(next[&**name].0) {
                    let is_pending = |it: &schemas::Reference| {
                        let done = next.get(&*it.subject).map_or(0, |it| it.0);
                        let count = subjects
                            .get(&it.subject)
                            .filter(|_| it.subject != *name)
                            .map_or(0, |it| it.1.versions.len());
                        done < count.min(usize::try_from(it.version).unwrap_or(count))
                    };
                    if definition.references.iter().any(is_pending) {
                        break;
                    }
                    let (index, is_unchanged) = next[&**name];
                    let is_registered = state.registered.contains(&(name.clone(), index));
                    if !is_registered {
                        let follows_latest = is_unchanged && definition.references.is_empty();
                        self.add(
                            *line,
                            name,
                            Change::Register { definition: definition.clone(), follows_latest },
                        );
                    }
                    next.insert(name, (index + 1, is_unchanged && is_registered));
                    has_progressed = true;
                }
            }
        }
        let stuck = subjects.iter().filter_map(|(name, (_, it))| it.versions.get(next[&**name].0));
        self.mistakes.extend(stuck.map(|(line, _)| Mistake(*line, "the references form a cycle".to_owned())));
    }

    fn sql(&mut self) {
        let mut statements = Vec::from_iter(self.wanted.sql.iter().flatten());
        statements.sort_by_key(|(_, (_, it))| it.order);
        for (name, (line, statement)) in statements {
            let current = self.state.sql.get(name);
            if current.and_then(|it| it.statement.as_ref()).is_none_or(|it| it.rest != statement.rest) {
                self.add(
                    *line,
                    name,
                    Change::RunSql { statement: statement.clone(), is_new: current.is_none() },
                );
            }
        }
    }

    fn deletions(&mut self) {
        fn lacks<K: Ord, T>(section: &Option<BTreeMap<K, T>>, key: &K) -> bool {
            section.as_ref().is_some_and(|it| !it.contains_key(key))
        }
        let (wanted, state) = (self.wanted, self.state);
        let mut outputs = BTreeSet::new();
        for (name, object) in &state.sql {
            if lacks(&wanted.sql, name) {
                self.add(0, name, Change::DropSql);
            } else if let Some(topic) = &object.output {
                outputs.extend([topic.clone(), format!("{name}-errors")]);
            }
        }
        for name in state.topics.keys().filter(|name| lacks(&wanted.topics, name) && !outputs.contains(*name))
        {
            self.add(0, name, Change::DeleteTopic);
        }
        for name in state.subjects.iter().filter(|name| lacks(&wanted.subjects, name)) {
            self.add(0, name, Change::DeleteSubject);
        }
        if let Some(znodes) = &wanted.znodes {
            let kept = BTreeSet::from_iter(znodes.keys().flat_map(|path| ancestors(path).chain([&**path])));
            for (path, _) in state
                .tree
                .znodes
                .iter()
                .rev()
                .filter(|(path, it)| !it.is_in_use && !kept.contains(path.as_str()))
            {
                self.add(0, path, Change::DeleteZnode);
            }
        }
        for (entity, values) in state.quotas.iter().filter(|(entity, _)| lacks(&wanted.quotas, entity)) {
            let resets = values.keys().map(|key| (key.clone(), None)).collect();
            self.add(0, &quota::describe(entity), Change::SetQuotas(entity.clone(), resets));
        }
        for (name, credentials) in state.users.iter().filter(|(name, _)| lacks(&wanted.users, name)) {
            self.add(0, name, Change::DeleteUser(credentials.clone()));
        }
        for acl in state.acls.iter().filter(|acl| lacks(&wanted.acls, acl)) {
            self.add(0, &acl.entry.principal.to_string(), Change::DeleteAcl(acl.clone()));
        }
    }
}
