//! The published results: medians and ratios per workload, and the setup that each was measured with.
//!
//! The tables of the results page are their only persistent form (see `tables`). Raw figures are not tracked.
use crate::figures::Figure;
use crate::ratios::{Comparison, Spread, compare};
use crate::workload::Workload;
use serde::Serialize;

/// The raw figures of one workload, one list per turn.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Turns {
    pub(crate) ours: Vec<Vec<Figure>>,
    /// Empty if there is no peer.
    pub(crate) theirs: Vec<Vec<Figure>>,
}

/// What a workload was measured with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Setup {
    /// Zoolog's version and commit.
    pub(crate) version: String,
    pub(crate) java: String,
    pub(crate) machine: String,
    /// The day on which the benchmark started.
    pub(crate) date: String,
    pub(crate) quick: bool,
}

/// The result of one workload.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Record {
    pub(crate) name: String,
    pub(crate) setup: Setup,
    pub(crate) comparisons: Vec<Comparison>,
}

impl Record {
    pub(crate) fn new(workload: &Workload, setup: Setup, turns: &Turns) -> Record {
        Record { name: workload.name.clone(), setup, comparisons: compare(turns, &workload.goals) }
    }

    pub(crate) fn comparison(&self, figure: &str) -> Option<&Comparison> {
        self.comparisons.iter().find(|comparison| comparison.figure == figure)
    }
}

/// All results.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Store {
    /// The host's own limits in the latest benchmark, by name.
    pub(crate) limits: Vec<(String, Spread)>,
    pub(crate) records: Vec<Record>,
}

impl Store {
    /// Adds a result, or replaces the previous one of its workload.
    pub(crate) fn put(&mut self, record: Record) {
        match self.records.iter_mut().find(|earlier| earlier.name == record.name) {
            Some(earlier) => *earlier = record,
            None => self.records.push(record),
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Record> {
        self.records.iter().find(|record| record.name == name)
    }
}
