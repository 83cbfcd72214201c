//! The comparison with Nisshi: single-node Kafka workloads, with Nisshi in place of Kafka.
//!
//! It runs with its defaults, which keep records in memory. Its brokers share a store instead of replicating, so it is excluded
//! from three-node workloads. It is also excluded from `tail`: with several producers it returns a batch before an earlier one is
//! stored, and our consumer stops at the gap.
use super::kafka;
use super::server::Kind;
use super::workload::Workload;

/// By their names between `kafka/` and `/1node`.
const SHARED: [&str; 9] = [
    "catch-up/1KiB/none/acks=1/1p",
    "produce/100B/none/acks=all/1p",
    "produce/1KiB/none/acks=all/1p",
    "produce/1KiB/zstd/acks=all/1p",
    "produce/1KiB/none/acks=all/100p",
    "end-to-end/20k-per-s/100B/acks=all",
    "partitions/2000",
    "start",
    "memory/idle",
];

/// All workloads; a quick run has none.
pub(crate) fn workloads(quick: bool) -> Vec<Workload> {
    kafka::workloads(false).into_iter().filter(|_| !quick).filter_map(beside_nisshi).collect()
}

/// The same workload with Nisshi as its peer, if it is one of those.
fn beside_nisshi(workload: Workload) -> Option<Workload> {
    let name = workload.name.strip_prefix("kafka/")?.strip_suffix("/1node")?;
    let name = SHARED.contains(&name).then(|| format!("nisshi/{name}/1node"))?;
    Some(Workload { name, peer: Kind::Nisshi, goals: Vec::new(), ..workload })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::launch::NISSHI;

    #[test]
    fn every_name_has_its_workload() {
        assert_eq!(workloads(false).len(), SHARED.len());
    }

    #[test]
    fn the_report_names_the_version_that_is_built() {
        let wanted = format!("\"{}\"", NISSHI.replace('-', "@"));
        assert!(include_str!("../../xtask/src/bench.rs").contains(&wanted), "{wanted}");
    }
}
