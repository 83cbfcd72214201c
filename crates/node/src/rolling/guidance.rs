//! Derives the stage of a rolling migration and the operator's next step from what runs on each server.
//!
//! Invariant: it is safe to continue only if every server runs, and every node that could serve clients does.
use super::survey::{Server, State};
use ensemble::MigrationStatus;

const WAY_BACK: &str = "open: stop one node at a time, run `zoolog revert` and start Apache ZooKeeper. Until you finalize, \
                        session passwords are guessable as in Apache ZooKeeper, and reconfig is rejected";

/// The guidance for an ensemble, including this node.
pub(super) fn status(servers: &[Server]) -> MigrationStatus {
    let ids = |selects: fn(&Server) -> bool| -> Vec<i32> {
        servers.iter().filter(|server| selects(server)).map(|server| server.id).collect()
    };
    let voters = ids(|it| it.is_voter).len();
    let converted = ids(|it| it.is_voter && matches!(it.state, State::Zoolog { .. })).len();
    let (apache, apache_voters) =
        (ids(|it| it.state == State::Apache), ids(|it| it.is_voter && it.state == State::Apache));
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
    MigrationStatus { stage, is_safe, next_step, way_back: WAY_BACK.to_owned() }
}

/// `server 1`, `servers 1, 2`.
fn named(ids: &[i32]) -> String {
    let list: Vec<String> = ids.iter().map(i32::to_string).collect();
    format!("server{} {}", if ids.len() == 1 { "" } else { "s" }, list.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One letter per server: Apache, down, or a node that serves, waits or is unenrolled. Observers are in lower case.
    fn status_of(letters: &str) -> MigrationStatus {
        let server = |(id, letter): (i32, char)| {
            let state = match letter.to_ascii_uppercase() {
                'A' => State::Apache,
                'D' => State::Down,
                other => State::Zoolog { is_serving: other == 'S', is_migrating: other != 'U' },
            };
            Server { id, is_voter: letter.is_uppercase(), state }
        };
        status(&(1..).zip(letters.chars()).map(server).collect::<Vec<_>>())
    }

    #[test]
    fn every_stage_has_a_next_step() {
        for (servers, stage, is_safe, next_step) in [
            ("WAA", "waiting", true, "replace one more voter, the leader last: servers 2, 3"),
            ("WAAAA", "waiting", true, "replace one more voter, the leader last"),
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
            let status = status_of(servers);
            assert!(
                status.stage.starts_with(stage) && status.next_step.starts_with(next_step),
                "{servers}: {status:?}"
            );
            assert_eq!(status.is_safe, is_safe, "{servers}");
        }
    }
}
