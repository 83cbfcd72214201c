//! The raw figures of all runs, in a file of JSON lines, so that a run of some workloads adds to earlier ones and the report can be
//! written again. The first line is about the run, each other one is a workload's: the file is in the repository, and lines can be compared there.
use super::figures::Figure;
use super::limits::Limit;
use super::server::{Kind, Variant};
use super::workload::{Goal, Workload};
use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// What was measured of one workload.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) name: String,
    pub(crate) peer: Kind,
    pub(crate) nodes: usize,
    pub(crate) variant: Variant,
    /// Not in the file: a goal that is raised holds for earlier figures, too.
    #[serde(skip)]
    pub(crate) goals: Vec<Goal>,
    /// Whether it was measured in a short run.
    pub(crate) quick: bool,
    /// Which server of ours was measured: the first of the store's versions then.
    pub(crate) version: String,
    /// The store's machine then.
    pub(crate) machine: String,
    /// Milliseconds since 1970.
    pub(crate) measured_ms: i64,
    /// The turns of ours, each with its figures.
    pub(crate) ours: Vec<Vec<Figure>>,
    /// The turns of the peer; none if there is no peer.
    pub(crate) theirs: Vec<Vec<Figure>>,
}

impl Record {
    /// Nothing measured yet.
    pub(crate) fn new(workload: &Workload, quick: bool, measured_ms: i64) -> Record {
        Record {
            name: workload.name.clone(),
            peer: workload.peer,
            nodes: workload.nodes,
            variant: workload.variant,
            goals: workload.goals.clone(),
            quick,
            version: String::new(),
            machine: String::new(),
            measured_ms,
            ours: Vec::new(),
            theirs: Vec::new(),
        }
    }

    /// With which version it was measured, and on which machine.
    pub(crate) fn run(&self) -> (&str, &str) {
        (&self.version, &self.machine)
    }
}

/// All records, in the order in which they were first measured, and what they were measured on.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Store {
    /// The machine of the last run.
    pub(crate) machine: String,
    /// The versions of everything, a line each.
    pub(crate) versions: Vec<String>,
    /// What the machine itself allowed in the last run.
    #[serde(default)]
    pub(crate) limits: Vec<Limit>,
    #[serde(skip)]
    pub(crate) records: Vec<Record>,
}

impl Store {
    /// Reads the file; an empty store if there is none.
    pub(crate) fn read(path: &Path) -> Result<Store> {
        match fs::read_to_string(path) {
            Ok(text) => Store::parse(&text).with_context(|| format!("{} is damaged", path.display())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Store::default()),
            Err(error) => Err(error).with_context(|| format!("reading {}", path.display())),
        }
    }

    fn parse(text: &str) -> Result<Store> {
        let mut lines = text.lines();
        let mut store: Store = serde_json::from_str(lines.next().unwrap_or_default())?;
        store.records = lines.map(serde_json::from_str).collect::<Result<_, _>>()?;
        Ok(store)
    }

    /// Gives the records the goals that their workloads have.
    pub(crate) fn with_goals_of(mut self, workloads: &[Workload]) -> Store {
        for record in &mut self.records {
            let workload = workloads.iter().find(|workload| workload.name == record.name);
            record.goals = workload.map(|workload| workload.goals.clone()).unwrap_or_default();
        }
        self
    }

    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder).with_context(|| format!("making {}", folder.display()))?;
        }
        let mut text = serde_json::to_vec(self)?;
        for record in &self.records {
            text.push(b'\n');
            serde_json::to_writer(&mut text, record)?;
        }
        text.push(b'\n');
        fs::write(path, text).with_context(|| format!("writing {}", path.display()))
    }

    /// Puts a record in the place of an earlier one of the same workload.
    pub(crate) fn put(&mut self, mut record: Record) {
        record.version = self.versions.first().cloned().unwrap_or_default();
        record.machine.clone_from(&self.machine);
        match self.records.iter_mut().find(|earlier| earlier.name == record.name) {
            Some(earlier) => *earlier = record,
            None => self.records.push(record),
        }
    }

    /// Forgets a workload: what it measured earlier is no longer true.
    pub(crate) fn remove(&mut self, name: &str) {
        self.records.retain(|record| record.name != name);
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Record> {
        self.records.iter().find(|record| record.name == name)
    }

    /// Whether a workload was measured with the present version, in a run of this kind.
    pub(crate) fn is_current(&self, name: &str, quick: bool) -> bool {
        self.get(name)
            .is_some_and(|record| record.quick == quick && self.versions.first() == Some(&record.version))
    }

    /// The median of a figure over the peer's turns.
    pub(crate) fn peer_median(&self, name: &str, figure: &str) -> Option<f64> {
        median(values(&self.get(name)?.theirs, figure))
    }
}

/// A figure in every turn that has it.
pub(crate) fn values(turns: &[Vec<Figure>], name: &str) -> Vec<f64> {
    turns.iter().flatten().filter(|figure| figure.name == name).map(|figure| figure.value).collect()
}

/// The middle value, or the mean of the two middle ones.
pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let (low, high) = (values.len().checked_sub(1)? / 2, values.len() / 2);
    Some((values[low] + values[high]) / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians_of_odd_even_and_no_values() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), Some(2.5));
        assert_eq!(median(Vec::new()), None);
    }

    #[test]
    fn a_store_survives_its_file_and_a_record_replaces_the_earlier_one() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("below").join("figures.jsonl");
        let workload = Workload::new("zk/a", Kind::ZooKeeper, 1, |_, _| Ok(Vec::new())).goal("row", "x", 2.0);
        let mut store = Store::read(&path).expect("an empty store");
        store.put(Record::new(&workload, true, 1));
        let mut record = Record::new(&workload, false, 2);
        record.theirs = vec![vec![Figure::higher("x", 1.0)], vec![Figure::higher("x", 3.0)]];
        store.put(record);
        store.write(&path).expect("written");
        let store = Store::read(&path).expect("read").with_goals_of(&[workload.goal("row", "y", 3.0)]);
        assert_eq!(store.records.len(), 1);
        assert_eq!(store.records[0].goals.iter().map(|goal| goal.ratio).collect::<Vec<_>>(), [2.0, 3.0]);
        assert_eq!(store.peer_median("zk/a", "x"), Some(2.0));
        assert_eq!(store.peer_median("zk/a", "y"), None);
    }

    #[test]
    fn a_run_that_goes_on_knows_what_it_has_measured() {
        let workload = Workload::new("zk/a", Kind::ZooKeeper, 1, |_, _| Ok(Vec::new()));
        let mut store = Store { versions: vec!["old".to_owned()], ..Store::default() };
        assert!(!store.is_current("zk/a", false));
        store.put(Record::new(&workload, false, 1));
        assert!(store.is_current("zk/a", false));
        assert!(!store.is_current("zk/a", true), "a short run is another one");
        store.versions = vec!["new".to_owned()];
        assert!(!store.is_current("zk/a", false));
    }

    #[test]
    fn records_say_which_version_was_measured_and_where() {
        let record = |name: &str| {
            Record::new(&Workload::new(name, Kind::ZooKeeper, 1, |_, _| Ok(Vec::new())), false, 1)
        };
        let mut store =
            Store { versions: vec!["old".to_owned()], machine: "slow".to_owned(), ..Store::default() };
        store.put(record("zk/a"));
        store.put(record("zk/b"));
        (store.versions, store.machine) = (vec!["new".to_owned()], "fast".to_owned());
        store.put(record("zk/b"));
        let runs: Vec<(&str, &str)> = store.records.iter().map(Record::run).collect();
        assert_eq!(runs, [("old", "slow"), ("new", "fast")]);
    }
}
