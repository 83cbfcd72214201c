//! This node's facts for the health model, from which the readiness checks, the metrics and the console get their verdicts.
use crate::state::AdminState;
use base::World;
use base::reserve::Priority;
use health::{Disk, NodeProblem, Readiness, Survey};
use kafka::survey;

/// While a node has this problem, its readiness checks fail.
pub const STARTUP_FILE_PENDING: &str = "startup_file_pending";

/// What keeps the node from serving clients.
pub(crate) fn readiness(state: &AdminState) -> Readiness {
    let sources = &state.sources;
    Readiness {
        lacks_leader: survey::leader(&sources.ensemble).is_none(),
        lacks_zookeeper: sources.zookeeper.as_ref().is_some_and(|frontend| !frontend.is_serving()),
        lacks_broker: sources.internal_connector.is_some() && state.kafka.lock().is_none(),
    }
}

/// The same as one reason per line. It is empty if the node is ready.
pub(crate) fn missing(state: &AdminState) -> Vec<String> {
    let is_pending =
        state.sources.world.problems.counts().iter().any(|(kind, _)| *kind == STARTUP_FILE_PENDING);
    let file = is_pending.then_some("the file of --apply is not applied yet");
    readiness(state).reasons().into_iter().chain(file).map(str::to_owned).collect()
}

/// Probes the members.
pub(crate) async fn probe(state: &AdminState) -> Survey {
    let (sources, node) = (&state.sources, state.kafka.lock().clone());
    let survey = survey::probe(&sources.ensemble, sources.quorum_peers.as_ref(), node.as_ref()).await;
    Survey { readiness: readiness(state), ..survey }
}

/// The problems that this node has detected itself.
pub(crate) fn problems(world: &World) -> Vec<NodeProblem> {
    let problems = world.problems.list().into_iter();
    problems
        .map(|it| NodeProblem {
            kind: it.kind.to_owned(),
            subject: Some(it.subject),
            message: Some(it.message),
        })
        .collect()
}

/// This node's data directories. It blocks while a disk hangs.
pub(crate) fn disks(disk: &dyn base::Disk) -> Vec<Disk> {
    let disks = disk.reserves().iter().filter_map(|reserve| {
        let status = reserve.status()?;
        Some(Disk {
            path: reserve.dir().to_string_lossy().into_owned(),
            size_bytes: status.space.total,
            free_bytes: status.space.usable,
            reserved_bytes: status.reserve_bytes,
            is_full: status.is_stopped(Priority::Low),
        })
    });
    disks.collect()
}
