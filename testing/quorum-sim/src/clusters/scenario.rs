//! Scripted scenarios. A line that starts with `>` is a command. The following lines that start with a
//! vertical bar are its expected effects, each with the milliseconds since the command. Other lines are
//! comments.
//!
//! | command | does |
//! |---|---|
//! | `3 voters` or `2 voters, 1 observer` | starts nodes 1, 2, and so on |
//! | `write 2` or `write 2 at 1` | clients write entries at the leader, or at another node that considers itself the leader |
//! | `3 voters by their files` | the same, with the voters defined by configuration files |
//! | `1 dies`, `1 starts`, `1 stops` | kill -9, a start, a clean stop |
//! | `4 starts with 1, 2, 4` | a start, or the first one of a new node, with a file that lists these voters |
//! | `4 starts by request of 1, 2, 4` | the same, with the voters changed only by requests |
//! | `3 loses its disk` | it comes back empty |
//! | `1 is cut off`, `3 hears nothing of 1`, `all hear each other` | the network |
//! | `1 takes a snapshot` | of everything that it knows to be committed |
//! | `3 voters by request` | starts nodes whose voters are changed only by requests |
//! | `add 4`, `remove 3` | an operator adds or removes a voter |
//! | `name 4` | an operator adds a voter by ID, even before that node has started |
//! | `200 ms pass`, `until 2 leads`, `until all agree` | time |
//! | `logs` | shows the epochs of the entries of every node |
//!
//! Invariant: every message and every fsync takes one millisecond, so a scenario is deterministic.

use quorum::message::{AddVoterRequest, NameVoterRequest, RemoveVoterRequest, Request};
use quorum::{Config, Event, ReplicaId, Voter, VoterSet};

use super::cluster::Cluster;
use super::traffic::FaultRates;
use crate::node::{config, replica};

/// The time limit for a wait in a scenario.
const TIMEOUT_MS: u64 = 60_000;
/// How long an operator gives a new voter to catch up.
const OPERATOR_MS: u64 = 10_000;

/// Runs a scenario, and returns its text with the actual effects after each command.
///
/// # Panics
/// If a command is invalid or an invariant is violated.
pub fn run_scenario(scenario: &str) -> String {
    let mut transcript = String::new();
    let mut cluster = Cluster::new(1);
    cluster.set_fault_rates(FaultRates {
        hop_ms: (1, 1),
        flush_ms: (1, 1),
        split: 0,
        ..FaultRates::default()
    });
    cluster.take_journal();
    for line in scenario.lines().filter(|line| !line.starts_with('|')) {
        transcript += line;
        transcript.push('\n');
        let Some(command) = line.strip_prefix("> ") else { continue };
        let begun = cluster.now();
        let mut shown = Vec::new();
        execute(&mut cluster, command, &mut shown);
        let journal = cluster.take_journal().into_iter();
        let journal = journal.map(|(at, what)| format!("{:>5} {what}", at - begun));
        for line in journal.chain(shown) {
            transcript += &format!("| {line}\n");
        }
    }
    transcript
}

fn number<T: std::str::FromStr>(word: &str) -> T {
    word.parse().unwrap_or_else(|_| panic!("`{word}` is no number"))
}

fn execute(cluster: &mut Cluster, command: &str, shown: &mut Vec<String>) {
    let words: Vec<&str> = command.split([' ', ',']).filter(|word| !word.is_empty()).collect();
    match words[..] {
        [voters, "voter" | "voters"] => begin(cluster, number(voters), 0, |_| {}),
        [voters, "voter" | "voters", "by", "their", "files"] => {
            begin(cluster, number(voters), 0, |config| config.follows_files = true);
        }
        [voters, "voter" | "voters", "by", "request"] => {
            begin(cluster, number(voters), 0, |config| config.by_request = true);
        }
        [voters, "voter" | "voters", observers, "observer" | "observers"] => {
            begin(cluster, number(voters), number(observers), |_| {});
        }
        [node, "starts", "with", ref named @ ..] => {
            let named = named.iter().map(|id| number(id)).collect();
            start_with(cluster, number(node), named, |config| config.follows_files = true);
        }
        [node, "starts", "by", "request", "of", ref named @ ..] => {
            let named = named.iter().map(|id| number(id)).collect();
            start_with(cluster, number(node), named, |config| config.by_request = true);
        }
        [node, "loses", "its", "disk"] => {
            let (id, disk) = (number(node), uuid::Uuid::from_u128(u128::from(cluster.now()) + 1_000));
            cluster.wipe(id, disk);
        }
        ["write", count] => {
            let leader = leader(cluster);
            cluster.write(leader, number(count));
        }
        ["write", count, "at", node] => cluster.write(number(node), number(count)),
        [node, "dies"] => cluster.crash(number(node)),
        [node, "starts"] => cluster.start(number(node)),
        [node, "stops"] => cluster.step(number(node), Event::Shutdown),
        [node, "is", "cut", "off"] => cluster.isolate(number(node)),
        [to, "hears", "nothing", "of", from] => cluster.cut(number(from), number(to)),
        ["all", "hear", "each", "other"] => cluster.join(),
        [node, "takes", "a", "snapshot"] => {
            let committed = cluster.quorum(number(node)).high_watermark();
            cluster.log_mut(number(node)).compact(committed);
        }
        ["add", node] => {
            let voter = replica(number(node));
            let request = AddVoterRequest { voter, endpoints: Vec::new(), timeout_ms: OPERATOR_MS };
            cluster.send_request(leader(cluster), Request::AddVoter(request));
        }
        ["name", node] => {
            let request = NameVoterRequest { id: number(node), endpoints: Vec::new() };
            cluster.send_request(leader(cluster), Request::NameVoter(request));
        }
        ["remove", node] => {
            let request = RemoveVoterRequest { voter: replica(number(node)) };
            cluster.send_request(leader(cluster), Request::RemoveVoter(request));
        }
        [time, "ms", "pass"] => cluster.run_for(number(time)),
        ["until", node, "leads"] => {
            let node = number(node);
            cluster.run_until_holds(TIMEOUT_MS, command, |cluster| cluster.node(node).leads.is_some());
        }
        ["until", "all", "agree"] => _ = cluster.settle(),
        ["logs"] => shown.extend(cluster.ids().into_iter().map(|id| log(cluster, id))),
        _ => panic!("`{command}` is no command of a story"),
    }
}

fn leader(cluster: &Cluster) -> i32 {
    cluster.leader().expect("there is a leader")
}

fn begin(cluster: &mut Cluster, voters: i32, observers: i32, decides: impl Fn(&mut Config)) {
    for id in 1..=voters + observers {
        let mut config = Config { jitter: 1, ..config(id, voters) };
        decides(&mut config);
        cluster.add(config);
    }
}

fn start_with(cluster: &mut Cluster, id: i32, named: Vec<i32>, decides: impl Fn(&mut Config)) {
    let voters = VoterSet::new(
        named
            .into_iter()
            .map(|id| Voter { replica: ReplicaId::of_unknown_directory(id), endpoints: Vec::new() }),
    );
    if !cluster.ids().contains(&id) {
        let mut config = Config { jitter: 1, ..Config::new(replica(id), voters) };
        decides(&mut config);
        return cluster.add(config);
    }
    cluster.config_mut(id).voters = voters;
    cluster.start(id);
}

/// The epochs of a node's entries, with a bar after those that it knows to be committed.
fn log(cluster: &Cluster, id: i32) -> String {
    let log = cluster.log(id);
    let committed = cluster.running(id).map_or(0, quorum::Quorum::high_watermark);
    let mut line = format!("{id}:");
    for (at, entry) in (1..).zip(&log.entries) {
        let (hidden, bar) = (at <= log.start, at == committed);
        line += &if hidden { " .".to_owned() } else { format!(" {}", entry.epoch) };
        line += if bar { " |" } else { "" };
    }
    line
}
