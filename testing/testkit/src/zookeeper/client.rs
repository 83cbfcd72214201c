//! A ZooKeeper client that exposes every frame, and builders of requests.
use crate::wait::read_frame_within;
use crate::{TIMEOUT, within};
use bytes::{Bytes, BytesMut};
use jute::{
    Acl, ConnectRequest, ConnectResponse, CreateRequest, Id, PathVersionRequest, PathWatchRequest,
    ReplyHeader, Request, RequestHeader, Response, SetDataRequest, Stat, WatcherEvent, Wire, put_frame,
};
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// One packet from the server.
#[derive(Debug)]
pub struct Packet {
    pub header: ReplyHeader,
    pub body: Bytes,
}

impl Packet {
    /// The body as the response to an operation.
    #[track_caller]
    pub fn response(mut self, op: i32) -> Response {
        let response = Response::decode(op, &mut self.body).expect("a response");
        assert!(self.body.is_empty(), "bytes after the response: {:?}", self.body);
        response
    }

    /// Decodes the packet as a watch event: zxid, type and path.
    #[track_caller]
    pub fn event(mut self) -> (i64, i32, String) {
        assert_eq!(self.header.xid, jute::xid::WATCH_EVENT, "not an event: {:?}", self.header);
        let event = WatcherEvent::decode(&mut self.body).expect("an event");
        assert_eq!((self.header.err, event.state), (0, jute::STATE_SYNC_CONNECTED));
        (self.header.zxid, event.event_type, event.path.to_string())
    }

    /// Asserts that it is an error: a header and nothing else.
    #[track_caller]
    pub fn expect_error(&self, code: i32) {
        assert_eq!((self.header.err, self.body.len()), (code, 0), "{:?}", self.header);
    }

    /// Asserts that it is not an error.
    #[track_caller]
    pub fn expect_ok(self) -> Packet {
        assert_eq!(self.header.err, 0, "{:?}", self.header);
        self
    }
}

/// A client that numbers its requests from 1.
pub struct Client {
    pub stream: TcpStream,
    pub session: ConnectResponse,
    next_xid: i32,
}

impl Client {
    /// Opens a session.
    pub async fn connect(address: SocketAddr) -> Client {
        let client = Client::connect_with(address, &connect_request()).await.expect("a session");
        assert_ne!(client.session.session_id, 0);
        client
    }

    /// Sends a connect request; `None` if the server closes the socket without a response.
    pub async fn connect_with(address: SocketAddr, request: &ConnectRequest) -> Option<Client> {
        let mut stream = TcpStream::connect(address).await.expect("a connection");
        let mut out = BytesMut::new();
        put_frame(&mut out, |out| request.encode(out));
        stream.write_all(&out).await.expect("a write");
        let mut frame = read_frame(&mut stream).await?;
        let session = ConnectResponse::decode(&mut frame).expect("a connect response");
        assert!(frame.is_empty());
        Some(Client { stream, session, next_xid: 1 })
    }

    /// Attaches a new connection to this client's session.
    pub async fn again(&self, address: SocketAddr, last_zxid_seen: i64) -> Option<Client> {
        let request = ConnectRequest {
            session_id: self.session.session_id,
            password: self.session.password.clone(),
            last_zxid_seen,
            ..connect_request()
        };
        Client::connect_with(address, &request).await
    }

    /// Sends a request with the next xid and returns that.
    pub async fn send(&mut self, request: &Request) -> i32 {
        let xid = self.next_xid;
        self.next_xid += 1;
        self.send_as(xid, request).await;
        xid
    }

    /// Sends a request with this xid.
    pub async fn send_as(&mut self, xid: i32, request: &Request) {
        let mut body = BytesMut::new();
        request.encode(&mut body);
        self.send_raw(xid, request.op_code().code(), &body).await;
    }

    /// Sends a header and any bytes.
    pub async fn send_raw(&mut self, xid: i32, op: i32, body: &[u8]) {
        let mut out = BytesMut::new();
        put_frame(&mut out, |out| {
            RequestHeader { xid, op }.encode(out);
            out.extend_from_slice(body);
        });
        self.stream.write_all(&out).await.expect("a write");
    }

    /// The next packet; `None` if the server has closed the connection.
    pub async fn next(&mut self) -> Option<Packet> {
        let mut frame = read_frame(&mut self.stream).await?;
        let header = ReplyHeader::decode(&mut frame).expect("a reply header");
        Some(Packet { header, body: frame })
    }

    /// The next packet, which must come.
    pub async fn packet(&mut self) -> Packet {
        self.next().await.expect("a packet, not the end")
    }

    /// The next packet, which must be an event: zxid, type and path.
    pub async fn event(&mut self) -> (i64, i32, String) {
        self.packet().await.event()
    }

    /// Sends a request and returns its response, which must be the next packet.
    pub async fn call(&mut self, request: Request) -> Packet {
        let xid = self.send(&request).await;
        let packet = self.packet().await;
        assert_eq!(packet.header.xid, xid, "{packet:?}");
        packet
    }

    /// Asserts that the server has closed the connection.
    pub async fn expect_end(&mut self) {
        if let Some(packet) = self.next().await {
            panic!("the connection is still open: {packet:?}");
        }
    }

    /// Creates a znode and returns its path.
    pub async fn create(&mut self, path: &str, flags: i32) -> String {
        let packet = self.call(create(path, b"data", flags)).await.expect_ok();
        match packet.response(1) {
            Response::Create(response) => response.path.to_string(),
            other => panic!("{other:?}"),
        }
    }

    /// Sets data and returns the stat.
    pub async fn set(&mut self, path: &str, data: &'static [u8]) -> Stat {
        match self.call(set_data(path, data, -1)).await.expect_ok().response(5) {
            Response::SetData(response) => response.stat,
            other => panic!("{other:?}"),
        }
    }

    /// A znode's stat.
    pub async fn stat(&mut self, path: &str) -> Stat {
        match self.call(exists(path, false)).await.expect_ok().response(3) {
            Response::Exists(response) => response.stat,
            other => panic!("{other:?}"),
        }
    }

    /// Adds an identity.
    pub async fn auth(&mut self, scheme: &str, proof: &'static str) -> Packet {
        let packet = jute::AuthPacket {
            auth_type: 0,
            scheme: scheme.into(),
            auth: Some(Bytes::from_static(proof.as_bytes())),
        };
        self.send_as(jute::xid::AUTH, &Request::Auth(packet)).await;
        self.packet().await
    }

    /// Ends the session and the connection.
    pub async fn close(mut self) {
        self.call(Request::CloseSession).await.expect_ok();
        self.expect_end().await;
    }
}

/// A connect request for a new session with a timeout of ten seconds.
pub fn connect_request() -> ConnectRequest {
    ConnectRequest {
        timeout_ms: 10_000,
        password: Some(Bytes::from_static(&[0; 16])),
        read_only: Some(false),
        ..ConnectRequest::default()
    }
}

/// Reads one frame; `None` at the end of the stream.
pub async fn read_frame(stream: &mut TcpStream) -> Option<Bytes> {
    read_frame_within(stream, TIMEOUT).await
}

/// Everything that the server sends until it closes.
pub async fn send_raw(address: SocketAddr, bytes: impl AsRef<[u8]>) -> String {
    let mut stream = TcpStream::connect(address).await.expect("a connection");
    stream.write_all(bytes.as_ref()).await.expect("a write");
    let mut response = Vec::new();
    within(stream.read_to_end(&mut response)).await.expect("an answer");
    String::from_utf8(response).expect("text")
}

/// `world:anyone:cdrwa`.
pub fn open_acl() -> Vec<Acl> {
    acl(31, "world", "anyone")
}

/// An ACL of one entry.
pub fn acl(perms: i32, scheme: &str, id: &str) -> Vec<Acl> {
    vec![Acl { perms, id: Id { scheme: Some(scheme.into()), id: Some(id.into()) } }]
}

pub fn create_request(path: &str, data: &'static [u8], flags: i32) -> CreateRequest {
    CreateRequest { path: path.into(), data: Some(Bytes::from_static(data)), acl: open_acl(), flags }
}

pub fn create(path: &str, data: &'static [u8], flags: i32) -> Request {
    Request::Create(create_request(path, data, flags))
}

pub fn delete(path: &str, version: i32) -> Request {
    Request::Delete(PathVersionRequest { path: path.into(), version })
}

pub fn set_data(path: &str, data: &'static [u8], version: i32) -> Request {
    Request::SetData(SetDataRequest { path: path.into(), data: Some(Bytes::from_static(data)), version })
}

pub fn exists(path: &str, watch: bool) -> Request {
    Request::Exists(PathWatchRequest { path: path.into(), watch })
}

pub fn get_data(path: &str, watch: bool) -> Request {
    Request::GetData(PathWatchRequest { path: path.into(), watch })
}

pub fn get_children(path: &str, watch: bool) -> Request {
    Request::GetChildren(PathWatchRequest { path: path.into(), watch })
}

/// addWatch: 0 is persistent, 1 recursive.
pub fn add(path: &str, mode: i32) -> Request {
    Request::AddWatch(jute::AddWatchRequest { path: path.into(), mode })
}
