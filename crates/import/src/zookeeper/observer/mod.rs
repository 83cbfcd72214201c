//! A running ensemble of Apache ZooKeeper, followed as one of its observers: its leader sends the tree, and then each transaction.
//!
//! `learner` is the connection to the leader, `admission` decides when to open it, and `followed` holds what it has sent. The result is an
//! ordinary `version-2`, which a node then migrates.
//!
//! Invariants: the result is written only at the end, and until then a file marks the import as unfinished. The operator is told to stop
//! the source only after the copy has passed the checks of the end.
//! Tested in `compat/moving/test_import.py`.
mod admission;
pub(crate) mod connection;
mod followed;
pub(crate) mod follower;
mod learner;

use admission::Admission;
use base::{Disk, World};
use followed::Followed;
use learner::{Learner, Sent};
use net::Address;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use takeover::zookeeper::{CURRENT_EPOCH, DIR, Parsed, check_convertible, copy_ownership, damaged};
use takeover::{Directories, Report, Result, absolute, counted, failed, files, refused, write_snapshot};

/// The file in `dataDir` from which the next run resumes.
const SAVED: &str = ".zoolog_import_tree";
/// Observers need no server entry in the ensemble's configuration. IDs from here on do not collide with any server's.
const FIRST_ID: i64 = 1 << 40;
const PAUSE: Duration = Duration::from_millis(300);
/// The intervals at which progress is reported and the tree is saved.
const PROGRESS_INTERVAL_MS: u64 = 2_000;
const SAVE_MS: u64 = 60_000;
/// After how many znodes of a tree the clock is looked at.
const ZNODES_PER_CHECK: usize = 1_024;

/// Rejects the directories of an import that has not written its result. A node would bootstrap an empty tree in them.
pub fn require_finished_import(disk: &dyn Disk, dirs: &Directories) -> Result<()> {
    let saved = saved_file(dirs);
    if !disk.exists(&saved) || dirs.require_new(disk, "").is_err() {
        return Ok(());
    }
    let advice =
        "Run that command until it reports the imported tree. To start without the tree, delete this file.";
    Err(refused(&saved, "`zoolog import --from-zookeeper` has not finished", advice))
}

fn saved_file(dirs: &Directories) -> PathBuf {
    dirs.data_dir.as_ref().unwrap_or(&dirs.znodes).join(SAVED)
}

/// An import under way.
pub struct Observer<'a> {
    /// Clock and files.
    pub world: &'a World,
    /// The quorum addresses (first ports) of the ensemble's `server.N` entries.
    pub servers: &'a [Address],
    /// Their client port, if known. It provides their release and state, and the size of the tree.
    pub client_port: Option<u16>,
    /// Set to finish the import.
    pub is_ending: &'a AtomicBool,
    /// Gets lines about the progress.
    pub report: &'a dyn Fn(&str),
}

impl Observer<'_> {
    /// Follows the ensemble until `is_ending` is set, then writes the final tree into a new node's `dataDir`.
    pub fn run(&self, dirs: &Directories) -> Result<Report> {
        let (disk, dir) = (&*self.world.disk, dirs.data_dir.as_ref().unwrap_or(&dirs.znodes));
        dirs.require_new(disk, "An import requires the empty directories of a node that has never run.")?;
        disk.create_dir_all(dir).map_err(failed("creating", dir))?;
        let (saved, id) = (saved_file(dirs), FIRST_ID + (self.world.random.u64() >> 32) as i64);
        let is_first_run = !disk.exists(&saved);
        if is_first_run {
            disk.write_file_atomic(&saved, b"").map_err(failed("writing", &saved))?;
        }
        let mut followed = Followed::load(disk, &saved);
        let client_ports = self.servers.iter().filter_map(|server| self.client_address(server));
        let mut admission = Admission::new(client_ports.collect());
        let (mut has_joined, mut is_following) = (false, false);
        while !self.is_ending.load(Ordering::Relaxed) {
            match admission.check().and_then(|()| self.join(id, &mut followed)) {
                Ok(learner) => {
                    (has_joined, is_following) = (true, self.follow(learner, &mut followed, &saved)?)
                }
                Err(_) if has_joined => std::thread::sleep(PAUSE),
                Err(reasons) => {
                    if is_first_run {
                        disk.remove_file(&saved).map_err(failed("removing", &saved))?;
                    }
                    let advice = "Specify the quorum port (the first port) of each server.N entry. Standalone servers, sslQuorum and quorum SASL are not supported.";
                    return Err(refused(
                        dir,
                        format!("no leader accepted an observer connection ({reasons})"),
                        advice,
                    ));
                }
            }
        }
        if followed.epoch == 0 {
            return Err(refused(dir, "no tree was copied", "Run this again."));
        }
        self.verify(&followed, &saved)?;
        let taken = self.write(&followed, &dir.join(DIR))?;
        disk.remove_file(&saved).map_err(failed("removing", &saved))?;
        copy_ownership(&dir.join(DIR), dir)?;
        let left = match is_following || admission.finds_serving_server() {
            true => "future writes: the source servers are still running".to_owned(),
            false => format!(
                "any write after zxid {}: if `zoolog import --check` prints a higher zxid on the old leader, copy its directories instead",
                followed.last
            ),
        };
        Ok(Report { taken, left: vec![left] })
    }

    fn client_address(&self, server: &Address) -> Option<Address> {
        Some(Address { host: server.host.clone(), port: self.client_port? })
    }

    /// Checks that the copy matches the leader's tree and can be converted. If not, the next run copies the whole tree.
    fn verify(&self, followed: &Followed, saved: &Path) -> Result<()> {
        let what = match check_convertible(followed.znodes(), followed.last) {
            Err(reason) => reason,
            Ok(_) if followed.matches_leader() => return Ok(()),
            Ok(_) => format!("the copy at {} does not match the leader's tree", followed.last),
        };
        self.world.disk.write_file_atomic(saved, b"").map_err(failed("writing", saved))?;
        Err(refused(
            saved,
            what,
            "Run this again while the source servers run, or copy a stopped server's data directories.",
        ))
    }

    /// Catches up with the leader. The error lists each server's response.
    fn join(&self, id: i64, followed: &mut Followed) -> std::result::Result<Learner, String> {
        let mut reasons = Vec::new();
        for server in self.servers {
            let had = followed.last;
            let mut joined = self.join_at(server, id, followed);
            if joined.is_err() && followed.last < had {
                joined = self.join_at(server, id, followed);
            }
            match joined {
                Ok(learner) => return Ok(learner),
                Err(error) => reasons.push(format!("{server}: {error}")),
            }
        }
        Err(reasons.join("; "))
    }

    fn join_at(&self, server: &Address, id: i64, followed: &mut Followed) -> Parsed<Learner> {
        let clock = &self.world.clock;
        let (begun_ms, mut total) = (clock.monotonic_ms(), None);
        let (mut reported_ms, is_from_file) = (begun_ms, followed.epoch == 0);
        let (learner, sent) = Learner::join(
            connection::Connection::Plaintext(learner::connect_to_leader(server, learner::CONNECT_TIMEOUT)?),
            id,
            followed,
            &mut |count| {
                if count.is_multiple_of(ZNODES_PER_CHECK)
                    && clock.monotonic_ms() - reported_ms >= PROGRESS_INTERVAL_MS
                {
                    let request = || learner::node_count(&self.client_address(server)?);
                    let total = *total.get_or_insert_with(request);
                    reported_ms = clock.monotonic_ms();
                    (self.report)(&progress(count, total, reported_ms - begun_ms));
                }
            },
        )?;
        match sent {
            Sent::Transactions(from) if from.0 > 0 => {
                // A leader compares only zxids, which another or a restored ensemble can have too.
                if (is_from_file && followed.digest.is_none()) || !followed.matches_leader() {
                    *followed = Followed::empty();
                    return Err(damaged("no digest proves that the earlier copy belongs to this ensemble"));
                }
                (self.report)(&format!("resumed from zxid {from}"))
            }
            _ => (self.report)(&progress(
                followed.znodes().node_count(),
                None,
                clock.monotonic_ms() - begun_ms,
            )),
        }
        Ok(learner)
    }

    /// Applies transactions until the leader disconnects or `is_ending` is set. Returns whether the leader is still connected.
    fn follow(&self, mut learner: Learner, followed: &mut Followed, file: &Path) -> Result<bool> {
        let (disk, clock) = (&*self.world.disk, &self.world.clock);
        self.verify(followed, file)?;
        followed.save(disk, file)?;
        (self.report)(&format!(
            "caught up at zxid {}; stop the source servers, then press Ctrl-C",
            followed.last
        ));
        let mut reported = (clock.monotonic_ms(), followed.last);
        let mut saved = reported;
        loop {
            if let Err(error) = learner.until_ping(followed) {
                let last = followed.last;
                (self.report)(&format!(
                    "the leader disconnected at zxid {last} ({error}); if the source servers are stopped, press Ctrl-C"
                ));
                return Ok(false);
            }
            if self.is_ending.load(Ordering::Relaxed) {
                return Ok(true);
            }
            let now = (clock.monotonic_ms(), followed.last);
            let is_due = |(then_ms, zxid), every_ms| now.0 - then_ms >= every_ms && zxid != now.1;
            if is_due(reported, PROGRESS_INTERVAL_MS) {
                (self.report)(&format!("caught up at zxid {}", now.1));
                reported = now;
            }
            if is_due(saved, SAVE_MS) {
                followed.save(disk, file)?;
                saved = now;
            }
        }
    }

    /// Makes a `version-2` of the tree.
    fn write(&self, followed: &Followed, target: &Path) -> Result<Vec<String>> {
        let (disk, znodes, &Followed { epoch, last, digest, .. }) =
            (&*self.world.disk, followed.znodes(), followed);
        files::create_directory(disk, target, |dir| {
            files::write(disk, &dir.join(CURRENT_EPOCH), |out| write!(out, "{epoch}"))?;
            files::write(disk, &dir.join(format!("snapshot.{:x}", last.0)), |out| {
                write_snapshot(out, znodes, last)
            })
        })?;
        let (nodes, sessions) =
            (counted(znodes.node_count(), "znode"), counted(znodes.sessions.len(), "session"));
        let proof = match digest {
            Some(_) => "the tree's digest equals the leader's",
            None => "no transaction came with a digest to compare",
        };
        Ok(vec![
            format!("{nodes} and {sessions} in {}, up to zxid {last}", absolute(target).display()),
            proof.to_owned(),
        ])
    }
}

/// Formats the progress of a tree transfer.
fn progress(count: usize, total: Option<usize>, span_ms: u64) -> String {
    let rate = count as f64 * 1_000.0 / span_ms.max(1) as f64;
    match total.filter(|total| *total > count) {
        Some(total) => format!(
            "{count} of {total} znodes copied, {rate:.0} per second; about {:.0} s left",
            ((total - count) as f64 / rate).ceil()
        ),
        None => format!("{} copied, {rate:.0} per second", counted(count, "znode")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_line_shows_the_rate_and_the_time_left() {
        assert_eq!(
            progress(4_000, Some(9_000), 2_000),
            "4000 of 9000 znodes copied, 2000 per second; about 3 s left"
        );
        assert!(progress(4_000, None, 2_000).ends_with("znodes copied, 2000 per second"));
    }
}
