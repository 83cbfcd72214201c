//! The comparison with etcd: Zoolog runs a ZooKeeper workload, and etcd the equivalent that its users would choose.
//!
//! `load` drives etcd's own client, `gateway` sends individual requests over HTTP, and `recovery` starts and kills nodes.
pub(crate) mod gateway;
mod load;
mod recovery;

use super::figures::Figure;
use super::server::{Cluster, Kind};
use super::workload::{Plan, Workload};
use super::zk;
use anyhow::Result;
use load::Load;

/// One benchmark run against etcd.
type Run = fn(&mut Cluster, &Plan) -> Result<Vec<Figure>>;

/// ZooKeeper workloads, by their names after `zk/`, with their etcd equivalents; for one node and for three.
const COUNTERPARTS: [(&str, Run); 9] = [
    ("create/100B/32x32/", |cluster, plan| Load::busy("create").turn(cluster, plan)),
    ("set/100B/32x32/", |cluster, plan| Load::busy("set").turn(cluster, plan)),
    ("get/100B/32x32/", |cluster, plan| Load::busy("get").turn(cluster, plan)),
    ("multi10/100B/32x32/", |cluster, plan| Load::busy("multi10").turn(cluster, plan)),
    ("create/100B/1x1/", |cluster, plan| Load::unpipelined("create", 1).turn(cluster, plan)),
    ("watch/1000watchers/1node", |cluster, plan| {
        Load::unpipelined("watch", zk::WATCHERS + 1).turn(cluster, plan)
    }),
    ("znodes-1000000/100B/1node", recovery::million),
    ("start/1node", recovery::start),
    ("recovery/3nodes", recovery::recovery),
];

/// All workloads; a quick run has none.
pub(crate) fn workloads(quick: bool) -> Vec<Workload> {
    zk::workloads(false).into_iter().filter(|_| !quick).filter_map(beside_etcd).collect()
}

/// The same workload with etcd as its peer, if it has a counterpart.
fn beside_etcd(workload: Workload) -> Option<Workload> {
    let name = workload.name.strip_prefix("zk/")?;
    let (_, theirs) = COUNTERPARTS.into_iter().find(|(begin, _)| name.starts_with(begin))?;
    let ours = workload.run;
    let run = move |cluster: &mut Cluster, plan: &Plan| match cluster.kind() {
        Kind::Etcd => theirs(cluster, plan),
        _ => ours(cluster, plan),
    };
    Some(Workload::new(format!("etcd/{name}"), Kind::Etcd, workload.nodes, run).state(workload.state))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::launch::ETCD;

    #[test]
    fn every_counterpart_has_its_workload() {
        let workloads = workloads(false);
        for (begin, _) in COUNTERPARTS {
            assert!(workloads.iter().any(|it| it.name.starts_with(&format!("etcd/{begin}"))), "{begin}");
        }
    }

    #[test]
    fn the_report_names_the_version_that_is_built() {
        let version = ETCD.trim_start_matches("etcd-");
        assert!(include_str!("../../etcd/go.mod").contains(&format!("etcd/server/v3 v{version}\n")));
    }
}
