//! The ZooKeeper client: one session at one server.
//!
//! Invariants: the session lives while a call or [`ZooKeeper::event`] is waited for, and only then; it never reconnects by itself, so after
//! [`Error::Lost`] the caller resumes it or opens a new one; events come in the server's order, and none is dropped.
mod bulk_reads;
mod digest_md5;
pub mod fencing;
mod history;
pub mod kafka_layout;
pub mod promotion;
pub mod srvr;
mod znodes;

pub use znodes::{Kind, NewZnode, child_of};

use crate::framed::Framed;
use crate::{Access, Error, ZooKeeperLogin, failover, parse_servers};
use bytes::Bytes;
use jute::{
    AuthPacket, ConnectRequest, ConnectResponse, ErrorCode, EventType, PASSWORD_LENGTH, ReplyHeader, Request,
    RequestHeader, Response, SaslToken, WatcherEvent, Wire, put_frame, xid,
};
use net::Address;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// The port of a server whose address names none.
pub const PORT_DEFAULT: u16 = 2181;
/// How many events may wait to be taken.
pub const EVENTS_MAX: usize = 100_000;
/// The requested session timeout, the same as zkCli's.
const SESSION_TIMEOUT_MS: i32 = 30_000;
/// The maximum size of the response to a four-letter command.
const COMMAND_RESPONSE_BYTES_MAX: usize = 1 << 20;

/// A parsed connect string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ensemble {
    pub servers: Vec<Address>,
    /// The chroot; empty for none.
    pub chroot: String,
}

impl Ensemble {
    /// Reads `host:port,host:port/chroot`.
    pub fn parse(text: &str) -> Result<Ensemble, Error> {
        let (servers, chroot) = text.split_at(text.find('/').unwrap_or(text.len()));
        Ok(Ensemble {
            servers: parse_servers(servers, PORT_DEFAULT)?,
            chroot: chroot.trim_end_matches('/').to_owned(),
        })
    }
}

/// A watch event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The event type.
    pub kind: EventType,
    /// The znode's path.
    pub path: String,
}

/// A session.
#[derive(Debug)]
pub struct ZooKeeper {
    framed: Framed,
    id: i64,
    password: Option<Bytes>,
    last_zxid: i64,
    requested_timeout_ms: i32,
    chroot: String,
    time_limit: Duration,
    ping_interval: Duration,
    last_sent: Instant,
    last_received: Instant,
    last_xid: i32,
    events: VecDeque<Event>,
}

impl ZooKeeper {
    /// Opens a session on the first server that responds, and authenticates.
    pub async fn connect(ensemble: &Ensemble, access: &Access<ZooKeeperLogin>) -> Result<ZooKeeper, Error> {
        ZooKeeper::connect_with_timeout(ensemble, access, SESSION_TIMEOUT_MS).await
    }

    /// Like [`ZooKeeper::connect`], but requests this session timeout.
    pub async fn connect_with_timeout(
        ensemble: &Ensemble,
        access: &Access<ZooKeeperLogin>,
        timeout_ms: i32,
    ) -> Result<ZooKeeper, Error> {
        let request = ConnectRequest {
            timeout_ms,
            password: Some(Bytes::from_static(&[0; PASSWORD_LENGTH])),
            read_only: Some(false),
            ..ConnectRequest::default()
        };
        let open = |server| ZooKeeper::connect_to(server, &ensemble.chroot, access, &request);
        Ok(failover::connect(&ensemble.servers, open).await?.1)
    }

    /// Continues the session on a new connection. It keeps its ephemeral znodes and loses its watches.
    ///
    /// # Errors
    /// No server responds, which is [retriable](Error::is_retriable), or the session has expired.
    pub async fn resume(
        &mut self,
        ensemble: &Ensemble,
        access: &Access<ZooKeeperLogin>,
    ) -> Result<(), Error> {
        let request = ConnectRequest {
            timeout_ms: self.requested_timeout_ms,
            session_id: self.id,
            password: self.password.clone(),
            last_zxid_seen: self.last_zxid,
            read_only: Some(false),
            ..ConnectRequest::default()
        };
        let mut servers = ensemble.servers.clone();
        servers.sort_by_key(|server| *server == self.framed.to);
        let open = |server| ZooKeeper::connect_to(server, &ensemble.chroot, access, &request);
        *self = failover::connect(&servers, open).await?.1;
        Ok(())
    }

    /// The negotiated session timeout.
    pub fn session_timeout(&self) -> Duration {
        self.ping_interval * 3
    }

    async fn connect_to(
        to: &Address,
        chroot: &str,
        access: &Access<ZooKeeperLogin>,
        request: &ConnectRequest,
    ) -> Result<ZooKeeper, Error> {
        let mut framed = Framed::open(to, access).await?;
        put_frame(framed.outbox(), |out| request.encode(out));
        let granted = ConnectResponse::decode(&mut framed.receive(access.timeout).await?).ok();
        let granted =
            granted.filter(|granted| granted.timeout_ms > 0).ok_or_else(|| match request.session_id {
                0 => Error::incompatible(to, "the server did not create a session; check the port"),
                _ => Error::incompatible(to, "the session has expired"),
            })?;
        let mut session = ZooKeeper {
            framed,
            id: granted.session_id,
            password: granted.password,
            last_zxid: request.last_zxid_seen,
            requested_timeout_ms: request.timeout_ms,
            chroot: chroot.to_owned(),
            time_limit: access.timeout,
            ping_interval: Duration::from_millis(granted.timeout_ms.unsigned_abs().div_ceil(3).into()),
            last_sent: Instant::now(),
            last_received: Instant::now(),
            last_xid: 0,
            events: VecDeque::new(),
        };
        if let Some(login) = &access.login {
            session.log_in(login).await.map_err(|error| match error {
                Error::ZooKeeper { code, .. } => Error::incompatible(
                    to,
                    format!(
                        "authentication failed for {}: rejected by the server ({})",
                        login.name,
                        code.name()
                    ),
                ),
                error => error,
            })?;
        }
        Ok(session)
    }

    async fn log_in(&mut self, login: &ZooKeeperLogin) -> Result<(), Error> {
        if !login.by_sasl {
            let proof = format!("{}:{}", login.name, login.password.expose());
            let packet = AuthPacket { auth_type: 0, scheme: "digest".into(), auth: Some(proof.into()) };
            return self.call(&Request::Auth(packet), "/").await.map(drop);
        }
        let challenge = self.sasl(Vec::new()).await?;
        let to = self.framed.to.clone();
        let refused =
            |reason| Error::incompatible(&to, format!("authentication failed for {}: {reason}", login.name));
        let (response, proof) = digest_md5::respond(&challenge, &login.name, &login.password)
            .ok_or_else(|| refused("the server does not support DIGEST-MD5"))?;
        if self.sasl(response.into_bytes()).await? != proof.as_bytes() {
            return Err(refused("invalid username or password"));
        }
        Ok(())
    }

    async fn sasl(&mut self, token: Vec<u8>) -> Result<Bytes, Error> {
        match self.call(&Request::Sasl(SaslToken { token: Some(token.into()) }), "/").await? {
            Response::Sasl(response) => Ok(response.token.unwrap_or_default()),
            _ => Err(self.invalid_response()),
        }
    }

    /// The server's ID, which is the first byte of the session IDs that it creates.
    pub fn server_id(&self) -> i32 {
        i32::from(self.id.to_be_bytes()[0])
    }

    /// Waits for the next event, and keeps the session alive meanwhile.
    pub async fn event(&mut self) -> Result<Event, Error> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            let silence = self.ping_interval * 2;
            match tokio::time::timeout_at(self.last_sent + self.ping_interval, self.receive(silence)).await {
                Ok(reply) => drop(reply?),
                Err(_) if self.last_received + silence < self.last_sent => {
                    return Err(self.framed.lost("the server does not respond to pings"));
                }
                Err(_) => drop(self.send(&Request::Ping)),
            }
        }
    }

    /// Closes the session, which deletes its ephemeral znodes. If that fails, the session expires after its timeout.
    pub async fn close(mut self) {
        let _expires_anyway = self.call(&Request::CloseSession, "/").await;
    }

    /// Sends a request and waits for its response. `path` is used in errors.
    async fn call(&mut self, request: &Request, path: &str) -> Result<Response, Error> {
        let xid = self.send(request);
        self.receive_response(xid, request, path).await
    }

    fn send(&mut self, request: &Request) -> i32 {
        let xid = match request {
            Request::Ping => xid::PING,
            Request::Auth(_) => xid::AUTH,
            _ => {
                self.last_xid = self.last_xid.checked_add(1).unwrap_or(1);
                self.last_xid
            }
        };
        put_frame(self.framed.outbox(), |out| {
            RequestHeader { xid, op: request.op_code().code() }.encode(out);
            request.encode(out);
        });
        self.last_sent = Instant::now();
        xid
    }

    /// Waits for the response to a request. Responses to earlier, abandoned requests are skipped.
    async fn receive_response(&mut self, xid: i32, request: &Request, path: &str) -> Result<Response, Error> {
        loop {
            let (header, mut body) = self.receive(self.time_limit).await?;
            if header.xid != xid {
                continue;
            }
            return match ErrorCode::from_code(header.err).unwrap_or(ErrorCode::SystemError) {
                ErrorCode::Ok => {
                    Response::decode(request.op_code().code(), &mut body).map_err(|_| self.invalid_response())
                }
                ErrorCode::ConnectionLoss | ErrorCode::SessionExpired | ErrorCode::SessionMoved => {
                    Err(self.framed.lost("the session is closed"))
                }
                code => Err(Error::ZooKeeper { path: path.to_owned(), code }),
            };
        }
    }

    /// Receives the next frame. If it is an event, also queues it.
    async fn receive(&mut self, time_limit: Duration) -> Result<(ReplyHeader, Bytes), Error> {
        let mut frame = self.framed.receive(time_limit).await?;
        self.last_received = Instant::now();
        let header = ReplyHeader::decode(&mut frame).map_err(|_| self.invalid_response())?;
        self.last_zxid = self.last_zxid.max(header.zxid);
        if header.xid == xid::WATCH_EVENT {
            let event = WatcherEvent::decode(&mut frame).map_err(|_| self.invalid_response())?;
            let kind = EventType::from_code(event.event_type).ok_or_else(|| self.invalid_response())?;
            if self.events.len() >= EVENTS_MAX {
                return Err(self.framed.lost(format!("more than {EVENTS_MAX} watch events are queued")));
            }
            self.events.push_back(Event { kind, path: self.within(&event.path) });
        }
        Ok((header, frame))
    }

    /// Removes the chroot from a server path.
    fn within(&self, path: &str) -> String {
        let rest = path.strip_prefix(&self.chroot).unwrap_or(path);
        if rest.is_empty() { "/" } else { rest }.to_owned()
    }

    /// Adds the chroot to a user path.
    fn server_path(&self, path: &str) -> jute::Text {
        let is_chroot = path == "/" && !self.chroot.is_empty();
        format!("{}{}", self.chroot, if is_chroot { "" } else { path }).into()
    }

    fn invalid_response(&self) -> Error {
        Error::incompatible(&self.framed.to, "invalid ZooKeeper response")
    }
}

/// A server's response to a four-letter command, such as `srvr`.
pub async fn four_letter_command(
    to: &Address,
    access: &Access<ZooKeeperLogin>,
    word: &str,
) -> Result<String, Error> {
    let mut framed = Framed::open(to, access).await?;
    framed.outbox().extend_from_slice(word.as_bytes());
    let output = framed.receive_all(COMMAND_RESPONSE_BYTES_MAX, access.timeout).await?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}
