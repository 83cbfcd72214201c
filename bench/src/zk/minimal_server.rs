//! A minimal server with durable writes: it reads the available requests, writes and fsyncs them, and responds. It parses no
//! request and keeps no state, so its open-loop latency is the host's share of every server's latency.
use super::link::{Link, Readiness};
use super::load::{End, Load, Outcome};
use super::script::Script;
use super::session::{TIMEOUT_MS, read_frame};
use crate::runner::SETTLE;
use anyhow::{Context as _, Result};
use base::SystemClock;
use bytes::{Bytes, BytesMut};
use jute::{ConnectRequest, ConnectResponse, Wire, put_frame};
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use std::fs::File;
use std::io::Write;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

/// The size of the circular file. It is fully written up front, because an fsync of a growing file is slower.
const FILE_BYTES: u64 = 64 << 20;
const PIECE_BYTES: usize = 1 << 20;
const XID_BYTES: usize = 4;
/// The server stops if the load doesn't start, or pauses, for this long.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Runs a load against the minimal server, with its file in the given directory. All requests of the script must have responses
/// of the same length.
pub(super) fn run(
    clock: &SystemClock,
    dir: &Path,
    script: &Script,
    connections: usize,
    window: usize,
    end: &End,
) -> Result<Outcome> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    set_socket_timeout(&listener, Timeout::Recv, Some(TIMEOUT))?;
    let address = listener.local_addr()?;
    let file = full_file(dir)?;
    let response_bytes = script.put(0, 0, 0, &mut Vec::new());
    thread::scope(|scope| {
        let server = scope.spawn(|| serve(&listener, &file, connections, response_bytes));
        // The server ends with the load's connections.
        let outcome =
            Load::open(clock, &[address], connections).and_then(|mut load| load.run(script, window, end));
        server.join().ok().context("the shortest program")??;
        outcome
    })
}

fn full_file(dir: &Path) -> Result<File> {
    let file = tempfile::tempfile_in(dir).context("a file to flush")?;
    let piece = vec![0; PIECE_BYTES];
    for position in (0..FILE_BYTES).step_by(PIECE_BYTES) {
        file.write_all_at(&piece, position)?;
    }
    file.sync_all()?;
    // The disk is busy with that for a while yet, as it is with what a server's turn has left.
    thread::sleep(SETTLE);
    file.sync_data()?;
    Ok(file)
}

/// Serves until a connection ends.
fn serve(listener: &TcpListener, file: &File, connections: usize, response_bytes: usize) -> Result<()> {
    let mut readiness = Readiness::new()?;
    let mut links = Vec::with_capacity(connections);
    for number in 0..connections {
        let link = Link::new(handshake(listener.accept()?.0)?)?;
        readiness.add(number, &link)?;
        links.push(link);
    }
    let (mut position, mut arrived, mut responses) = (0, Vec::new(), Vec::new());
    loop {
        let ready: Vec<usize> = readiness.wait(TIMEOUT.as_micros() as u64)?.collect();
        arrived.clear();
        for number in &ready {
            let taken = links[*number].receive(|frame| {
                arrived.extend_from_slice(frame);
                responses.extend_from_slice(&(response_bytes as i32).to_be_bytes());
                responses.extend_from_slice(frame.get(..XID_BYTES).context("an xid")?);
                // No error, and a body that the client ignores.
                responses.resize(responses.len() + response_bytes - XID_BYTES, 0);
                Ok(())
            });
            if taken.is_err() {
                return Ok(());
            }
            links[*number].output().append(&mut responses);
        }
        if !arrived.is_empty() {
            if position + arrived.len() as u64 > FILE_BYTES {
                position = 0;
            }
            file.write_all_at(&arrived, position)?;
            file.sync_data()?;
            position += arrived.len() as u64;
        }
        for number in ready {
            links[number].flush(number, &readiness)?;
        }
    }
}

/// Responds to a client's connect request.
fn handshake(mut stream: TcpStream) -> Result<TcpStream> {
    ConnectRequest::decode(&mut read_frame(&mut stream)?)?;
    let session = ConnectResponse {
        timeout_ms: TIMEOUT_MS,
        session_id: 1,
        password: Some(Bytes::from_static(&[0; 16])),
        ..ConnectResponse::default()
    };
    let mut out = BytesMut::new();
    put_frame(&mut out, |out| session.encode(out));
    stream.write_all(&out)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minimal_server_responds_to_every_write() {
        const CONNECTIONS: usize = 3;
        let dir = tempfile::tempdir().expect("a directory");
        let clock = SystemClock::new();
        for script in [
            Script::create("/t", CONNECTIONS, 100),
            Script::set("/t", 1_024),
            Script::create_many("/t", CONNECTIONS, 10),
        ] {
            let end = End::Counts(vec![50; CONNECTIONS]);
            let outcome = run(&clock, dir.path(), &script, CONNECTIONS, 4, &end);
            assert_eq!(outcome.expect("answers").counts, [50; CONNECTIONS]);
        }
    }
}
