//! The conditions of one node that need an operator's attention. `zoolog status` and the console show them.
//!
//! Invariants: a component raises a problem when it detects the condition and clears it when the condition ends. Problems are
//! kept only in memory, so a component whose condition outlives a restart raises it again at startup. The list is bounded.
use crate::lock::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most subjects that are kept for one kind of problem. Further subjects are dropped until one is cleared.
const SUBJECTS_MAX: usize = 1_000;

/// A condition that needs an operator's attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// A stable name in snake case, such as `log_directory_failed`. Scripts can depend on it.
    pub kind: &'static str,
    /// What is affected, such as a directory or a partition. It is empty if the whole node is affected.
    pub subject: String,
    /// One line with the cause and the next step. It names the subject, but not the node.
    pub message: String,
}

/// The current problems of a node. Clones share the list.
#[derive(Clone, Debug, Default)]
pub struct Problems(Arc<Mutex<BTreeMap<&'static str, BTreeMap<String, String>>>>);

impl Problems {
    /// Records a problem or replaces its message. Returns whether it is new, so that the caller can log it once.
    pub fn raise(&self, kind: &'static str, subject: &str, message: String) -> bool {
        let mut kinds = self.0.lock();
        let subjects = kinds.entry(kind).or_default();
        (subjects.len() < SUBJECTS_MAX || subjects.contains_key(subject))
            && subjects.insert(subject.to_owned(), message).is_none()
    }

    /// Removes a problem. Returns whether it was present.
    pub fn clear(&self, kind: &'static str, subject: &str) -> bool {
        self.0.lock().get_mut(kind).is_some_and(|subjects| subjects.remove(subject).is_some())
    }

    /// Replaces all problems of a kind with pairs of subject and message. This suits a check that runs periodically.
    pub fn replace(&self, kind: &'static str, problems: impl IntoIterator<Item = (String, String)>) {
        let subjects = problems.into_iter().take(SUBJECTS_MAX).collect();
        self.0.lock().insert(kind, subjects);
    }

    /// The kinds that have current problems, each with their number.
    pub fn counts(&self) -> Vec<(&'static str, usize)> {
        let kinds = self.0.lock();
        kinds.iter().map(|(kind, subjects)| (*kind, subjects.len())).filter(|(_, count)| *count > 0).collect()
    }

    /// All current problems, ordered by kind and subject.
    pub fn list(&self) -> Vec<Problem> {
        let kinds = self.0.lock();
        let problems = kinds.iter().flat_map(|(kind, subjects)| {
            subjects.iter().map(move |(subject, message)| Problem {
                kind,
                subject: subject.clone(),
                message: message.clone(),
            })
        });
        problems.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_new_once_and_listed_until_it_is_cleared() {
        let problems = Problems::default();
        assert!(problems.raise("disk", "/a", "first".to_owned()));
        assert!(!problems.clone().raise("disk", "/a", "second".to_owned()));
        let expected = Problem { kind: "disk", subject: "/a".to_owned(), message: "second".to_owned() };
        assert_eq!(problems.list(), [expected]);
        assert!(problems.clear("disk", "/a") && !problems.clear("disk", "/a"));
        assert_eq!((problems.list(), problems.counts()), (vec![], vec![]));
    }

    #[test]
    fn one_kind_cannot_displace_another() {
        let problems = Problems::default();
        problems.replace("many", (0..2 * SUBJECTS_MAX).map(|n| (n.to_string(), String::new())));
        assert!(!problems.raise("many", "more", String::new()));
        assert!(problems.raise("other", "", String::new()));
        assert_eq!(problems.counts(), [("many", SUBJECTS_MAX), ("other", 1)]);
    }
}
