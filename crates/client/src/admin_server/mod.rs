//! A client of a node's HTTP port and of Apache ZooKeeper's AdminServer. It uses no proxy.
//!
//! It runs hyper directly, because reqwest's timeouts do not see the progress of an upload, and because reqwest can lose the response
//! of a server that rejects an upload early.
//!
//! Invariants: a truncated response is an error, and redirects are not followed. The timeout applies to each pause, not to the
//! whole transfer of a snapshot.
mod transport;

use crate::http::HEADERS_MAX;
use crate::{Access, Error, failover, framed, parse_servers};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1;
use hyper::header::{AUTHORIZATION, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HOST};
use hyper::{HeaderMap, Request};
use net::{Address, Stream};
use security::Secret;
use std::error::Error as _;
use std::{fmt, io};
use transport::Transport;

/// The default of `admin.serverPort`.
const PORT_DEFAULT: u16 = 8080;
/// The largest response, which is also the largest snapshot that a node restores.
pub const BODY_BYTES_MAX: usize = 2 << 30;

#[derive(Clone, Debug)]
pub struct AdminServer {
    address: Address,
    /// TLS, the timeout, and the value of the `Authorization` header.
    pub access: Access<Secret>,
}

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    pub body: Bytes,
    headers: HeaderMap,
}

impl Response {
    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

impl AdminServer {
    /// The server at `host`, `host:port` or a URL without a path. `access` decides whether TLS is used.
    pub fn new(url: &str, access: Access<Secret>) -> Result<AdminServer, Error> {
        let address = parse_servers(url.trim_end_matches('/'), PORT_DEFAULT)?.swap_remove(0);
        Ok(AdminServer { address, access })
    }

    /// The first of `servers` that responds.
    pub async fn first_available(servers: &[AdminServer]) -> Result<&AdminServer, Error> {
        let probe = |server: &AdminServer| {
            let mut server = server.clone();
            server.access.timeout = server.access.timeout.min(crate::TIMEOUT_DEFAULT);
            async move { server.request("/commands/ruok", None).await }
        };
        Ok(&servers[failover::connect(servers, probe).await?.0])
    }

    /// Sends a GET request, or a POST request if there is a body.
    ///
    /// # Errors
    /// There is no complete response. The caller checks the status.
    pub async fn request(&self, path: &str, body: Option<Bytes>) -> Result<Response, Error> {
        let request = self.build(path, body)?;
        self.send(framed::connect(&self.address, &self.access).await?, request).await
    }

    fn build(&self, path: &str, body: Option<Bytes>) -> Result<Request<Full<Bytes>>, Error> {
        let (method, body) = body.map_or(("GET", Bytes::new()), |body| ("POST", body));
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header(HOST, self.address.to_string())
            .header(CONNECTION, "close")
            .header(CONTENT_LENGTH, body.len())
            .header(CONTENT_TYPE, "application/octet-stream");
        if let Some(value) = self.access.login.as_ref().map(Secret::expose) {
            if value.contains(char::is_control) {
                return Err(Error::Settings("the credentials contain a control character".to_owned()));
            }
            request = request.header(AUTHORIZATION, value);
        }
        request.body(Full::new(body)).map_err(|error| Error::Settings(format!("invalid request: {error}")))
    }

    async fn send(&self, stream: Stream, request: Request<Full<Bytes>>) -> Result<Response, Error> {
        let failure = |error: hyper::Error, otherwise: &str| match error
            .source()
            .and_then(|it| it.downcast_ref::<io::Error>())
        {
            Some(cause) if cause.kind() != io::ErrorKind::UnexpectedEof => {
                Error::Lost { to: self.address.clone(), reason: cause.to_string() }
            }
            _ => Error::incompatible(&self.address, otherwise),
        };
        let invalid =
            |error| failure(error, "invalid HTTP response; check the port, and whether it requires https://");
        let transport = Transport::new(stream, self.access.timeout);
        let handshake =
            http1::Builder::new().title_case_headers(true).max_headers(HEADERS_MAX).handshake(transport);
        let (mut sender, connection) = handshake.await.map_err(invalid)?;
        let response = async {
            let (head, mut frames) = sender.send_request(request).await.map_err(invalid)?.into_parts();
            let mut body = Vec::new();
            while let Some(frame) = frames.frame().await {
                let frame = frame.map_err(|error| failure(error, "the response is truncated"))?;
                body.extend_from_slice(&frame.into_data().unwrap_or_default());
            }
            Ok(Response { status: head.status.as_u16(), body: body.into(), headers: head.headers })
        };
        let connection = async {
            // hyper also reports a failure of the connection to the request or its body.
            let _closed = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            response = response => response,
            never = connection => never,
        }
    }
}

impl fmt::Display for AdminServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.access.tls.is_some() { "https" } else { "http" }, self.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::time::Duration;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    fn server(url: &str, timeout: Duration) -> AdminServer {
        AdminServer::new(url, Access { tls: None, login: None, timeout }).expect("an address")
    }

    /// The result of a request to an in-memory server that sends `response`. Without a `timeout`, it then closes the connection.
    async fn receive(response: &[u8], timeout: Option<Duration>) -> Result<Response, Error> {
        let (admin, [near, far]) =
            (server("node", timeout.unwrap_or(Duration::from_secs(60))), Stream::pair());
        let serving = async {
            far.read_buf(&mut Vec::new()).await.expect("a request");
            // The client may have timed out.
            let _sent = far.write_all(response).await;
            if timeout.is_none() {
                far.finish().await.expect("the client is connected");
            }
        };
        tokio::join!(admin.send(near, admin.build("/", None)?), serving).0
    }

    #[tokio::test]
    async fn every_truncated_response_is_an_error() {
        let whole = b"HTTP/1.0 200 OK\r\nContent-Length: 3\r\n\r\nabc";
        assert_eq!(receive(whole, None).await.map(|it| (it.status, it.body)).ok(), Some((200, "abc".into())));
        for end in 0..whole.len() {
            assert!(matches!(receive(&whole[..end], None).await, Err(Error::Incompatible { .. })), "{end}");
        }
    }

    #[tokio::test]
    async fn a_server_that_stops_sending_times_out() {
        for sent in ["", "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\na"] {
            let error =
                receive(sent.as_bytes(), Some(Duration::from_millis(20))).await.expect_err("incomplete");
            assert!(error.to_string().contains("no response within 20ms"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_rejection_is_received_although_the_upload_is_cut_off() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let admin = server(&listener.local_addr().expect("its address").to_string(), Duration::from_secs(60));
        let serving = async {
            let (mut socket, _) = listener.accept().await.expect("a client");
            socket.read_exact(&mut [0; 4]).await.expect("a request");
            let response = b"HTTP/1.1 401 No\r\nContent-Length: 2\r\nlast_zxid: 7\r\n\r\n{}";
            socket.write_all(response).await.expect("the client is connected");
        };
        let response =
            tokio::join!(admin.request("/", Some(vec![0; 16 << 20].into())), serving).0.expect("a response");
        assert_eq!(
            (response.status, response.header("last_zxid"), &response.body[..]),
            (401, Some("7"), &b"{}"[..])
        );
    }
}
