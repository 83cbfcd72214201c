//! `zoolog recover`: describes a stopped node's data, prompts for confirmation, and forces a new quorum from it.
//!
//! Invariants: nothing is changed before the user confirms. Without a terminal, only `--yes` confirms.
use crate::cli::Recover;
use crate::{configured, fail};
use base::World;
use config::wiring;
use node::{DataSummary, Recovery, StartError, Timeline, TimelineCause};
use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write as _};
use std::process::ExitCode;
use std::time::Duration;

/// A timeline's epoch advances by one per second, and a start uses several epochs at once. Waiting reserves them, so that an
/// immediate second restore of the same copy gets higher ones.
const FIRST_EPOCHS: Duration = Duration::from_secs(3);

/// What else may be lost, and what the operator must prevent meanwhile.
const CONSEQUENCES: &str = "\
Writes acknowledged without this node will be lost: znode changes after this offset, and records stored \
only on other nodes.
Keep the other nodes stopped until this node is ready. When they rejoin, they set their later znode \
changes aside. If you recover several nodes, only one of their timelines remains.";

/// Runs the command.
pub(crate) fn run(recover: &Recover) -> ExitCode {
    let world = World::system();
    let config = match configured(&world, &recover.files, &recover.overrides, &[]) {
        Ok(config) => config,
        Err(code) => return code,
    };
    let node_id = config.node_id;
    match force_quorum(world, node_id, &wiring::settings(config), recover) {
        Ok(Outcome::Done(Timeline { zxid, epoch, .. })) => {
            std::thread::sleep(FIRST_EPOCHS);
            println!("a new timeline begins at offset {zxid} of epoch {epoch}");
            println!("node {node_id} is the only voter now; start it, and then the others");
            ExitCode::SUCCESS
        }
        Ok(Outcome::NotNeeded) => {
            println!("node {node_id} is the only voter already; start it");
            ExitCode::SUCCESS
        }
        Ok(Outcome::Refused) => fail("nothing was changed"),
        Ok(Outcome::NotConfirmed) => fail(
            "nothing was changed: confirmation is required, so run the command in a terminal or add --yes",
        ),
        Err(error) => fail(&error.to_string()),
    }
}

/// The outcome of the command.
enum Outcome {
    Done(Timeline),
    /// The node is already the only voter.
    NotNeeded,
    Refused,
    /// There is no terminal to prompt on.
    NotConfirmed,
}

fn force_quorum(
    world: World,
    node_id: i32,
    settings: &node::Settings,
    recover: &Recover,
) -> Result<Outcome, StartError> {
    let recovery = Recovery::open(world, settings)?;
    let remains = recovery.remains()?;
    let data: Vec<String> = recovery.data().iter().map(|dir| dir.display().to_string()).collect();
    print!("{}", report(node_id, &data.join(", "), recovery.cluster_id(), &remains));
    if remains.is_only_voter && !recover.restored && recover.zxid_lead_minutes.is_none() {
        return Ok(Outcome::NotNeeded);
    }
    println!("{CONSEQUENCES}");
    if recover.zxid_lead_minutes.is_none() {
        println!("{}", zxid_advice());
    }
    if !recover.yes {
        if !io::stdin().is_terminal() {
            return Ok(Outcome::NotConfirmed);
        }
        if !confirms(node_id)? {
            return Ok(Outcome::Refused);
        }
    }
    let cause = if recover.restored { TimelineCause::RestoredDirectories } else { TimelineCause::Recover };
    Ok(Outcome::Done(recovery.force_quorum(cause, recover.zxid_lead_minutes.unwrap_or(0))?))
}

/// The data cannot show whether later zxids were ahead of the clock, so only the operator can prevent lower ones.
fn zxid_advice() -> String {
    format!(
        "If this data predates a failover, a promotion or a recovery of the last two hours, clients may have seen \
         higher zxids than the new ones. In that case, add --zxid-lead-minutes {}, or a multiple of that value \
         after several failovers.",
        Timeline::LEAD_MINUTES_PER_FAILOVER
    )
}

/// Describes this node's data.
fn report(node_id: i32, data: &str, cluster: Option<&str>, remains: &DataSummary) -> String {
    let mut text = format!("data of node {node_id} in {data}\n");
    let mut line = |name: &str, value: &str| {
        // Writing into a string can't fail.
        let _ = writeln!(text, "{name:<10}{value}");
    };
    line("cluster", cluster.unwrap_or("without an id"));
    let voters = remains.voters.iter().map(|(id, address)| match address {
        _ if *id == node_id => format!("{id} (this node)"),
        Some(address) => format!("{id} at {address}"),
        None => id.to_string(),
    });
    let voters: Vec<String> = voters.collect();
    line("voters", &voters.join(", "));
    let written = remains.written_ms.map(|ms| format!(", last written on {}", zookeeper::java_date(ms)));
    let DataSummary { end, epoch, .. } = remains;
    line("znodes", &format!("up to offset {end} of epoch {epoch}{}", written.unwrap_or_default()));
    text
}

/// Prompts on the terminal.
fn confirms(node_id: i32) -> io::Result<bool> {
    print!("Make node {node_id} the only voter? [y/N] ");
    io::stdout().flush()?;
    let mut input = String::new();
    io::stdin().read_line(&mut input)?;
    Ok(matches!(input.trim().to_lowercase().as_str(), "y" | "yes"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use net::Address;

    #[test]
    fn the_report_shows_the_owner_and_the_extent_of_the_data() {
        let at = |host: &str| Some(Address { host: host.to_owned(), port: 2888 });
        let remains = DataSummary {
            voters: vec![(1, at("a")), (2, at("b")), (3, None)],
            end: 512,
            epoch: 7,
            written_ms: Some(0),
            is_only_voter: false,
        };
        let text = report(1, "/data", Some("id"), &remains);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "data of node 1 in /data",
                "cluster   id",
                "voters    1 (this node), 2 at b:2888, 3",
                "znodes    up to offset 512 of epoch 7, last written on Thu Jan 01 00:00:00 UTC 1970",
            ]
        );
    }
}
