//! A running ensemble of Apache ZooKeeper, followed as one of its observers: its leader sends the tree, and then each transaction.
//!
//! The result is a `version-2` like any other, which a node takes over. Invariants: this never votes and never raises an epoch. Nothing is written
//! before the end, so that an old tree can't be taken for the last one.
use super::digest;
use super::folder::{CURRENT_EPOCH, FOLDER};
use super::input::{Input, Parsed, damaged};
use super::replay::Replay;
use super::snapshot::{read_znodes, write_snapshot};
use super::txn::Txn;
use crate::error::{Result, absolute, refused};
use crate::files;
use crate::report::{Report, counted};
use crate::source::Folders;
use crate::znodes::Znodes;
use base::World;
use net::Address;
use std::collections::VecDeque;
use std::io::{self, BufReader, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tree::Zxid;

/// The types of packets (`Leader`).
const PROPOSAL: i32 = 2;
const ACK: i32 = 3;
const COMMIT: i32 = 4;
const PING: i32 = 5;
const INFORM: i32 = 8;
const COMMIT_AND_ACTIVATE: i32 = 9;
const NEW_LEADER: i32 = 10;
const UP_TO_DATE: i32 = 12;
const DIFF: i32 = 13;
const SNAP: i32 = 15;
const OBSERVER_INFO: i32 = 16;
const LEADER_INFO: i32 = 17;
const ACK_EPOCH: i32 = 18;
const INFORM_AND_ACTIVATE: i32 = 19;
const PROTOCOL_VERSION: i32 = 0x10000;
/// Observers need no line in the servers' files. From here on no server has its number.
const FIRST_ID: i64 = 1 << 40;
/// How many proposals may wait for their commits; an observer gets those only while it catches up.
const PROPOSALS_MAX: usize = 100_000;
const CONNECT_PATIENCE: Duration = Duration::from_secs(5);
/// A leader speaks twice in each tick.
const SILENCE_MAX: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(300);
/// How often the progress is told.
const TELL_MS: u64 = 5_000;

/// A leader's tree.
struct Followed {
    replay: Replay,
    epoch: i64,
    last: Zxid,
    digest: Option<u64>,
}

/// A connection to a leader.
struct Link(Input<BufReader<TcpStream>>);

/// Follows the ensemble whose servers have their first ports of `server.N` at these addresses, until `is_ending`; then writes the last tree into
/// a new node's `dataDir`. `tell` gets lines about the progress.
///
/// # Errors
/// Folders that hold data, no leader at first, a tree that isn't the leader's, or a disk that fails.
pub fn observe(
    world: &World,
    servers: &[Address],
    folders: &Folders,
    is_ending: &AtomicBool,
    tell: &dyn Fn(&str),
) -> Result<Report> {
    let (disk, target) = (&*world.disk, folders.data_dir.as_ref().unwrap_or(&folders.znodes).join(FOLDER));
    folders.require_new(disk, "An import needs the new folders of a node that has never run.")?;
    let id = FIRST_ID + (world.random.u64() >> 32) as i64;
    let (mut newest, mut is_following) = (None, false);
    while !is_ending.load(Ordering::Relaxed) {
        let mut reasons = Vec::new();
        let joined = servers.iter().find_map(|server| {
            join(server, id)
                .map_err(|error| reasons.push(format!("{server}: {error}")))
                .ok()
                .map(|joined| (server, joined))
        });
        let Some((server, (link, followed))) = joined else {
            if newest.is_none() {
                let advice = "Name the first port of each line server.N. A server that is alone has none, and sslQuorum and SASL between servers are not spoken.";
                return Err(refused(
                    &target,
                    format!("no leader lets an observer in ({})", reasons.join("; ")),
                    advice,
                ));
            }
            std::thread::sleep(PAUSE);
            continue;
        };
        let followed = newest.insert(followed);
        tell(&format!(
            "both ends are equal at zxid {}, following {server}; stop the old servers, then press Ctrl-C",
            followed.last
        ));
        let ended = follow(world, link, followed, is_ending, tell);
        is_following = ended.is_ok();
        if let Err(error) = ended {
            tell(&format!(
                "the leader is gone at zxid {} ({error}); if the old servers are stopped, press Ctrl-C",
                followed.last
            ));
        }
    }
    let Followed { replay, epoch, last, digest } =
        newest.ok_or_else(|| refused(&target, "no tree was copied", "Run this again."))?;
    let znodes = replay.finish();
    if znodes.highest_zxid() > last || digest.is_some_and(|digest| !digest::matches(&znodes, digest)) {
        return Err(refused(
            &target,
            format!("the copy at {last} is not the leader's tree"),
            "Run this again, or copy a stopped server's folders.",
        ));
    }
    files::make_folder(disk, &target, |folder| {
        files::write(disk, &folder.join(CURRENT_EPOCH), |out| write!(out, "{epoch}"))?;
        files::write(disk, &folder.join(format!("snapshot.{:x}", last.0)), |out| {
            write_snapshot(out, &znodes, last)
        })
    })?;
    let (nodes, sessions) =
        (counted(znodes.node_count(), "znode"), counted(znodes.sessions.len(), "session"));
    let proof = if digest.is_some() {
        "the tree's digest equals the leader's"
    } else {
        "no transaction came with a digest to compare"
    };
    let taken = vec![
        format!("{nodes} and {sessions} in {}, up to zxid {last}", absolute(&target).display()),
        proof.to_owned(),
    ];
    let left = is_following.then(|| "what is written from now on: the old servers still run".to_owned());
    Ok(Report { taken, left: left.into_iter().collect() })
}

/// Joins as an observer that has nothing, and reads until the leader says that it has all.
fn join(server: &Address, id: i64) -> Parsed<(Link, Followed)> {
    let mut link = Link::open(server)?;
    link.send(
        OBSERVER_INFO,
        0,
        Some(&[&id.to_be_bytes()[..], &PROTOCOL_VERSION.to_be_bytes(), &[0; 8]].concat()),
    )?;
    let epoch = match link.receive()? {
        (LEADER_INFO, zxid, _) => zxid.0 >> 32,
        (kind, ..) => return Err(unexpected(kind)),
    };
    link.send(ACK_EPOCH, 0, Some(&[0; 4]))?;
    let (znodes, last) = match link.receive()? {
        (SNAP, zxid, _) => {
            (read_znodes(&mut link.0).and_then(|znodes| link.0.text().map(|_signature| znodes))?, zxid)
        }
        // Everything since the very beginning follows.
        (DIFF, ..) => (Znodes::new_tree(), Zxid(0)),
        (kind, ..) => return Err(unexpected(kind)),
    };
    let mut followed = Followed { replay: Replay::new(znodes), epoch, last, digest: None };
    let mut proposed = VecDeque::new();
    while link.step(&mut followed, &mut proposed)? != UP_TO_DATE {}
    match proposed.is_empty() {
        true => Ok((link, followed)),
        false => Err(damaged("it sends proposals, as to a voter")),
    }
}

/// Applies transactions until the end is asked for, or the leader has gone.
fn follow(
    world: &World,
    mut link: Link,
    followed: &mut Followed,
    is_ending: &AtomicBool,
    tell: &dyn Fn(&str),
) -> Parsed<()> {
    let (mut told, mut proposed) = ((world.clock.monotonic_ms(), followed.last), VecDeque::new());
    loop {
        // Only behind a ping: what was sent before the end was asked for is read first.
        if link.step(followed, &mut proposed)? == PING && is_ending.load(Ordering::Relaxed) {
            return Ok(());
        }
        let now_ms = world.clock.monotonic_ms();
        if now_ms - told.0 >= TELL_MS && followed.last != told.1 {
            tell(&format!("both ends are equal at zxid {}", followed.last));
            told = (now_ms, followed.last);
        }
    }
}

impl Link {
    fn open(server: &Address) -> io::Result<Link> {
        let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
        for address in (&*server.host, server.port).to_socket_addrs()? {
            match TcpStream::connect_timeout(&address, CONNECT_PATIENCE) {
                Ok(stream) => {
                    stream
                        .set_read_timeout(Some(SILENCE_MAX))
                        .and_then(|()| stream.set_write_timeout(Some(SILENCE_MAX)))?;
                    return Ok(Link(Input(BufReader::new(stream))));
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// A packet is a type, a zxid, data, and a list of identities.
    fn send(&mut self, kind: i32, zxid: i64, data: Option<&[u8]>) -> io::Result<()> {
        let length = data.map_or(-1, |data| data.len() as i32);
        let packet = [
            &kind.to_be_bytes()[..],
            &zxid.to_be_bytes(),
            &length.to_be_bytes(),
            data.unwrap_or_default(),
            &[0xff; 4],
        ];
        self.0.0.get_mut().write_all(&packet.concat())
    }

    fn receive(&mut self) -> Parsed<(i32, Zxid, Box<[u8]>)> {
        let packet = (self.0.int()?, Zxid(self.0.long()?), self.0.buffer()?.unwrap_or_default());
        for _ in 0..2 * self.0.count()? {
            self.0.buffer()?;
        }
        Ok(packet)
    }

    /// Reads a packet, does what it asks for, and returns its type.
    fn step(&mut self, followed: &mut Followed, proposed: &mut VecDeque<Txn>) -> Parsed<i32> {
        let (kind, zxid, data) = self.receive()?;
        match kind {
            PROPOSAL if proposed.len() < PROPOSALS_MAX => proposed.push_back(Txn::decode(&data)?),
            COMMIT | COMMIT_AND_ACTIVATE => {
                followed.apply(
                    proposed.pop_front().filter(|txn| txn.zxid == zxid).ok_or_else(|| unexpected(kind))?,
                )?;
            }
            INFORM => followed.apply(Txn::decode(&data)?)?,
            // The number of the next leader comes first.
            INFORM_AND_ACTIVATE => followed.apply(Txn::decode(data.get(8..).unwrap_or_default())?)?,
            NEW_LEADER => self.send(ACK, zxid.0, None)?,
            UP_TO_DATE => self.send(ACK, followed.epoch << 32, None)?,
            // If the leader has gone, what it sent before is still to be read.
            PING => drop(self.send(PING, zxid.0, Some(&[]))),
            _ => return Err(unexpected(kind)),
        }
        Ok(kind)
    }
}

impl Followed {
    fn apply(&mut self, txn: Txn) -> Parsed<()> {
        if txn.zxid <= self.last {
            return Ok(());
        }
        if !txn.follows(self.last) {
            return Err(damaged(format!(
                "the transactions between {} and {} are missing",
                self.last, txn.zxid
            )));
        }
        self.digest = txn.digest.or(self.digest.filter(|_| txn.changes.is_empty()));
        self.last = txn.zxid;
        self.replay.apply(txn);
        Ok(())
    }
}

fn unexpected(kind: i32) -> super::FormatError {
    damaged(format!("it sends a packet of type {kind} out of turn"))
}
