//! The findings of the health model, on which the alert rules are based.
//!
//! Invariant: every node reports its own findings, but only the quorum leader and the controller report those about other nodes
//! and partitions. A node that is cut off from the others therefore does not blame them.
use super::Collector;
use super::exposition::{Exposition, Kind};
use crate::facts;
use crate::state::AdminState;
use health::{Facts, Finding, NodeReport, Survey, cause};
use kafka::survey;
use std::collections::BTreeMap;

pub(super) async fn collect(state: &AdminState, collector: &Collector) -> Vec<Finding> {
    let (world, ensemble) = (&state.sources.world, &state.sources.ensemble);
    let (own, node) = (ensemble.config().node_id, state.kafka.lock().clone());
    let (view, disk) = (node.as_ref().map(|node| node.controller.view()), world.disk.clone());
    let storage = collector.clone().run(world.workers, move || {
        let stalled =
            node.iter().flat_map(|node| node.broker.remote_logs()).filter(|it| it.metrics.is_stalled);
        let stalled_uploads = stalled.map(|it| it.topic.to_string()).collect();
        NodeReport { disks: facts::disks(&*disk), stalled_uploads, ..NodeReport::default() }
    });
    let may_control = view.as_ref().is_some_and(|view| view.controller.is_none_or(|id| id == own));
    let covers_cluster = survey::leader(ensemble).is_some_and(|leader| leader == own || may_control);
    let surveying = async {
        match covers_cluster {
            true => facts::probe(state).await,
            false => Survey { readiness: facts::readiness(state), ..survey::local(ensemble) },
        }
    };
    let (mut survey, storage) = tokio::join!(surveying, storage);
    let view = view.filter(|_| covers_cluster);
    survey.durability = view.as_ref().map(|view| survey::durability(view, |_| true)).unwrap_or_default();
    let metadata = view.map(|view| survey::metadata(&view, &ensemble.voter_ids()));
    let mut all = Facts { survey: Some(survey), metadata, ..Facts::default() };
    all.reports.insert(own, NodeReport { problems: facts::problems(world), ..storage.unwrap_or_default() });
    all.diagnose()
}

pub(super) fn put(out: &mut Exposition, findings: &[Finding]) {
    let mut series = BTreeMap::new();
    series.extend(cause::ALL.iter().map(|cause| ((*cause, String::new()), 0)));
    series.extend(
        findings.iter().map(|it| ((&*it.cause, it.node.map(|id| id.to_string()).unwrap_or_default()), 1)),
    );
    let samples =
        series.iter().map(|((cause, node), value)| ([("cause", *cause), ("node_id", node.as_str())], value));
    out.family(Kind::Gauge, "zoolog_health_finding", samples);
}
