//! The node's version, its problems, its certificates, and its view of the quorum.
use super::exposition::{Exposition, Kind};
use ensemble::{Ensemble, ReplicaProgress};
use std::collections::BTreeMap;

pub(super) async fn put(out: &mut Exposition, ensemble: &Ensemble) {
    let id = ensemble.config().node_id.to_string();
    out.family(
        Kind::Gauge,
        "zoolog_build_info",
        [([("version", env!("CARGO_PKG_VERSION")), ("node_id", &id)], 1)],
    );
    out.one(Kind::Gauge, "zoolog_quorum_has_leader", u8::from(kafka::survey::leader(ensemble).is_some()));
    let mut problems = ensemble.world().problems.counts();
    // A healthy node has a series too, so that a missing one is not mistaken for health.
    problems.extend(problems.is_empty().then_some(("", 0)));
    out.family(
        Kind::Gauge,
        "zoolog_node_problems",
        problems.iter().map(|(kind, count)| ([("kind", *kind)], *count)),
    );
    out.one(Kind::Counter, "zoolog_quorum_logs_set_aside_total", ensemble.measures().logs_set_aside.count());
    let mut replicas = ensemble.replica_progress().await.unwrap_or_default();
    // An observer whose disk was replaced is listed twice for a while. The map keeps the live entry.
    replicas.sort_by_key(|replica| replica.is_fetching);
    let role = |replica: &ReplicaProgress| if replica.is_voter { "voter" } else { "observer" };
    let replicas: BTreeMap<_, _> = replicas.iter().map(|it| ((it.id.to_string(), role(it)), it)).collect();
    let mut put = |name: &str, value: fn(&ReplicaProgress) -> i64| {
        let samples =
            replicas.iter().map(|((id, role), it)| ([("node_id", id.as_str()), ("role", role)], value(it)));
        out.family(Kind::Gauge, name, samples);
    };
    put("zoolog_quorum_replica_lag", |replica| replica.lag);
    put("zoolog_quorum_replica_in_sync", |replica| replica.is_in_sync.into());
}

/// May read files.
pub(super) fn put_certificates(out: &mut Exposition) {
    let expiries = net::certificate_expiries();
    let samples = expiries
        .iter()
        .map(|((setting, subject), at)| ([("setting", &**setting), ("subject", &**subject)], at));
    out.family(Kind::Gauge, "zoolog_certificate_expiry_timestamp_seconds", samples);
}
