//! Measures, in virtual time and over many seeds, how long a cluster is without a leader: from the loss of one to the first
//! commit of the next.

use quorum::{Config, Event};

use super::cluster::Cluster;
use super::random::Random;
use crate::node::config;

/// The time limit for a failover.
const TIMEOUT_MS: u64 = 20_000;
/// How long clients write before the leader is lost.
const WRITES_MS: u64 = 1_000;
/// The longest pause between two writes.
const PAUSE_MS: u64 = 10;

/// How a leader is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// There is none yet: the voters start together.
    NeverBegan,
    /// Its process dies after an idle period, and its host refuses connections.
    Dies,
    /// The same, while a follower is already dead.
    DiesAfterAnother,
    /// It becomes unresponsive without refusing connections, during or after writes.
    BecomesUnresponsive,
    /// It is stopped cleanly in the middle of writes.
    Stops,
}

impl End {
    /// All cases.
    pub const ALL: [End; 5] =
        [End::NeverBegan, End::Dies, End::DiesAfterAnother, End::BecomesUnresponsive, End::Stops];

    /// A description of the case.
    pub fn name(self) -> &'static str {
        match self {
            End::NeverBegan => "voters start together",
            End::Dies => "the leader dies",
            End::DiesAfterAnother => "the leader dies, another one is dead",
            End::BecomesUnresponsive => "the leader falls silent",
            End::Stops => "the leader stops while clients write",
        }
    }
}

/// Sorted durations without a leader.
#[derive(Clone, Debug)]
pub struct Outages(Vec<u64>);

impl Outages {
    /// Measures a failover among this many voters for each of `rounds` seeds, starting at 0.
    pub fn measure(voters: i32, rounds: u64, end: End) -> Self {
        let mut outages: Vec<u64> = (0..rounds).map(|seed| outage(voters, seed, end)).collect();
        outages.sort_unstable();
        Self(outages)
    }

    /// A percentile of the durations, in milliseconds.
    pub fn within(&self, per_cent: usize) -> u64 {
        let place = (self.0.len() * per_cent).div_ceil(100).saturating_sub(1);
        self.0.get(place).copied().unwrap_or(0)
    }
}

impl std::fmt::Display for Outages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [half, most, nearly, all] = [50, 90, 95, 100].map(|share| self.within(share));
        write!(f, "50 % within {half} ms, 90 % within {most}, 95 % within {nearly}, all within {all}")
    }
}

fn outage(voters: i32, seed: u64, end: End) -> u64 {
    let (mut cluster, mut random) = (Cluster::new(seed), Random(seed));
    for id in 1..=voters {
        cluster.add(Config { jitter: seed, ..config(id, voters) });
    }
    if end != End::NeverBegan {
        let leader = cluster.settle();
        finish(&mut cluster, leader, end, &mut random);
    }
    let (begun, committed) = (cluster.now(), cluster.committed().len());
    cluster.run_until_holds(TIMEOUT_MS, "another leader commits", |cluster| {
        cluster.committed().len() > committed
    });
    cluster.now() - begun
}

fn finish(cluster: &mut Cluster, leader: i32, end: End, random: &mut Random) {
    match end {
        End::NeverBegan => {}
        End::Dies | End::DiesAfterAnother => {
            let followers: Vec<i32> = cluster.ids().into_iter().filter(|id| *id != leader).collect();
            if end == End::DiesAfterAnother {
                cluster.crash(followers[random.below(followers.len() as u64) as usize]);
            }
            cluster.run_for(WRITES_MS + random.below(WRITES_MS));
            cluster.crash(leader);
        }
        End::BecomesUnresponsive => {
            write(cluster, leader, random);
            if random.one_in(2) {
                cluster.run_for(random.below(2 * WRITES_MS));
            }
            cluster.isolate(leader);
        }
        End::Stops => {
            write(cluster, leader, random);
            cluster.step(leader, Event::Shutdown);
        }
    }
}

fn write(cluster: &mut Cluster, leader: i32, random: &mut Random) {
    let end = cluster.now() + WRITES_MS;
    while cluster.now() < end {
        cluster.write(leader, 1);
        cluster.run_for(1 + random.below(PAUSE_MS));
    }
    cluster.write(leader, 1);
}
