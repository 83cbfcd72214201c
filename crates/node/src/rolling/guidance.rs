//! Derives the stage of a rolling migration and the operator's next step from what runs on each server.
//!
//! Invariant: it is safe to continue only if every server runs, the side with the majority has a leader, and every node that could
//! serve clients does.
use super::survey::{Server, Service, State};
use ensemble::MigrationStatus;
use std::collections::BTreeMap;
use takeover::TakeoverError;

const COSTS: &str =
    "Until you finalize, session passwords are guessable as in Apache ZooKeeper, and reconfig is rejected";

/// Infers the operator's direction from the last server that changed its program.
#[derive(Default)]
pub(super) struct Direction {
    /// Whether each server ran Apache ZooKeeper when it was last seen running.
    ran_apache: BTreeMap<i32, bool>,
    is_back: bool,
}

impl Direction {
    /// Records a survey, and returns whether the last change was from Zoolog to Apache ZooKeeper.
    pub(super) fn is_back(&mut self, servers: &[Server]) -> bool {
        for server in servers.iter().filter(|it| it.state != State::Down) {
            if self.ran_apache.insert(server.id, server.is_apache()) == Some(!server.is_apache()) {
                self.is_back = server.is_apache();
            }
        }
        self.is_back
    }
}

/// The guidance before the first survey.
pub(crate) fn starting() -> MigrationStatus {
    MigrationStatus {
        stage: "starting: a node has not checked the other servers yet".to_owned(),
        is_safe: false,
        next_step: "wait".to_owned(),
        way_back: "unknown until the node has started".to_owned(),
    }
}

/// The guidance of a voter that is not enrolled, although some of the other `servers` run Apache ZooKeeper. `reason` is why its conversion
/// was not enrolled; without one, the node had nothing to convert.
pub(super) fn unenrolled(node_id: i32, servers: &[Server], reason: Option<String>) -> MigrationStatus {
    let mut apache: Vec<i32> = servers.iter().filter(|it| it.is_apache()).map(|it| it.id).collect();
    apache.sort_unstable();
    let is_idle = |it: &Server| !it.is_apache() || it.state == State::Apache(Service::NotServing);
    let alternative =
        if servers.iter().all(is_idle) { format!("replace {}, or ", named(&apache)) } else { String::new() };
    let next_step = match reason {
        Some(reason) => format!(
            "{alternative}stop node {node_id}, run `zoolog revert` and start Apache ZooKeeper on it. It did not enroll because {reason}"
        ),
        None => format!(
            "stop node {node_id}, and check its dataDir and dataLogDir. It did not enroll because it found no data of Apache ZooKeeper"
        ),
    };
    MigrationStatus {
        stage: format!(
            "unenrolled: node {node_id} waits for all voters, and Apache ZooKeeper runs on {}",
            named(&apache)
        ),
        is_safe: false,
        next_step,
        way_back: "open: the files of Apache ZooKeeper are unchanged".to_owned(),
    }
}

/// Advises against continuing if the data of the two sides does not match.
pub(super) fn with_objection(status: MigrationStatus, objection: Option<String>) -> MigrationStatus {
    match objection {
        Some(next_step) => MigrationStatus { is_safe: false, next_step, ..status },
        None => status,
    }
}

/// Advises against continuing if the fence could not be written.
pub(super) fn with_fence(status: MigrationStatus, fenced: Result<(), TakeoverError>) -> MigrationStatus {
    let Err(error) = fenced else { return status };
    let next_step = format!("make dataDir writable, because Apache ZooKeeper could start on it: {error}");
    MigrationStatus { is_safe: false, next_step: next_step.replace('\n', " "), ..status }
}

/// The guidance for an ensemble, including this node. `obstacle` is the reason why this node cannot be reverted.
pub(super) fn status(servers: &[Server], is_going_back: bool, obstacle: Option<String>) -> MigrationStatus {
    let ids = |selects: fn(&Server) -> bool| -> Vec<i32> {
        servers.iter().filter(|server| selects(server)).map(|server| server.id).collect()
    };
    let voters = ids(|it| it.is_voter).len();
    let converted = ids(|it| it.is_voter && matches!(it.state, State::Zoolog { .. })).len();
    let (apache, apache_voters) = (ids(Server::is_apache), ids(|it| it.is_voter && it.is_apache()));
    // `zoolog status` checks the servers whose client ports this node cannot reach.
    let apache_has_leader = servers
        .iter()
        .any(|it| it.is_voter && it.is_apache() && it.state != State::Apache(Service::NotServing));
    let down = ids(|it| it.state == State::Down);
    let waiting = ids(|it| matches!(it.state, State::Zoolog { is_serving: false, .. }));
    let unenrolled =
        ids(|it| it.is_voter && it.state == State::Zoolog { is_serving: false, is_migrating: false });
    let (has_majority, apache_has_majority) = (converted > voters / 2, apache_voters.len() > voters / 2);
    let has_leader = servers.iter().any(|it| matches!(it.state, State::Zoolog { is_serving: true, .. }));

    let share = format!("Zoolog runs on {converted} of {voters} voters");
    let stage = if has_majority && apache.is_empty() && down.is_empty() {
        format!("replaced: Zoolog runs on all {} servers", servers.len())
    } else if has_majority {
        format!("switched: {share} and has the majority")
    } else if apache_has_majority {
        format!("waiting: {share}, and Apache ZooKeeper has the majority")
    } else {
        format!("paused: {share}, and neither side has a majority")
    };
    let (is_safe, next_step) = if !down.is_empty() {
        (false, format!("start {}", named(&down)))
    } else if !unenrolled.is_empty() && !has_leader {
        let names = named(&unenrolled);
        (
            false,
            format!(
                "{names} cannot be part of the first majority; stop it, run `zoolog revert` and start it again"
            ),
        )
    } else if has_majority && !waiting.is_empty() {
        (false, format!("wait for {} to catch up", named(&waiting)))
    } else if apache_has_majority && !apache_has_leader {
        (false, "wait for Apache ZooKeeper to elect a leader".to_owned())
    } else if is_going_back {
        let nodes = named(&ids(|it| matches!(it.state, State::Zoolog { .. })));
        match &obstacle {
            Some(obstacle) => (false, format!("do not revert another node: {obstacle}")),
            None if converted == voters / 2 + 1 => (
                true,
                format!(
                    "to go back, revert one more node: {nodes}. With a large tree, stop the leader and then the others, and revert them together"
                ),
            ),
            None if has_majority || apache_has_majority => {
                (true, format!("to go back, revert one more node: {nodes}"))
            }
            None => (true, format!("revert one more voter now, because no server accepts writes: {nodes}")),
        }
    } else if has_majority && apache.is_empty() {
        (true, "test your applications, then run `zoolog migration finalize`".to_owned())
    } else if has_majority {
        (true, format!("replace {}", named(&apache)))
    } else if !apache_has_majority {
        (
            true,
            format!(
                "replace one more voter now, because no server accepts writes: {}",
                named(&apache_voters)
            ),
        )
    } else if apache_voters.len() - 1 <= voters / 2 && converted < voters / 2 {
        (
            true,
            format!(
                "replace two voters together, because one would leave no majority: {}",
                named(&apache_voters)
            ),
        )
    } else {
        (true, format!("replace one more voter, the leader last: {}", named(&apache_voters)))
    };
    let way_back = match obstacle {
        Some(obstacle) => format!("blocked: {obstacle}. {COSTS}"),
        None => {
            format!("open: stop one node at a time, run `zoolog revert` and start Apache ZooKeeper. {COSTS}")
        }
    };
    MigrationStatus { stage, is_safe, next_step, way_back }
}

/// `server 1`, `servers 1, 2`.
fn named(ids: &[i32]) -> String {
    let list: Vec<String> = ids.iter().map(i32::to_string).collect();
    format!("server{} {}", if ids.len() == 1 { "" } else { "s" }, list.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One letter per server: Apache that may lead or does not (`F`), down, or a node that serves, waits or is unenrolled. Observers are in
    /// lower case.
    fn servers_of(letters: &str) -> Vec<Server> {
        let server = |(id, letter): (i32, char)| {
            let state = match letter.to_ascii_uppercase() {
                'A' => State::Apache(Service::Unknown),
                'F' => State::Apache(Service::NotServing),
                'D' => State::Down,
                other => State::Zoolog { is_serving: other == 'S', is_migrating: other != 'U' },
            };
            Server { id, is_voter: letter.is_uppercase(), state, known: Default::default() }
        };
        (1..).zip(letters.chars()).map(server).collect()
    }

    #[test]
    fn the_next_step_follows_the_direction_of_the_last_change() {
        let mut direction = Direction::default();
        for (letters, next_step) in [
            ("SSS", "test your applications"),
            ("DSS", "start server 1"),
            ("FSS", "to go back, revert one more node: servers 2, 3"),
            ("FFW", "wait for Apache ZooKeeper to elect a leader"),
            ("FAW", "to go back, revert one more node: server 3"),
            ("SAS", "replace server 2"),
        ] {
            let servers = servers_of(letters);
            let status = status(&servers, direction.is_back(&servers), None);
            assert!(status.next_step.starts_with(next_step), "{letters}: {status:?}");
        }
    }

    #[test]
    fn an_obstacle_blocks_the_way_back() {
        let status = status(&servers_of("FSS"), true, Some("the voters have changed".to_owned()));
        assert!(!status.is_safe && status.way_back.starts_with("blocked: the voters"), "{status:?}");
    }

    #[test]
    fn every_stage_has_a_next_step() {
        for (servers, stage, is_safe, next_step) in [
            ("WAA", "waiting", true, "replace one more voter, the leader last: servers 2, 3"),
            ("WAAAA", "waiting", true, "replace one more voter, the leader last"),
            ("WFF", "waiting", false, "wait for Apache ZooKeeper to elect a leader"),
            ("WAAAD", "waiting", false, "start server 5"),
            ("WUAAA", "waiting", false, "server 2 cannot be part of the first majority"),
            ("WAAA", "waiting", true, "replace two voters together"),
            ("WWAA", "paused", true, "replace one more voter now"),
            ("WDA", "paused", false, "start server 2"),
            ("WAAww", "waiting", true, "replace one more voter"),
            ("WWA", "switched", false, "wait for servers 1, 2"),
            ("SSA", "switched", true, "replace server 3"),
            ("SSD", "switched", false, "start server 3"),
            ("SSSa", "switched", true, "replace server 4"),
            ("SSU", "replaced", false, "wait for server 3"),
            ("SSS", "replaced", true, "test your applications"),
        ] {
            let status = status(&servers_of(servers), false, None);
            assert!(
                status.stage.starts_with(stage) && status.next_step.starts_with(next_step),
                "{servers}: {status:?}"
            );
            assert_eq!(status.is_safe, is_safe, "{servers}");
        }
    }
}
