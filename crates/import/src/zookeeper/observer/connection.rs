//! A blocking connection to the quorum port of Apache ZooKeeper, with `sslQuorum` and quorum SASL (`SaslQuorumAuthLearner`).
//!
//! Invariant: with SASL, a connection is returned only after the server has proven that it knows the password.
//! Tested in `crates/security/src/sasl/digest_md5.rs` and `compat/moving/test_new_hosts.py`.
use super::learner::{CONNECT_TIMEOUT, LEADER_TIMEOUT};
use base::Random;
use net::{NodeLogin, Stream, TlsClient};
use security::sasl::{QuorumDigestResponse, RANDOM_BYTES};
use std::io::{self, Read};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;
use takeover::zookeeper::{Input, Parsed, damaged};
use tokio::runtime::Handle;

/// The start of a `QuorumAuthPacket`.
const AUTH_MAGIC: i64 = 0x5f24_3501_3501_edcc;
/// Its status codes.
const IN_PROGRESS: i32 = 0;
const SUCCESS: i32 = 1;

/// How an observer connects to the leader.
pub struct QuorumSecurity {
    /// `None` without `sslQuorum`.
    pub tls: Option<Arc<TlsClient>>,
    /// The account in `QuorumLearner`, if the learner must authenticate.
    pub login: Option<NodeLogin>,
    /// The runtime that drives TLS connections.
    pub runtime: Handle,
}

impl QuorumSecurity {
    /// Performs the handshakes.
    pub(super) fn secure(&self, socket: TcpStream, host: &str, random: &dyn Random) -> Parsed<Connection> {
        let mut connection = match &self.tls {
            None => Connection::Plaintext(socket),
            Some(tls) => {
                socket.set_nonblocking(true)?;
                let handshake = async { tls.connect(tokio::net::TcpStream::from_std(socket)?, host).await };
                Connection::Tls(wait(&self.runtime, CONNECT_TIMEOUT, handshake)?.into(), self.runtime.clone())
            }
        };
        if let Some(NodeLogin { name, password, .. }) = &self.login {
            let mut nonce = [0; RANDOM_BYTES];
            random.fill(&mut nonce);
            let challenge = connection.exchange(b"", IN_PROGRESS)?;
            let response = QuorumDigestResponse::new(&challenge, name, password, &nonce).map_err(damaged)?;
            response.verify(&connection.exchange(&response.message, SUCCESS)?).map_err(damaged)?;
        }
        Ok(connection)
    }
}

pub(super) enum Connection {
    Plaintext(TcpStream),
    Tls(Stream, Handle),
}

impl Connection {
    pub(super) fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Connection::Plaintext(socket) => io::Write::write_all(socket, bytes),
            Connection::Tls(stream, runtime) => wait(runtime, LEADER_TIMEOUT, stream.write_all(bytes)),
        }
    }

    /// Sends a SASL token, and returns the server's.
    fn exchange(&mut self, token: &[u8], expected_status: i32) -> Parsed<Box<[u8]>> {
        let length = (token.len() as i32).to_be_bytes();
        self.write_all(
            &[&AUTH_MAGIC.to_be_bytes()[..], &IN_PROGRESS.to_be_bytes(), &length, token].concat(),
        )?;
        let mut input = Input(self);
        if (input.long()?, input.int()?) != (AUTH_MAGIC, expected_status) {
            return Err(damaged("quorum SASL authentication failed"));
        }
        Ok(input.buffer()?.unwrap_or_default())
    }
}

impl Read for Connection {
    fn read(&mut self, mut buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Connection::Plaintext(socket) => socket.read(buffer),
            Connection::Tls(stream, runtime) => wait(runtime, LEADER_TIMEOUT, stream.read_buf(&mut buffer)),
        }
    }
}

fn wait<T>(
    runtime: &Handle,
    limit: Duration,
    operation: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    runtime.block_on(async { tokio::time::timeout(limit, operation).await? })
}
