//! The assignor of streams groups: tasks stay where their state is, as far as balance allows.
//!
//! Invariants: each task is active on exactly one member, and the members' numbers of active tasks differ by at most one. No
//! process has a task twice, in any role. A stateful task has the configured number of standbys, if there are enough processes.
use super::plan::Tasks;
use super::{Role, TaskKey};
use crate::groups::modern::{Target, Unit};
use kafka_wire::Str;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A member as the assignor sees it.
#[derive(Clone, Debug)]
pub(super) struct Worker {
    pub(super) process: Str,
    /// Its last target.
    pub(super) before: Arc<Target<TaskKey>>,
}

/// A task while it is being placed.
struct Task<'a> {
    of: &'a Tasks,
    index: i32,
    /// The members that have got it, the active one first.
    holders: Vec<usize>,
}

impl Task<'_> {
    fn unit(&self, role: Role) -> Unit<TaskKey> {
        ((role, self.of.subtopology.clone()), self.index)
    }
}

/// The members and their assignments so far.
struct WorkerPool<'a> {
    workers: &'a [Worker],
    /// The previous owners of each task.
    before: BTreeMap<&'a Unit<TaskKey>, Vec<usize>>,
    targets: Vec<Target<TaskKey>>,
    /// Each member's index within its process, so that ties in load alternate between processes.
    ranks: Vec<usize>,
    /// Load, rank and member.
    by_load: BTreeSet<(usize, usize, usize)>,
    processes: usize,
}

/// The targets of the members, in their order.
pub(super) fn assign(subtopologies: &[Tasks], workers: &[Worker], standbys: usize) -> Vec<Target<TaskKey>> {
    let mut pool = WorkerPool::new(workers);
    let tasks = subtopologies
        .iter()
        .flat_map(|of| (0..of.count).map(move |index| Task { of, index, holders: Vec::new() }));
    let mut tasks: Vec<Task<'_>> = tasks.collect();
    if !workers.is_empty() {
        pool.place_active(&mut tasks);
        debug_assert!(
            tasks.iter().all(|task| task.holders.len() == 1),
            "a task is not active on exactly one member"
        );
        pool.place_standbys(&mut tasks, standbys.min(pool.processes - 1));
    }
    pool.targets
}

impl<'a> WorkerPool<'a> {
    fn new(workers: &'a [Worker]) -> WorkerPool<'a> {
        let mut before: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        let mut sizes: BTreeMap<&Str, usize> = BTreeMap::new();
        let mut ranks = Vec::with_capacity(workers.len());
        for (member, worker) in workers.iter().enumerate() {
            worker.before.iter().for_each(|unit| before.entry(unit).or_default().push(member));
            let size = sizes.entry(&worker.process).or_default();
            ranks.push(*size);
            *size += 1;
        }
        let by_load = ranks.iter().enumerate().map(|(member, rank)| (0, *rank, member)).collect();
        WorkerPool {
            workers,
            before,
            targets: vec![Target::new(); workers.len()],
            ranks,
            by_load,
            processes: sizes.len(),
        }
    }

    fn give(&mut self, task: &mut Task<'_>, role: Role, member: usize) {
        debug_assert!(self.is_on_other_process(task, member), "a process gets a task twice");
        let load = self.targets[member].len();
        self.by_load.remove(&(load, self.ranks[member], member));
        self.by_load.insert((load + 1, self.ranks[member], member));
        self.targets[member].insert(task.unit(role));
        task.holders.push(member);
    }

    /// The least loaded member that had the task in this role and whose process does not have it yet.
    fn former(&self, task: &Task<'_>, role: Role) -> Option<usize> {
        let had = self.before.get(&task.unit(role))?.iter().copied();
        had.filter(|member| self.is_on_other_process(task, *member))
            .min_by_key(|member| self.targets[*member].len())
    }

    /// The least loaded member whose process does not have the task yet.
    fn idlest(&self, task: &Task<'_>) -> Option<usize> {
        self.by_load.iter().map(|(.., member)| *member).find(|member| self.is_on_other_process(task, *member))
    }

    fn is_on_other_process(&self, task: &Task<'_>, member: usize) -> bool {
        task.holders.iter().all(|holder| self.workers[*holder].process != self.workers[member].process)
    }

    fn place_active(&mut self, tasks: &mut [Task<'_>]) {
        let (each, mut more) = (tasks.len() / self.workers.len(), tasks.len() % self.workers.len());
        // A member that has too many keeps some of each subtopology.
        tasks.sort_by_key(|task| task.index);
        for role in [Role::Active, Role::Standby] {
            for task in tasks.iter_mut().filter(|task| task.holders.is_empty()) {
                let Some(member) = self.former(task, role) else { continue };
                let load = self.targets[member].len();
                if load < each || (load == each && more > 0) {
                    more -= usize::from(load == each);
                    self.give(task, Role::Active, member);
                }
            }
        }
        // The rest is assigned round-robin, so that each subtopology is spread.
        tasks.sort_by_key(|task| (!task.of.have_state, &task.of.subtopology));
        for task in tasks.iter_mut().filter(|task| task.holders.is_empty()) {
            if let Some(member) = self.idlest(task) {
                self.give(task, Role::Active, member);
            }
        }
    }

    fn place_standbys(&mut self, tasks: &mut [Task<'_>], standbys: usize) {
        let all = tasks.len() + standbys * tasks.iter().filter(|task| task.of.have_state).count();
        let load_max = all.div_ceil(self.workers.len());
        for task in tasks.iter_mut().filter(|task| task.of.have_state) {
            for role in [Role::Active, Role::Standby] {
                while task.holders.len() <= standbys
                    && let Some(member) = self.former(task, role)
                    && self.targets[member].len() < load_max
                {
                    self.give(task, Role::Standby, member);
                }
            }
        }
        for task in tasks.iter_mut().filter(|task| task.of.have_state) {
            while task.holders.len() <= standbys
                && let Some(member) = self.idlest(task)
            {
                self.give(task, Role::Standby, member);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn subtopologies(sizes: &[(i32, bool)]) -> Vec<Tasks> {
        let tasks = |(at, (count, have_state)): (usize, &(i32, bool))| Tasks {
            subtopology: at.to_string().into(),
            count: *count,
            have_state: *have_state,
        };
        sizes.iter().enumerate().map(tasks).collect()
    }

    /// Members of these processes, the first of which had these targets.
    fn workers(processes: &[u8], before: &[Target<TaskKey>]) -> Vec<Worker> {
        let worker = |(at, process): (usize, &u8)| Worker {
            process: process.to_string().into(),
            before: Arc::new(before.get(at).cloned().unwrap_or_default()),
        };
        processes.iter().enumerate().map(worker).collect()
    }

    fn in_role(target: &Target<TaskKey>, role: Role) -> BTreeSet<(Str, i32)> {
        target
            .iter()
            .filter(|((of, _), _)| *of == role)
            .map(|((_, id), index)| (id.clone(), *index))
            .collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn tasks_are_balanced_across_processes_and_move_only_to_new_members(
            sizes in vec((1..9, any::<bool>()), 1..4), processes in vec(0..4u8, 2..9), standbys in 0..3usize,
        ) {
            let tasks = subtopologies(&sizes);
            let before = assign(&tasks, &workers(&processes[..processes.len() - 1], &[]), standbys);
            let targets = assign(&tasks, &workers(&processes, &before), standbys);

            let active: Vec<_> = targets.iter().map(|target| in_role(target, Role::Active)).collect();
            let loads = || active.iter().map(BTreeSet::len);
            prop_assert!(loads().max() <= loads().min().map(|least| least + 1));
            prop_assert!(before.iter().zip(&active).all(|(had, has)| has.is_subset(&in_role(had, Role::Active))));
            let others = processes.iter().collect::<BTreeSet<_>>().len() - 1;
            for (of, index) in tasks.iter().flat_map(|of| (0..of.count).map(move |index| (of, index))) {
                let holders = |role| {
                    let unit = ((role, of.subtopology.clone()), index);
                    processes.iter().zip(&targets).filter(|(_, it)| it.contains(&unit)).map(|(process, _)| *process).collect::<Vec<_>>()
                };
                let (active, standby) = (holders(Role::Active), holders(Role::Standby));
                prop_assert_eq!((active.len(), standby.len()), (1, if of.have_state { standbys.min(others) } else { 0 }));
                prop_assert_eq!(active.iter().chain(&standby).collect::<BTreeSet<_>>().len(), 1 + standby.len());
            }
        }
    }

    #[test]
    fn a_standby_takes_over_from_a_member_that_is_gone() {
        let unit = |role, index| ((role, Str::from("0")), index);
        let before = [
            Target::from([unit(Role::Active, 0), unit(Role::Standby, 3)]),
            Target::from([unit(Role::Active, 1), unit(Role::Standby, 2)]),
        ];
        let targets = assign(&subtopologies(&[(4, true)]), &workers(&[0, 1], &before), 0);
        let expected =
            [[0, 3], [1, 2]].map(|indexes| Target::from(indexes.map(|index| unit(Role::Active, index))));
        assert_eq!(targets, expected);
    }
}
