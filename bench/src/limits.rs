//! The limits of this host, as a reference for the servers' results: fsyncs, scheduling pauses, writing and sending files.
//!
//! Invariant: no server code runs here. Each measurement is a minimal loop of one operation.
use crate::kafka::meter::histogram;
use crate::ratios::Spread;
use anyhow::{Context as _, Result};
use base::SystemClock;
use rustix::time::{ClockId, clock_gettime};
use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

const ROUNDS: usize = 3;
/// The number of rounds in a quick run.
const ROUNDS_QUICK: usize = 1;
/// How long a round of fsyncs takes.
const ROUND_US: u64 = 1_000_000;
/// The size of a small group of transactions.
const FLUSHED_BYTES: usize = 4 << 10;
const PIECE_BYTES: usize = 64 << 10;
const FILE_BYTES: u64 = 256 << 20;
/// Shorter gaps between two clock readings occur constantly, and are not counted as pauses.
const PAUSE_US_MIN: u64 = 20;
const MIB: f64 = (1 << 20) as f64;

/// Measures every limit on the disk that `directory` is on, in about fifteen seconds, or five if it is to be `quick`.
pub(crate) fn measure(directory: &Path, clock: &SystemClock, quick: bool) -> Result<Vec<(String, Spread)>> {
    let count = if quick { ROUNDS_QUICK } else { ROUNDS };
    let rounds = (0..count).map(|_| round(directory, clock)).collect::<Result<Vec<_>>>()?;
    let limits = rounds[0].iter().enumerate().filter_map(|(index, (what, _))| {
        Some(((*what).to_owned(), Spread::of(rounds.iter().map(|round| round[index].1).collect())?))
    });
    Ok(limits.collect())
}

fn round(directory: &Path, clock: &SystemClock) -> Result<Vec<(&'static str, f64)>> {
    let file = tempfile::tempfile_in(directory).context("a file to measure the disk with")?;
    let written = written_per_cpu_second(&file)?;
    file.sync_all()?;
    let alone = flush(&file, clock)?;
    let stop = AtomicBool::new(false);
    let (beside, pauses) = thread::scope(|scope| {
        let busy = scope.spawn(|| measure_pauses(clock, &stop));
        let beside = flush(&file, clock);
        stop.store(true, Ordering::Relaxed);
        (beside, busy.join())
    });
    let (beside, pauses) = (beside?, pauses.ok().context("the thread that watches the clock")?);
    Ok(vec![
        ("fsync of 4 KiB, p50 us", alone.0),
        ("fsync of 4 KiB, p99 us", alone.1),
        ("fsync of 4 KiB with one busy CPU, p99 us", beside.1),
        ("pauses of that CPU, % of the time", pauses.share * 100.0),
        ("longest of these pauses, ms", pauses.longest_us as f64 / 1e3),
        ("written to the page cache, MiB per CPU-second", written),
        (
            "sendfile over loopback, MiB per CPU-second",
            FILE_BYTES as f64 / MIB / sendfile_cpu_seconds(&[file])?,
        ),
    ])
}

/// Fills the file, and returns the MiB written per second of this thread's CPU time.
fn written_per_cpu_second(file: &File) -> Result<f64> {
    let piece = vec![0; PIECE_BYTES];
    let before = thread_cpu_seconds();
    for position in (0..FILE_BYTES).step_by(PIECE_BYTES) {
        file.write_all_at(&piece, position)?;
    }
    Ok(FILE_BYTES as f64 / MIB / (thread_cpu_seconds() - before))
}

/// Overwrites and fsyncs the file for one round. Returns the median and the 99th percentile in microseconds.
fn flush(file: &File, clock: &SystemClock) -> Result<(f64, f64)> {
    let piece = vec![1; FLUSHED_BYTES];
    let mut took_us = histogram()?;
    let begun = crate::now_us(clock);
    let mut now = begun;
    for position in (0..FILE_BYTES).step_by(FLUSHED_BYTES).cycle() {
        if now - begun >= ROUND_US {
            break;
        }
        file.write_all_at(&piece, position)?;
        file.sync_data()?;
        let flushed = crate::now_us(clock);
        took_us.saturating_record((flushed - now).max(1));
        now = flushed;
    }
    Ok((took_us.value_at_quantile(0.5) as f64, took_us.value_at_quantile(0.99) as f64))
}

/// The median time of an fsync on the disk of `directory`, plus that of a round trip over loopback, in microseconds.
pub(crate) fn fsync_and_round_trip_us(directory: &Path, clock: &SystemClock) -> Result<f64> {
    const ROUND_TRIPS: usize = 5_000;
    let file = tempfile::tempfile_in(directory).context("a file to measure the disk with")?;
    written_per_cpu_second(&file)?;
    file.sync_all()?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (mut client, (server, _)) = (TcpStream::connect(listener.local_addr()?)?, listener.accept()?);
    let echo = thread::spawn(move || std::io::copy(&mut &server, &mut &server));
    let mut took_us = histogram()?;
    for _ in 0..ROUND_TRIPS {
        let sent_us = crate::now_us(clock);
        client.write_all(&[0])?;
        client.read_exact(&mut [0])?;
        took_us.saturating_record((crate::now_us(clock) - sent_us).max(1));
    }
    drop(client);
    echo.join().ok().context("the thread that responds")??;
    Ok(flush(&file, clock)?.0 + took_us.value_at_quantile(0.5) as f64)
}

/// How fast one file on the disk of `directory` can be written and fsynced, with an fsync after every 16 MiB.
pub(crate) fn sequential_bytes_per_second(directory: &Path, clock: &SystemClock) -> Result<f64> {
    const PIECES: usize = 8;
    rustix::fs::sync();
    let mut file = tempfile::tempfile_in(directory).context("a file to measure the disk with")?;
    let (piece, begun) = (vec![1; 16 << 20], crate::now_us(clock));
    for _ in 0..PIECES {
        file.write_all(&piece)?;
        file.sync_data()?;
    }
    Ok((PIECES * piece.len()) as f64 * 1e6 / (crate::now_us(clock) - begun).max(1) as f64)
}

/// The periods in which an always runnable thread was not running.
#[derive(Default)]
struct Pauses {
    /// Their fraction of the total time, from 0 to 1.
    share: f64,
    longest_us: u64,
}

fn measure_pauses(clock: &SystemClock, stop: &AtomicBool) -> Pauses {
    let begun = crate::now_us(clock);
    let (mut last, mut lost_us, mut longest_us) = (begun, 0, 0);
    while !stop.load(Ordering::Relaxed) {
        let now = crate::now_us(clock);
        let pause = now - last;
        if pause >= PAUSE_US_MIN {
            lost_us += pause;
            longest_us = pause.max(longest_us);
        }
        last = now;
    }
    Pauses { share: lost_us as f64 / (last - begun).max(1) as f64, longest_us }
}

/// The sender's CPU time for sending the files from the page cache to a reader on this host.
pub(crate) fn sendfile_cpu_seconds(files: &[File]) -> Result<f64> {
    sender_cpu_seconds(|sender| {
        for file in files {
            let mut position = 0;
            while rustix::fs::sendfile(sender, file, Some(&mut position), PIECE_BYTES * 16)? > 0 {}
        }
        Ok(())
    })
}

/// The CPU time of `send`, which writes to a connection whose reader on this host discards the data.
pub(crate) fn sender_cpu_seconds(send: impl FnOnce(&TcpStream) -> Result<()>) -> Result<f64> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut reader = TcpStream::connect(listener.local_addr()?)?;
    let (sender, _) = listener.accept()?;
    thread::scope(|scope| {
        let reading = scope.spawn(move || {
            let mut piece = vec![0; PIECE_BYTES];
            while reader.read(&mut piece)? > 0 {}
            std::io::Result::Ok(())
        });
        let before = thread_cpu_seconds();
        send(&sender)?;
        let spent = thread_cpu_seconds() - before;
        drop(sender);
        reading.join().ok().context("the thread that reads")??;
        Ok(spent)
    })
}

pub(crate) fn thread_cpu_seconds() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_limit_is_measured_in_every_round() {
        let directory = tempfile::tempdir().expect("a directory");
        let limits = measure(directory.path(), &SystemClock::new(), true).expect("measured");
        assert_eq!(limits.len(), 7);
        for limit in limits {
            assert!(limit.1.min >= 0.0, "{limit:?}");
        }
    }
}
