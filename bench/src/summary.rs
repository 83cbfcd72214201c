//! The headline figures: the generated sections of README.md and docs/internals/performance.md.
use super::figures::{
    CPU_PER_GB, GET_P99_US, P50_US, P99_US, PAUSE_MS, PER_CPU_SECOND, PER_SECOND, RSS_MIB, SET_P99_US,
};
use super::plots;
use super::server::Kind;
use super::store::Store;
use super::tables::{distinct, head, number};
use super::workload::Workload;
use anyhow::{Context as _, Result};
use std::path::Path;

/// A description, a workload and one of its figures.
type Row = (&'static str, &'static str, &'static str);

/// The README shows this many rows: the first ones that have results.
const README_ROWS: usize = 8;

/// The rows of the performance page.
const ROWS: &[Row] = &[
    (
        "`kafka-producer-perf-test`, 12 partitions, 3 nodes",
        "kafka/java-produce/none/12p/3nodes",
        PER_CPU_SECOND,
    ),
    ("`kafka-producer-perf-test`, 12 partitions, 3 nodes", "kafka/java-produce/none/12p/3nodes", PER_SECOND),
    (
        "`kafka-producer-perf-test`, 12 partitions, 1 node",
        "kafka/java-produce/none/12p/1node",
        PER_CPU_SECOND,
    ),
    ("Batches of 100 bytes, 12 partitions, 3 nodes", "durability/both-flush/100B/12p/3nodes", PER_SECOND),
    ("librdkafka consumer with TLS and SCRAM, 12 partitions, 1 node", "tls/consume/12p/1node", CPU_PER_GB),
    (
        "Longest produce pause when the partition's leader is killed, 3 nodes",
        "failover/produce/killed",
        PAUSE_MS,
    ),
    ("Broker memory with one producer and one consumer, 1 node", "kafka/java-tail/none/100p/1node", RSS_MIB),
    (
        "Java ZooKeeper client, 100 sessions, 90% reads, 3 nodes",
        "zk/java-mixed90-10/100B/100x1/3nodes",
        PER_CPU_SECOND,
    ),
    (
        "`kafka-consumer-perf-test`, catching up, 100 partitions, 1 node",
        "kafka/java-catch-up/none/100p/1node",
        PER_CPU_SECOND,
    ),
    (
        "16 producers with `acks=all`, median, 3 zones with a 2 ms round trip",
        "distance/2ms/produce/16x1/1p",
        P50_US,
    ),
    (
        "16 sessions writing znodes at the leader, median, 3 zones with a 2 ms round trip",
        "distance/2ms/zk-set/16x1/leader",
        P50_US,
    ),
    (
        "librdkafka producer, lz4, 100 partitions, 1 node",
        "kafka/librdkafka-produce/lz4/100p/1node",
        PER_CPU_SECOND,
    ),
    ("One synchronous znode write, median, 1 node", "zk/set/100B/1x1/1node", P50_US),
    ("librdkafka producer with TLS and SCRAM, 12 partitions, 1 node", "tls/produce/12p/1node", CPU_PER_GB),
    ("librdkafka producer with TLS and SCRAM, 12 partitions, 3 nodes", "tls/produce/12p/3nodes", CPU_PER_GB),
    ("librdkafka consumer with TLS and SCRAM, 12 partitions, 3 nodes", "tls/consume/12p/3nodes", CPU_PER_GB),
    (
        "Java ZooKeeper client with TLS, 100 sessions, 90% reads, 3 nodes",
        "tls/zk-java-mixed90-10/100B/100x1/3nodes",
        PER_CPU_SECOND,
    ),
    (
        "Longest produce pause when the partition's leader is frozen, 3 nodes",
        "failover/produce/frozen",
        PAUSE_MS,
    ),
    (
        "Longest produce pause when the partition's leader loses its network, 3 nodes",
        "failover/produce/isolated",
        PAUSE_MS,
    ),
    (
        "Longest pause in znode writes when the leader is killed, 3 nodes",
        "failover/zk-create/killed",
        PAUSE_MS,
    ),
    (
        "Longest pause in znode writes when the leader is frozen, 3 nodes",
        "failover/zk-create/frozen",
        PAUSE_MS,
    ),
    (
        "Longest pause in znode writes when the leader loses its network, 3 nodes",
        "failover/zk-create/isolated",
        PAUSE_MS,
    ),
    (
        "librdkafka transaction of 8 records in 4 partitions, median, 3 nodes",
        "kafka/transactions/8-records/4p/3nodes",
        P50_US,
    ),
    ("Rebalance of 100 consumers, median, 3 nodes", "kafka/rebalance/100-consumers/3nodes", P50_US),
    (
        "`kafka-consumer-perf-test` at the tail, with its producer, 12 partitions, 3 nodes",
        "kafka/java-tail/none/12p/3nodes",
        PER_CPU_SECOND,
    ),
    ("1,000 producers of single records, 1 node", "kafka/1000-producers/100B/12p/1node", PER_CPU_SECOND),
    ("Batches of 100 bytes, 12 partitions, 1 node", "durability/both-flush/100B/12p/1node", PER_SECOND),
    ("Batches of 100 bytes, 1,000 partitions, 1 node", "durability/both-flush/100B/1000p/1node", PER_SECOND),
    ("Batches of 16 KiB, 12 partitions, 1 node", "durability/both-flush/16KiB/12p/1node", PER_SECOND),
    ("Batches of 16 KiB, 12 partitions, 3 nodes", "durability/both-flush/16KiB/12p/3nodes", PER_SECOND),
    ("Batches of 100 bytes, 12 partitions, 1 node", "durability/neither-flushes/100B/12p/1node", PER_SECOND),
    ("Batches of 16 KiB, 12 partitions, 1 node", "durability/neither-flushes/16KiB/12p/1node", PER_SECOND),
    ("One synchronous record, median, 1 node", "durability/both-flush/1x1/1node", P50_US),
    (
        "Catch-up from recent segments, 100 partitions, 1 node",
        "kafka/catch-up/1KiB/none/acks=1/100p/1node",
        PER_CPU_SECOND,
    ),
    (
        "First catch-up from old segments, which Zoolog verifies, 100 partitions, 1 node",
        "kafka/catch-up-old-once/1KiB/none/acks=1/100p/1node",
        PER_CPU_SECOND,
    ),
    (
        "Repeated catch-up from old segments, 100 partitions, 1 node",
        "kafka/catch-up-old/1KiB/none/acks=1/100p/1node",
        PER_CPU_SECOND,
    ),
    (
        "Java ZooKeeper client, 100 sessions, 90% reads, 1 node",
        "zk/java-mixed90-10/100B/100x1/1node",
        PER_CPU_SECOND,
    ),
    ("One synchronous znode write at a follower, median, 3 nodes", "zk/set/100B/1x1/follower/3nodes", P50_US),
    ("Pipelined znode creates, 3 nodes", "zk/create/100B/32x32/3nodes", PER_SECOND),
    ("Znode get beside saturated producers, p99, 1 node", "isolation/producers/1node", GET_P99_US),
    ("Znode set beside cold consumers, p99, 1 node", "isolation/cold-consumers/1node", SET_P99_US),
    (
        "End-to-end latency at 20,000 records per second, p99, 1 node",
        "kafka/end-to-end/20k-per-s/100B/acks=all/1node",
        P99_US,
    ),
    (
        "16 sessions writing znodes at a follower, median, 3 zones with a 2 ms round trip",
        "distance/2ms/zk-set/16x1/follower",
        P50_US,
    ),
    ("16 producers with `acks=all`, median, 40 ms round trip", "distance/40ms/produce/16x1/1p", P50_US),
    (
        "16 sessions writing znodes at the leader, median, 40 ms round trip",
        "distance/40ms/zk-set/16x1/leader",
        P50_US,
    ),
    (
        "16 sessions writing znodes at a follower, median, 40 ms round trip",
        "distance/40ms/zk-set/16x1/follower",
        P50_US,
    ),
    ("Produce with `acks=all`, 12 partitions, 40 ms round trip", "distance/40ms/replication/12p", PER_SECOND),
    (
        "Pipelined znode writes of 100 kB, 40 ms round trip",
        "distance/40ms/zk-pipelined/400x100kB",
        PER_SECOND,
    ),
];

/// The generated text between two markers of a page.
pub(crate) struct Section {
    /// Relative to the root of the checkout.
    pub(crate) page: &'static str,
    begin: &'static str,
    end: &'static str,
    text: fn(&Store) -> String,
}

pub(crate) const SECTIONS: [Section; 2] = [
    Section {
        page: "docs/internals/performance.md",
        begin: "<!-- figures: written by `cargo xtask bench --report` -->\n",
        end: "<!-- figures: end -->\n",
        text: details,
    },
    Section {
        page: "README.md",
        begin: "## Performance\n",
        end: "These figures ",
        text: |store| format!("{}\n{}", table(store, README_ROWS, two_digits), setups(store)),
    },
];

impl Section {
    /// The page with the figures of the store; none if a marker is missing.
    pub(crate) fn renewed(&self, page: &str, store: &Store) -> Option<String> {
        let Section { begin, end, text, .. } = self;
        let (before, rest) = page.split_once(begin)?;
        let (_, after) = rest.split_once(end)?;
        Some(format!("{before}{begin}\n{}\n{end}{after}", text(store)))
    }
}

/// The figures of a workload that have a goal or a row.
fn published_figures(workload: &Workload) -> impl Iterator<Item = &'static str> {
    let rows = ROWS.iter().filter(|(_, name, _)| *name == workload.name).map(|(_, _, figure)| *figure);
    workload.goals.iter().map(|goal| goal.figure).chain(rows)
}

/// Updates both pages.
pub(crate) fn write(store: &Store, root: &Path) -> Result<()> {
    SECTIONS.iter().try_for_each(|section| {
        let path = root.join(section.page);
        let page = std::fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
        let page = section.renewed(&page, store);
        let page =
            page.with_context(|| format!("{} lacks {:?} or {:?}", section.page, section.begin, section.end))?;
        std::fs::write(&path, page).with_context(|| format!("writing {}", path.display()))
    })
}

/// One line for each commit and host that the figures come from.
fn setups(store: &Store) -> String {
    let lines = store
        .records
        .iter()
        .map(|it| format!("Measured with {} on {}.\n", it.setup.version, it.setup.machine));
    distinct(lines).concat()
}

fn details(store: &Store) -> String {
    format!(
        "{}\n{}\n{}\n![How many times better than the peer](../../{}/{})\n",
        table(store, ROWS.len(), number),
        setups(store),
        peers_ahead(store),
        plots::DIRECTORY,
        plots::HEADLINE
    )
}

/// The first `count` rows that have results.
fn table(store: &Store, count: usize, digits: fn(f64) -> String) -> String {
    let line = |(what, workload, figure): &Row| {
        let record = store.get(workload)?;
        let (found, fsync) = (record.comparison(figure)?, durable_sides(workload, &record.setup.version));
        let [ours, theirs] = [found.ours, found.theirs?].map(|value| with_unit(figure, value, digits));
        let advantage = found.better.advantage(found.quotient()?);
        let note = if advantage < 1.0 { " (Apache is ahead)" } else { "" };
        let times = if advantage < 10.0 { format!("{advantage:.1}") } else { digits(advantage) };
        Some(format!("| {what} | {ours} | {theirs} | {times}{note} | {fsync} |\n"))
    };
    head("| Workload | Zoolog | Apache Kafka or ZooKeeper | Times better | Durable |")
        + &ROWS.iter().filter_map(line).take(count).collect::<String>()
}

/// Which side fsyncs the workload's writes before it acknowledges them. Release 0.4.0 did not fsync Kafka's records.
fn durable_sides(workload: &str, version: &str) -> &'static str {
    let writes_only_znodes = workload.starts_with("zk/") || workload.contains("/zk-");
    match version.starts_with("zoolog 0.4.0") {
        true if writes_only_znodes => "both (0.4.0)",
        true => "neither (0.4.0)",
        false if writes_only_znodes || workload.contains("/both-flush/") => "both",
        false if workload.contains("/neither-flushes/") => "neither",
        false => "only Zoolog",
    }
}

/// Lists every rate and every figure of a goal or a row in which the peer's median is better.
fn peers_ahead(store: &Store) -> String {
    let mut lines = String::new();
    for workload in crate::command::published().iter().filter(|it| it.peer != Kind::Zoolog) {
        let Some(record) = store.get(&workload.name) else { continue };
        let figures = distinct(published_figures(workload).chain([PER_SECOND, PER_CPU_SECOND]));
        let behind = figures.into_iter().filter_map(|figure| {
            let found = record.comparison(figure)?;
            let factor = 1.0 / found.better.advantage(found.quotient()?);
            (factor > 1.0).then(|| format!("{factor:.2} times ({figure})"))
        });
        let behind: Vec<String> = behind.collect();
        if !behind.is_empty() {
            lines += &format!("- `{}`: {}\n", workload.name, behind.join(", "));
        }
    }
    if lines.is_empty() {
        return "Apache's servers are not ahead in any workload of this run.\n".to_owned();
    }
    format!("Apache's servers are ahead in these workloads:\n\n{lines}")
}

/// A value as people say it.
fn with_unit(figure: &str, value: f64, digits: fn(f64) -> String) -> String {
    match figure {
        _ if figure.ends_with(" us") && value < 1_000.0 => format!("{} µs", digits(value)),
        _ if figure.ends_with(" us") => format!("{} ms", digits(value / 1_000.0)),
        PAUSE_MS if value >= 1_000.0 => format!("{} s", digits(value / 1_000.0)),
        CPU_PER_GB => format!("{} CPU-seconds per GB", digits(value)),
        RSS_MIB => format!("{} MiB", digits(value)),
        PER_SECOND => format!("{} per second", digits(value)),
        PER_CPU_SECOND => format!("{} per CPU-second", digits(value)),
        _ => format!("{} ms", digits(value)),
    }
}

/// Rounds a value of at least 0.1 to two significant digits.
fn two_digits(value: f64) -> String {
    let rounded: f64 = format!("{value:.1e}").parse().unwrap_or(value);
    if rounded < 1.0 {
        format!("{rounded:.2}")
    } else if rounded < 10.0 {
        format!("{rounded:.1}")
    } else if rounded < 100.0 {
        format!("{rounded:.0}")
    } else {
        number(rounded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Figure;
    use crate::store::{Record, Setup, Turns};

    #[test]
    fn a_section_is_replaced_and_reports_where_the_peer_is_ahead() {
        let (what, name, figure) = ROWS[0];
        let workload = Workload::new(name, Kind::Kafka, 3, |_, _| Ok(Vec::new()));
        let [ours, theirs] = [100.0, 200.0].map(|rate| vec![vec![Figure::higher(figure, rate)]]);
        let record = Record::new(&workload, Setup::default(), &Turns { ours, theirs });
        let store = Store { records: vec![record], ..Store::default() };
        for section @ Section { begin, end, .. } in &SECTIONS {
            let page = section.renewed(&format!("before\n{begin}stale\n{end}after"), &store).unwrap();
            let row = format!(
                "| {what} | 100 per CPU-second | 200 per CPU-second | 0.5 (Apache is ahead) | only Zoolog |"
            );
            assert!(page.starts_with("before\n") && page.ends_with("after"), "{page}");
            assert!(page.contains(&row) && !page.contains("stale"), "{page}");
            assert_eq!(section.renewed(&page, &store), Some(page));
            assert_eq!(section.renewed("no markers", &store), None);
        }
        assert!(peers_ahead(&store).contains(&format!("`{name}`: 2.00 times")));
    }

    #[test]
    fn the_readme_has_two_digits() {
        let values = [0.846, 2.17, 9.96, 26.4, 163.0, 1_189.0, 874_617.0];
        assert_eq!(values.map(two_digits), ["0.85", "2.2", "10", "26", "160", "1,200", "870,000"]);
    }

    #[test]
    fn the_readme_has_eight_rows_with_tls_and_failover() {
        let record = |&(_, name, figure): &Row| {
            let [ours, theirs] = [2.5, 14_000.0].map(|value| vec![vec![Figure::lower(figure, value)]]);
            let workload = Workload::new(name, Kind::Kafka, 3, |_, _| Ok(Vec::new()));
            Record::new(&workload, Setup::default(), &Turns { ours, theirs })
        };
        let store = Store { records: ROWS.iter().map(record).collect(), ..Store::default() };
        let text = table(&store, README_ROWS, two_digits);
        assert_eq!(text.lines().count(), 2 + 8);
        assert!(text.contains("TLS and SCRAM, 12 partitions, 1 node | 2.5 CPU-seconds per GB |"), "{text}");
        assert!(text.contains("is killed, 3 nodes | 2.5 ms | 14 s |"), "{text}");
    }

    #[test]
    fn every_workload_has_a_row_or_a_goal() {
        for workload in crate::command::published() {
            assert!(published_figures(&workload).next().is_some(), "{}", workload.name);
        }
    }

    #[test]
    fn every_row_has_a_workload() {
        let workloads = crate::command::published();
        for &(what, name, _) in ROWS {
            assert!(workloads.iter().any(|workload| workload.name == name), "{what}: {name}");
        }
    }
}
