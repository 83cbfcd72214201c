//! A table of decisions, and their consequences for all small pairs of logs.
mod compaction;
mod crashes;

use super::*;

fn evidence(copy: Range<i64>, source: Range<i64>) -> Evidence {
    Evidence {
        copy,
        high_watermark: source.end,
        source,
        epoch_end: None,
        differing_writer: None,
        may_be_replaced: false,
        is_suspect: false,
    }
}

#[test]
fn each_pair_of_logs_has_an_action_for_each_release() {
    use Action::{AwaitDeletion, Restart};
    let fetch = |save| Action::Fetch { save };
    let diverged = |from| [Action::Stop { from }, Action::SetAside { from }, Action::SetAside { from }];
    let restored = |copy, source| Evidence { may_be_replaced: true, ..evidence(copy, source) };
    let table = [
        ("equal", evidence(0..9, 0..9), [fetch(0..0), fetch(0..0), fetch(0..0)]),
        ("behind", evidence(0..4, 0..9), [fetch(0..0), fetch(0..0), fetch(0..0)]),
        ("new", evidence(0..0, 5..9), [Restart, Restart, Restart]),
        ("longer", evidence(0..9, 0..4), diverged(4)),
        ("another epoch", Evidence { epoch_end: Some(3), ..evidence(0..6, 0..9) }, diverged(3)),
        ("another batch", Evidence { differing_writer: Some(2), ..evidence(0..6, 0..9) }, diverged(2)),
        ("emptied by retention", evidence(40..40, 0..60), [fetch(0..0), Restart, Restart]),
        ("starts later", evidence(80..100, 0..100), [fetch(0..0), Restart, Restart]),
        ("starts earlier", evidence(0..60, 40..60), [fetch(0..0), fetch(0..0), fetch(0..40)]),
        ("adjacent", evidence(2..5, 5..9), [fetch(0..0), fetch(0..0), Action::SetAside { from: 2 }]),
        (
            "restored and adjacent",
            restored(2..5, 5..9),
            [AwaitDeletion, AwaitDeletion, Action::SetAside { from: 2 }],
        ),
        ("restored and equal", restored(4..5, 4..9), [fetch(0..0), fetch(0..0), fetch(4..4)]),
        ("restored and empty", restored(5..5, 5..9), [fetch(0..0), fetch(0..0), fetch(5..5)]),
        ("overtaken", evidence(2..5, 7..9), [AwaitDeletion, AwaitDeletion, Action::SetAside { from: 2 }]),
    ];
    for (name, evidence, expected) in table {
        let actions = [Release::None, Release::Operator, Release::FailBack].map(|it| evidence.decide(it));
        assert_eq!(actions, expected, "{name}");
    }
}

/// A record: its leader epoch, and which cluster wrote it.
type Record = (i32, char);

/// A log. `records` also has those below `start`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Model {
    start: usize,
    records: Vec<Record>,
}

impl Model {
    fn offsets(&self) -> Range<i64> {
        self.start as i64..self.records.len() as i64
    }

    fn kept(&self) -> Vec<(usize, Record)> {
        self.records.iter().copied().enumerate().skip(self.start).collect()
    }

    /// The end of the latest epoch up to `epoch`. A log forgets the epochs of deleted records.
    fn epoch_end(&self, epoch: i32) -> Option<(i32, i64)> {
        let last = self.kept().into_iter().rfind(|(_, record)| record.0 <= epoch);
        last.map(|(offset, record)| (record.0, offset as i64 + 1))
    }

    fn truncate(&mut self, offset: usize) {
        let end = if offset < self.start { 0 } else { offset };
        self.records.truncate(end);
        self.start = self.start.min(end);
    }
}

fn examine(copy: &Model, source: &Model, has_epochs: bool) -> Evidence {
    let last = copy.kept().pop();
    let theirs = last.filter(|_| has_epochs).and_then(|(_, record)| source.epoch_end(record.0));
    let epoch_end = theirs.map(|(epoch, end)| copy.epoch_end(epoch).map_or(end, |own| own.1.min(end)));
    let mut evidence = Evidence { epoch_end, ..evidence(copy.offsets(), source.offsets()) };
    if let Some((offset, record)) = last.filter(|_| evidence.needs_last_batch())
        && source.records[offset] != record
    {
        let first = copy.kept().into_iter().find(|(_, it)| it.0 == record.0);
        evidence.differing_writer = first.map(|(offset, _)| offset as i64);
    }
    evidence
}

/// Applies the decisions until the copy waits or has fetched everything. Returns the last one, and the records that were set aside.
fn follow(
    copy: &mut Model,
    source: &Model,
    has_epochs: bool,
    release: Release,
) -> (Action, Vec<(usize, Record)>) {
    let mut aside = Vec::new();
    for _ in 0..10 {
        let action = examine(copy, source, has_epochs).decide(release);
        match &action {
            Action::Stop { .. } | Action::AwaitDeletion => return (action, aside),
            Action::Fetch { save } => {
                aside.extend(copy.kept().into_iter().filter(|(offset, _)| save.contains(&(*offset as i64))));
                copy.records.extend(&source.records[copy.records.len()..]);
                return (action, aside);
            }
            Action::SetAside { from } => {
                aside.extend(copy.kept().into_iter().filter(|(offset, _)| *offset as i64 >= *from));
                copy.truncate(*from as usize);
            }
            Action::StopAtGap | Action::Delete => unreachable!("only `CopyState` decides {action:?}"),
            Action::Restart => {
                assert!(copy.kept().iter().all(|it| source.kept().contains(it)), "{copy:?} {source:?}");
                *copy = Model { start: source.start, records: source.records[..source.start].to_vec() };
            }
        }
    }
    panic!("no end for {copy:?} and {source:?}");
}

/// Every continuation of `common` by up to three records of one cluster, in the same or later epochs, with every log start offset.
fn logs(common: &[Record], writer: char) -> Vec<Model> {
    let (mut histories, mut next) = (vec![common.to_vec()], 0);
    while let Some(records) = histories.get(next).cloned() {
        let epoch = records.last().map_or(0, |it| it.0);
        let steps = (0..3).filter(|_| records.len() < common.len() + 3);
        histories.extend(steps.map(|step| [&records[..], &[(epoch + step, writer)]].concat()));
        next += 1;
    }
    let with_starts = |records: Vec<Record>| {
        (0..=records.len()).map(move |start| Model { start, records: records.clone() })
    };
    histories.into_iter().flat_map(with_starts).collect()
}

fn check(before: &Model, source: &Model, has_epochs: bool, release: Release) {
    let mut copy = before.clone();
    let (action, aside) = follow(&mut copy, source, has_epochs, release);
    let case = || format!("{before:?} follows {source:?} with {release:?}: {action:?}, {copy:?}");
    let (kept, theirs) = (copy.kept(), source.kept());
    for record in before.kept() {
        let is_saved = aside.contains(&record) || theirs.contains(&record);
        match release {
            Release::None => assert!(kept.contains(&record), "removed without a release: {}", case()),
            Release::Operator => assert!(is_saved || kept.contains(&record), "lost: {}", case()),
            Release::FailBack => assert!(is_saved, "only in the log, where it expires: {}", case()),
        }
    }
    if let Action::Fetch { .. } = action {
        let mut shared = kept.iter().filter(|(offset, _)| *offset >= source.start);
        assert!(shared.all(|it| theirs.contains(it)), "mixed histories: {}", case());
        let is_complete = theirs.iter().all(|it| kept.contains(it));
        assert!(is_complete || release == Release::None, "incomplete: {}", case());
    } else {
        assert_ne!(release, Release::FailBack, "a fail-back waits: {}", case());
    }
    let is_prefix = source.records.starts_with(&before.records);
    assert!(!is_prefix || !matches!(action, Action::Stop { .. }), "a prefix is stopped: {}", case());
}

#[test]
fn no_pair_of_small_logs_loses_or_mixes_records() {
    for common in [&[][..], &[(0, 'c'), (1, 'c')]] {
        let sources = logs(common, 's');
        for copy in logs(common, 'l') {
            for source in &sources {
                for release in [Release::None, Release::Operator, Release::FailBack] {
                    check(&copy, source, true, release);
                    check(&copy, source, false, release);
                }
            }
        }
    }
}
