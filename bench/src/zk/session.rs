//! A synchronous ZooKeeper session on a blocking connection, for setting up workloads and verifying their results.
use crate::connection::read_frame;
use anyhow::{Context as _, Result, ensure};
use bytes::{Bytes, BytesMut};
use jute::{
    Acl, ConnectRequest, ConnectResponse, CreateRequest, Id, OpCode, PathVersionRequest, PathWatchRequest,
    ReplyHeader, Request, RequestHeader, Response, SetDataRequest, Wire, put_frame,
};
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The timeout of every session, in milliseconds: the longest that servers grant by default.
const TIMEOUT_MS: i32 = 40_000;
/// The response timeout.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The response timeout for a server that may still be starting.
const TIMEOUT_STARTING: Duration = Duration::from_millis(500);
/// Below the default accept backlog of every server.
const OPENED_AT_A_TIME: usize = 32;
const PERMISSIONS_ALL: i32 = 31;

pub(crate) struct Session {
    stream: TcpStream,
    xid: i32,
}

impl Session {
    pub(crate) fn open(address: SocketAddr) -> Result<Session> {
        Session::handshake(dial(address, TIMEOUT)?)
    }

    /// Opens a new session on a server that may still be starting, and so may accept a connection and never respond.
    pub(crate) fn try_open(address: SocketAddr) -> Result<Session> {
        Session::handshake(dial(address, TIMEOUT_STARTING)?)
    }

    /// Opens many sessions, a few at a time, round-robin over the nodes.
    pub(crate) fn open_many(addresses: &[SocketAddr], count: usize) -> Result<Vec<Session>> {
        let mut sessions = Vec::with_capacity(count);
        while sessions.len() < count {
            let dialled = (sessions.len()..count.min(sessions.len() + OPENED_AT_A_TIME))
                .map(|number| dial(addresses[number % addresses.len()], TIMEOUT))
                .collect::<Result<Vec<_>>>()?;
            for stream in dialled {
                sessions.push(Session::handshake(stream)?);
            }
        }
        Ok(sessions)
    }

    /// Reads the connect response.
    fn handshake(mut stream: TcpStream) -> Result<Session> {
        let mut response = read_frame(&mut stream).context("the response to a new session")?;
        let response = ConnectResponse::decode(&mut response)?;
        ensure!(response.session_id != 0, "the session failed");
        Ok(Session { stream, xid: 0 })
    }

    /// Sends a request and reads its response.
    pub(crate) fn call(&mut self, request: &Request) -> Result<Response> {
        self.send(request)?;
        self.receive(request.op_code())
    }

    /// Sends a request.
    pub(crate) fn send(&mut self, request: &Request) -> Result<()> {
        self.xid += 1;
        Ok(self.stream.write_all(&frame(self.xid, request))?)
    }

    /// Reads the response to the last request.
    pub(crate) fn receive(&mut self, op: OpCode) -> Result<Response> {
        let mut response = read_frame(&mut self.stream).with_context(|| format!("the response to {op:?}"))?;
        let header = ReplyHeader::decode(&mut response)?;
        ensure!(header.xid == self.xid, "response {} to request {}", header.xid, self.xid);
        ensure!(header.err == 0, "{op:?} failed with {}", header.err);
        Ok(Response::decode(op as i32, &mut response)?)
    }

    /// Sets a znode, whatever its version is.
    pub(crate) fn set(&mut self, path: &str, data: &[u8]) -> Result<()> {
        self.call(&set(path, data)).map(drop)
    }

    /// Creates a persistent znode.
    pub(crate) fn create(&mut self, path: &str, data: &[u8]) -> Result<()> {
        self.call(&create(path, data, 0)).map(drop)
    }

    /// Deletes a znode.
    pub(crate) fn delete(&mut self, path: &str) -> Result<()> {
        self.call(&delete(path)).map(drop)
    }

    /// Ends the session.
    pub(crate) fn close(mut self) -> Result<()> {
        self.call(&Request::CloseSession).map(drop)
    }

    /// The connection, for load of another form. Its next xid may be anything.
    pub(crate) fn into_stream(self) -> TcpStream {
        self.stream
    }
}

/// Connects and sends a connect request.
fn dial(address: SocketAddr, timeout: Duration) -> Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(&connect_frame())?;
    Ok(stream)
}

/// The frame of a connect request.
fn connect_frame() -> BytesMut {
    let request = ConnectRequest {
        timeout_ms: TIMEOUT_MS,
        password: Some(Bytes::from_static(&[0; 16])),
        read_only: Some(false),
        ..ConnectRequest::default()
    };
    let mut out = BytesMut::new();
    put_frame(&mut out, |out| request.encode(out));
    out
}

/// The frame of a request.
pub(crate) fn frame(xid: i32, request: &Request) -> BytesMut {
    let mut out = BytesMut::new();
    put_frame(&mut out, |out| {
        RequestHeader { xid, op: request.op_code() as i32 }.encode(out);
        request.encode(out);
    });
    out
}

/// A create request with an open ACL.
pub(crate) fn create(path: &str, data: &[u8], flags: i32) -> Request {
    Request::Create(CreateRequest {
        path: path.into(),
        data: Some(Bytes::copy_from_slice(data)),
        acl: vec![Acl {
            perms: PERMISSIONS_ALL,
            id: Id { scheme: Some("world".into()), id: Some("anyone".into()) },
        }],
        flags,
    })
}

/// A get without a watch.
pub(crate) fn get(path: &str) -> Request {
    Request::GetData(PathWatchRequest { path: path.into(), watch: false })
}

/// The output of a four-letter command.
pub(super) fn command(address: SocketAddr, name: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(name.as_bytes())?;
    Ok(std::io::read_to_string(stream)?)
}

/// A setData request for any version.
pub(crate) fn set(path: &str, data: &[u8]) -> Request {
    let data = Some(Bytes::copy_from_slice(data));
    Request::SetData(SetDataRequest { path: path.into(), data, version: -1 })
}

/// A delete request for any version.
pub(crate) fn delete(path: &str) -> Request {
    Request::Delete(PathVersionRequest { path: path.into(), version: -1 })
}
