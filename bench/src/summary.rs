//! The few figures that stand for all: a section of docs/internals/performance.md, between two marks. The text around it is written by hand.
use super::figures::{GET_P99_US, P50_US, P99_US, PER_CPU_SECOND, PER_SECOND, RSS_MIB, SET_P99_US, TOOK_MS};
use super::plots;
use super::store::{Record, Store};
use super::tables::number;
use super::zk::RESTART_MS;
use anyhow::{Context as _, Result};
use std::path::Path;

/// The page, below the root of the checkout.
pub(crate) const PAGE: &str = "docs/internals/performance.md";
const BEGIN: &str = "<!-- figures: written by `cargo xtask bench --report` -->\n";
const END: &str = "<!-- figures: end -->\n";

/// What a row says, and the workload and figure that it shows.
const ROWS: [(&str, &str, &str); 25] = [
    ("create throughput (znodes/s), 1 node", "zk/create/100B/32x32/1node", PER_SECOND),
    ("create throughput (znodes/s), 3 nodes", "zk/create/100B/32x32/3nodes", PER_SECOND),
    ("read throughput (znodes/s), 3 nodes", "zk/get/100B/32x32/3nodes", PER_SECOND),
    ("single-client write latency, median, 1 node", "zk/create/100B/1x1/1node", P50_US),
    ("single-client multi of 10 writes, median, 3 nodes", "zk/multi10/100B/1x1/3nodes", P50_US),
    ("write latency at half of ZooKeeper's peak load, p99, 3 nodes", "zk/create/100B/open/3nodes", P99_US),
    ("memory with 1 million znodes", "zk/znodes-1000000/100B/1node", RSS_MIB),
    ("memory with 10,000 sessions", "zk/sessions-10000/1node", RSS_MIB),
    ("write outage after kill -9 of the leader", "zk/recovery/3nodes", TOOK_MS),
    (
        "produce throughput (1 KiB records/s), acks=all, 3 nodes",
        "kafka/produce/1KiB/none/acks=all/1p/3nodes",
        PER_SECOND,
    ),
    (
        "produce throughput with zstd (records per CPU-second), 1 node",
        "kafka/produce/1KiB/zstd/acks=all/1p/1node",
        PER_CPU_SECOND,
    ),
    (
        "catch-up consumer throughput (records per CPU-second), 1 node",
        "kafka/catch-up/1KiB/none/acks=1/1p/1node",
        PER_CPU_SECOND,
    ),
    (
        "end-to-end latency at 100,000 records/s, p99, 1 node",
        "kafka/end-to-end/100k-per-s/100B/acks=all/1node",
        P99_US,
    ),
    ("time to create 2,000 partitions", "kafka/partitions/2000/1node", "ms to create"),
    ("memory under load", "kafka/memory/under-load/1node", RSS_MIB),
    ("outage after kill -9 of a partition leader", "kafka/recovery/partition-leader/3nodes", TOOK_MS),
    ("get latency beside saturated producers, p99", "isolation/producers/1node", GET_P99_US),
    ("set latency beside saturated producers, p99", "isolation/producers/1node", SET_P99_US),
    ("get latency beside cold consumers, p99", "isolation/cold-consumers/1node", GET_P99_US),
    ("set latency beside cold consumers, p99", "isolation/cold-consumers/1node", SET_P99_US),
    ("create throughput (keys per CPU-second), 3 nodes", "etcd/create/100B/32x32/3nodes", PER_CPU_SECOND),
    ("single-client write latency, median, 3 nodes", "etcd/create/100B/1x1/3nodes", P50_US),
    ("restart time with 1 million keys, after kill -9", "etcd/znodes-1000000/100B/1node", RESTART_MS),
    (
        "produce throughput (1 KiB records per CPU-second)",
        "nisshi/produce/1KiB/none/acks=all/1p/1node",
        PER_CPU_SECOND,
    ),
    ("time to create 2,000 partitions", "nisshi/partitions/2000/1node", "ms to create"),
];

/// Renews the section in the page.
pub(crate) fn write(store: &Store, root: &Path) -> Result<()> {
    let path = root.join(PAGE);
    let page = std::fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
    let page =
        renewed(&page, store).with_context(|| format!("{} has no marks for the figures", path.display()))?;
    std::fs::write(&path, page).with_context(|| format!("writing {}", path.display()))
}

/// The page with the figures of the store; none if it has no place for them.
pub(crate) fn renewed(page: &str, store: &Store) -> Option<String> {
    let (before, rest) = page.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}\n{}\n{END}{after}", section(store)))
}

fn section(store: &Store) -> String {
    let mut text = format!(
        "![How many times better than the peer](../../{}/{})\n\n| Metric | Zoolog | Peer | Times better | Setup |\n|---|---|---|---|---|\n",
        plots::FOLDER,
        plots::HEADLINE
    );
    let (mut runs, workloads) = (Vec::new(), crate::command::workloads(false));
    for (what, workload, figure) in ROWS {
        let Some(record) = store.get(workload) else { continue };
        let Some(workload) = workloads.iter().find(|it| it.name == workload) else { continue };
        let setup = (&record.setup.version, &record.setup.machine);
        if !runs.contains(&setup) {
            runs.push(setup);
        }
        let run = runs.iter().take_while(|run| **run != setup).count() + 1;
        text.extend(row(workload.peer.name(), what, record, figure).map(|row| format!("{row} {run} |\n")));
    }
    text += "\n| Setup | Zoolog version | Host |\n|---|---|---|\n";
    text.extend(
        (1..).zip(runs).map(|(run, (version, machine))| format!("| {run} | {version} | {machine} |\n")),
    );
    text
}

fn row(peer: &str, what: &str, record: &Record, figure: &str) -> Option<String> {
    let found = record.comparison(figure)?;
    let ratio = found.quotient();
    let better = ratio.map_or("-".to_owned(), |ratio| format!("{:.1}", found.better.advantage(ratio)));
    let theirs = found.theirs.map_or("-".to_owned(), |value| with_unit(figure, value));
    let ours = with_unit(figure, found.ours);
    Some(format!("| {peer}: {what} | {ours} | {theirs} | {better} |"))
}

/// A value as people say it.
fn with_unit(figure: &str, value: f64) -> String {
    match figure {
        _ if figure.ends_with(" us") && value < 1_000.0 => format!("{} µs", number(value)),
        _ if figure.ends_with(" us") => format!("{} ms", number(value / 1_000.0)),
        RSS_MIB => format!("{} MiB", number(value)),
        PER_SECOND | PER_CPU_SECOND => number(value),
        _ => format!("{} ms", number(value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Figure;
    use crate::server::Kind;
    use crate::store::{Setup, Turns};
    use crate::workload::Workload;

    #[test]
    fn the_section_is_renewed_and_the_rest_of_the_page_stays() {
        let workload = Workload::new("zk/recovery/3nodes", Kind::ZooKeeper, 3, |_, _| Ok(Vec::new()));
        let [ours, theirs] = [50.0, 500.0].map(|ms| vec![vec![Figure::lower(TOOK_MS, ms)]]);
        let setup =
            Setup { version: "0.1".to_owned(), machine: "a small one".to_owned(), ..Setup::default() };
        let record = Record::new(&workload, setup, &Turns { ours, theirs });
        let store = Store { records: vec![record], ..Store::default() };
        let page = format!("# Speed\n\n{BEGIN}old\n{END}\nThe method.\n");
        let page = renewed(&page, &store).expect("the marks are there");
        let row = "| ZooKeeper: write outage after kill -9 of the leader | 50.0 ms | 500 ms | 10.0 | 1 |\n";
        assert!(page.contains("| 1 | 0.1 | a small one |\n"), "{page}");
        assert!(page.starts_with("# Speed\n") && page.ends_with(&format!("{END}\nThe method.\n")), "{page}");
        assert!(page.contains(row) && !page.contains("old"), "{page}");
        assert_eq!(renewed(&page, &store).as_deref(), Some(page.as_str()));
        assert_eq!(renewed("# Speed\n", &store), None);
    }

    #[test]
    fn every_row_has_a_workload() {
        let workloads = crate::command::workloads(false);
        for (what, name, _) in ROWS {
            assert!(workloads.iter().any(|workload| workload.name == name), "{what}: {name}");
        }
    }
}
