//! Keeps the node's connections away from the quorum ports of servers that run Apache ZooKeeper.
//!
//! A 3.4 leader counts every open connection to its quorum port as a follower, and later releases count it as server 0. A leader that has
//! lost its majority would keep serving stale reads. Apache ZooKeeper listens on the election port of its `server.N` entry, with or
//! without TLS and SASL, and Zoolog never does. So the node checks that port before it connects.
//!
//! Invariant: an accepted connection is no evidence, because a TCP proxy accepts connections for a port on which nothing listens.
use base::Mutex;
use ensemble::{Member, Members};
use net::{Address, ConnectGuard};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

/// How long a connection to an election port may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long an idle connection must stay open. Apache ZooKeeper may accept no other election connection meanwhile.
const IDLE_TIME: Duration = Duration::from_millis(100);
/// How long Apache ZooKeeper may take to reject a message. It is below the usual connect timeouts of proxies.
const REJECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a probe that found Apache ZooKeeper, or that timed out, is not repeated. It exceeds the interval of the surveys.
const RESULT_LIFETIME: Duration = Duration::from_secs(5);
/// A message that every release rejects without harm. It is no TLS record. From 3.5 on, its protocol version -1 is unknown. 3.4 also reads
/// the server ID -1, which is no member's, and the length 0; a negative length would end the listener thread of 3.4.6. With SASL, it reads
/// eight more bytes, which begin no authentication.
const REJECTED_MESSAGE: [u8; 28] = {
    let mut message = [0; 28];
    *message.first_chunk_mut::<16>().expect("it is longer") = [0xff; 16];
    message
};

/// The election ports of the other members. The default has none, and permits every connection.
#[derive(Debug, Default)]
pub(crate) struct ApacheGuard {
    is_active: AtomicBool,
    ports: Vec<Arc<ElectionPort>>,
}

#[derive(Debug)]
struct ElectionPort {
    id: i32,
    member: Member,
    /// The result of the last probe, and when it ended.
    last: Mutex<Option<(Probe, Instant)>>,
    /// Held during a probe.
    probing: tokio::sync::Mutex<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    Apache,
    Closed,
    /// A firewall or a proxy does not respond.
    TimedOut,
}

impl ApacheGuard {
    pub(crate) fn new(members: &Members, node_id: i32, is_active: bool) -> ApacheGuard {
        let port = |(id, member): (i32, &Member)| {
            Arc::new(ElectionPort {
                id,
                member: member.clone(),
                last: Mutex::default(),
                probing: Default::default(),
            })
        };
        ApacheGuard {
            is_active: is_active.into(),
            ports: members.iter().filter(|(id, _)| *id != node_id).map(port).collect(),
        }
    }

    /// Whether connections are checked. They are not in a cluster that has no Apache servers.
    pub(super) fn set_active(&self, is_active: bool) {
        self.is_active.store(is_active, Relaxed);
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// Makes the next connection to these servers check again, because they may have been replaced.
    pub(crate) fn recheck(&self, ids: &[i32]) {
        for port in self.ports.iter().filter(|port| ids.contains(&port.id)) {
            port.last.lock().take_if(|(probe, _)| *probe == Probe::Apache);
        }
    }

    /// Whether this server runs Apache ZooKeeper now.
    pub(super) async fn finds_apache(&self, id: i32) -> bool {
        self.recheck(&[id]);
        match self.ports.iter().find(|port| port.id == id) {
            Some(port) => port.runs_apache().await,
            None => false,
        }
    }
}

impl ConnectGuard for ApacheGuard {
    fn permits<'a>(&'a self, to: &'a Address) -> Pin<Box<dyn Future<Output = bool> + Send + 'a>> {
        Box::pin(async move {
            match self.ports.iter().find(|port| self.is_active() && port.member.address == *to) {
                Some(port) => !port.runs_apache().await,
                None => true,
            }
        })
    }
}

impl ElectionPort {
    async fn runs_apache(self: &Arc<Self>) -> bool {
        let last = *self.last.lock();
        if let Some((probe, ended)) = last
            && probe != Probe::Closed
            && ended.elapsed() < RESULT_LIFETIME
        {
            return probe == Probe::Apache;
        }
        // In its own task, so that the result is stored even if the caller times out.
        let probe = base::spawn(self.clone().probe());
        // A port that does not respond must not delay every connection.
        !matches!(last, Some((Probe::TimedOut, _))) && matches!(probe.await, Ok(Probe::Apache))
    }

    async fn probe(self: Arc<Self>) -> Probe {
        let asked = Instant::now();
        let _probing = self.probing.lock().await;
        let last = *self.last.lock();
        if let Some((probe, _)) = last.filter(|(_, ended)| *ended > asked) {
            return probe;
        }
        let probe = probe(&self.member.address.host, self.member.election_port).await;
        *self.last.lock() = Some((probe, Instant::now()));
        probe
    }
}

/// Apache ZooKeeper waits for a message, and closes the connection after an invalid one. A proxy without a backend closes it at once, or
/// ignores the message.
async fn probe(host: &str, port: u16) -> Probe {
    let mut stream = match timeout(CONNECT_TIMEOUT, TcpStream::connect((host, port))).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(_)) => return Probe::Closed,
        Err(_) => return Probe::TimedOut,
    };
    // With TLS, an alert can precede the end of the stream.
    let mut byte = [0];
    if timeout(IDLE_TIME, stream.read(&mut byte)).await.is_ok()
        || stream.write_all(&REJECTED_MESSAGE).await.is_err()
    {
        return Probe::Closed;
    }
    match timeout(REJECT_TIMEOUT, stream.read(&mut byte)).await {
        Ok(_) => Probe::Apache,
        Err(_) => Probe::TimedOut,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    /// Accepts one connection, and closes it after `count` bytes, which it returns.
    async fn read(listener: &TcpListener, count: usize) -> Vec<u8> {
        let ((mut stream, _), mut bytes) = (listener.accept().await.unwrap(), vec![0; count]);
        let _result = stream.read_exact(&mut bytes).await;
        bytes
    }

    async fn listen() -> (TcpListener, u16) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, port)
    }

    #[tokio::test]
    async fn a_proxy_without_a_backend_is_not_an_election_port() {
        let (listener, port) = listen().await;
        for (count, is_apache) in [(8, true), (28, true), (0, false), (1_000, false)] {
            let (probe, _) = tokio::join!(probe("127.0.0.1", port), read(&listener, count));
            assert_eq!(
                probe == Probe::Apache,
                is_apache,
                "the peer closes the connection after {count} bytes"
            );
        }
    }

    #[tokio::test]
    async fn a_quorum_port_is_not_contacted_while_apache_runs_on_its_server() {
        let (listener, port) = listen().await;
        let (members, _) = Members::read(format!("server.2=127.0.0.1:1:{port}\n").as_bytes());
        let (guard, to) = (ApacheGuard::new(&members, 1, false), &members.get(2).unwrap().address);
        assert!(guard.permits(to).await);
        guard.set_active(true);
        let (is_permitted, message) = tokio::join!(guard.permits(to), read(&listener, 20));
        assert!(!is_permitted);
        assert_eq!(message[16..], [0; 4], "3.4.6 allocates an array of this length");
        guard.recheck(&[2]);
        assert!(tokio::join!(guard.permits(to), read(&listener, 0)).0);
    }
}
