//! Single HTTP/1.1 requests to a configured URL, such as a schema registry or the keys of an OAuth service.
//!
//! hyper implements the protocol, and `transport` runs it on a [`Stream`]. Connections therefore use the same TLS configuration
//! as all others, and can be in memory. There is no connection pool, proxy or background task.
//!
//! Invariants: no more bytes are read than the caller allows. Redirects are not followed. A truncated body is an error.
mod transport;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, CONNECTION, CONTENT_LENGTH, HOST, LOCATION, TRANSFER_ENCODING, USER_AGENT};
use hyper::http::response::Parts;
use net::{Address, Stream, TlsClient, connect, parse_address, parse_host};
use std::error::Error as _;
use std::future::pending;
use std::time::Duration;
use std::{fmt, io};

pub(crate) use transport::Transport;

/// The time limit of [`WebAddress::get`], including the connection.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How many headers a response may have.
const HEADERS_MAX: usize = 128;

/// Why a document could not be fetched.
#[derive(Debug, thiserror::Error)]
pub enum WebError {
    /// The final status is not 200.
    #[error("the server returned status {status}{}", .location.as_ref().map(|to| format!("; to follow the redirect, configure {to:?} as the URL")).unwrap_or_default())]
    Status {
        /// The HTTP status code.
        status: u16,
        /// The `Location` header.
        location: Option<String>,
        /// The response body.
        body: Vec<u8>,
    },
    /// The connection failed, or the response is malformed or too large.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// An `http://` or `https://` URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebAddress {
    is_encrypted: bool,
    /// The host, and the port if it is specified.
    authority: String,
    server: Address,
    /// Path and query.
    target: String,
}

impl WebAddress {
    /// Parses a URL; `None` if it is invalid or contains credentials.
    pub fn parse(text: &str) -> Option<WebAddress> {
        let (scheme, rest) = text.split('#').next()?.split_once("://")?;
        let (is_encrypted, port) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (false, 80),
            "https" => (true, 443),
            _ => return None,
        };
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let server =
            parse_address(authority).or_else(|| Some(Address { host: parse_host(authority)?, port }))?;
        let target = format!("/{}", target.strip_prefix('/').unwrap_or(target));
        let is_one_word = rest.bytes().all(|byte| byte.is_ascii_graphic());
        is_one_word.then(|| WebAddress { is_encrypted, authority: authority.to_owned(), server, target })
    }

    /// Whether it begins with `https://`.
    pub fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// The server's name or address.
    pub fn host(&self) -> &str {
        &self.server.host
    }

    /// Fetches the document. `tls` provides the trusted certificates for HTTPS.
    ///
    /// # Errors
    /// The server is unreachable or untrusted, times out, returns a status other than 200, or sends more than `bytes_max` in
    /// total.
    pub async fn get(&self, tls: Option<&TlsClient>, bytes_max: usize) -> Result<Vec<u8>, WebError> {
        tokio::time::timeout(TIMEOUT, self.request("GET", &[], "", tls, bytes_max))
            .await
            .map_err(io::Error::from)?
    }

    /// Sends any request. The caller applies a timeout.
    ///
    /// # Errors
    /// As for [`WebAddress::get`].
    pub async fn request(
        &self,
        method: &str,
        headers: &[(&str, &str)],
        body: &str,
        tls: Option<&TlsClient>,
        bytes_max: usize,
    ) -> Result<Vec<u8>, WebError> {
        let mut request = Request::builder()
            .method(method)
            .uri(&self.target)
            .header(HOST, &self.authority)
            .header(USER_AGENT, "zoolog")
            .header(ACCEPT, "*/*")
            .header(CONNECTION, "close");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if method != "GET" {
            request = request.header(CONTENT_LENGTH, body.len());
        }
        let request = request
            .body(Full::from(body.to_owned()))
            .map_err(|error| invalid(format!("invalid request: {error}")))?;
        let socket = connect(&self.server).await?;
        let stream = match (self.is_encrypted, tls) {
            (false, _) => Stream::from(socket),
            (true, Some(tls)) => Stream::from(tls.connect(socket, &self.server.host).await?),
            (true, None) => return Err(io::Error::other("no CA is trusted").into()),
        };
        fetch(stream, request, bytes_max).await
    }
}

/// Without the query, which may hold a secret.
impl fmt::Display for WebAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_encrypted { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.authority, self.target.split('?').next().unwrap_or_default())
    }
}

/// Sends a request on a connection and returns the body of a response with status 200.
async fn fetch(stream: Stream, request: Request<Full<Bytes>>, bytes_max: usize) -> Result<Vec<u8>, WebError> {
    // The body of an error is awaited only if its end is marked.
    let reads_body = |head: &Parts| {
        head.status == 200
            || head.headers.contains_key(CONTENT_LENGTH)
            || head.headers.contains_key(TRANSFER_ENCODING)
    };
    let transport = Transport::new(stream, bytes_max, None);
    let (head, body) = exchange(transport, request, reads_body).await.map_err(from_hyper)?;
    if head.status == 200 {
        return body.map_err(from_hyper);
    }
    let location = head.headers.get(LOCATION).map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned());
    Err(WebError::Status { status: head.status.as_u16(), location, body: body.unwrap_or_default() })
}

/// The head of a response, and the result of reading its body.
type Received = (Parts, hyper::Result<Vec<u8>>);

/// Sends a request and receives its response. The body is left empty unless `reads_body` accepts the head. The future is boxed so
/// that hyper's generic code is compiled only in this crate.
pub(crate) fn exchange(
    transport: Transport,
    request: Request<Full<Bytes>>,
    reads_body: fn(&Parts) -> bool,
) -> BoxFuture<'static, hyper::Result<Received>> {
    Box::pin(async move {
        let (mut sender, connection) = http1::Builder::new()
            .title_case_headers(true)
            .max_headers(HEADERS_MAX)
            .handshake(transport)
            .await?;
        let response = async {
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = if reads_body(&head) { read_body(body).await } else { Ok(Vec::new()) };
            Ok((head, body))
        };
        let connection = async {
            // hyper also reports a failure of the connection to the request or its body.
            let _closed = connection.await;
            pending().await
        };
        tokio::select! {
            biased;
            response = response => response,
            never = connection => never,
        }
    })
}

async fn read_body(mut body: Incoming) -> hyper::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        if let Some(data) = frame?.data_ref() {
            bytes.extend_from_slice(data);
        }
    }
    Ok(bytes)
}

/// The failure of the connection behind an error, such as a TLS alert or an early end. hyper's own message omits it.
pub(crate) fn io_cause(error: &hyper::Error) -> Option<&io::Error> {
    error.source()?.downcast_ref()
}

fn from_hyper(error: hyper::Error) -> WebError {
    let cause = io_cause(&error);
    let is_truncated = error.is_incomplete_message()
        || error.is_canceled()
        || cause.is_some_and(|cause| cause.kind() == io::ErrorKind::UnexpectedEof);
    match cause {
        _ if is_truncated => invalid("the response is truncated"),
        Some(cause) => io::Error::new(cause.kind(), cause.to_string()).into(),
        None => invalid(format!("invalid HTTP response: {error}")),
    }
}

fn invalid(reason: impl Into<String>) -> WebError {
    io::Error::new(io::ErrorKind::InvalidData, reason.into()).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    #[test]
    fn urls_are_parsed() {
        let parsed = |text| WebAddress::parse(text).map(|it| (it.server.to_string(), it.target));
        let both = |server: &str, target: &str| Some((server.to_owned(), target.to_owned()));
        assert_eq!(parsed("HTTPS://id.example/a/b?c=d#e"), both("id.example:443", "/a/b?c=d"));
        assert_eq!(parsed("http://[::1]:8080"), both("[::1]:8080", "/"));
        assert_eq!(parsed("http://[::1]?a"), both("[::1]:80", "/?a"));
        for bad in [
            "ftp://a/b",
            "a/b",
            "http:///b",
            "http://a:x/",
            "http://u:pw@a/",
            "http://a/b c",
            "http://a/\r\nb",
        ] {
            assert_eq!(parsed(bad), None, "{bad}");
        }
        let shown = WebAddress::parse("https://a:1/keys?secret").map(|it| it.to_string());
        assert_eq!(shown.as_deref(), Some("https://a:1/keys"));
    }

    /// The result of a request to an in-memory server that sends `response`, and then closes the connection if `closes`.
    async fn receive(response: &str, closes: bool) -> Result<Vec<u8>, WebError> {
        let [client, server] = Stream::pair();
        let serving = async {
            server.read_buf(&mut Vec::new()).await.expect("a request");
            server.write_all(response.as_bytes()).await.expect("the client is connected");
            if closes {
                server.finish().await.expect("the client is connected");
            }
        };
        tokio::join!(fetch(client, Request::default(), 1000), serving).0
    }

    #[tokio::test]
    async fn every_truncated_response_is_an_error() {
        for rest in [
            "Content-Length: 5\r\n\r\nhello",
            "transfer-encoding: chunked\r\n\r\n2\r\nhe\r\n3;x\r\nllo\r\n0\r\n\r\n",
        ] {
            let response = format!("HTTP/1.1 200 OK\r\n{rest}");
            assert_eq!(receive(&response, false).await.expect("complete"), b"hello");
            for end in 0..response.len() {
                let error = receive(&response[..end], true).await.expect_err("truncated");
                assert_eq!(error.to_string(), "the response is truncated", "{end}");
            }
        }
        assert_eq!(receive("HTTP/1.0 200 OK\r\n\r\nhello", true).await.expect("complete"), b"hello");
        let huge = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\nab";
        receive(huge, true).await.expect_err("truncated");
        let error = receive("SSH-2.0\r\n", false).await.expect_err("another protocol");
        assert!(error.to_string().starts_with("invalid HTTP response"), "{error}");
    }

    #[tokio::test]
    async fn other_statuses_are_errors_with_their_location_and_body() {
        let moved = receive("HTTP/1.1 302 Found\r\nLocation: /new\r\n\r\n", false).await.expect_err("302");
        assert!(moved.to_string().contains("302") && moved.to_string().contains("/new"), "{moved}");
        let missing = receive("HTTP/1.1 404 No\r\nContent-Length: 2\r\n\r\n{}", false).await;
        assert!(matches!(missing, Err(WebError::Status { status: 404, body, .. }) if body == b"{}"));
    }

    #[tokio::test]
    async fn interim_responses_are_skipped_and_count_towards_the_size_limit() {
        let hints = "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n";
        let after = async |count, rest: &str| receive(&(hints.repeat(count) + rest), true).await;
        assert_eq!(after(2, "HTTP/1.1 200 OK\r\n\r\nhi").await.expect("valid"), b"hi");
        after(1, "HTTP/1.1 2").await.expect_err("truncated");
        let missing = after(1, "HTTP/1.1 404 No\r\n\r\n").await;
        assert!(matches!(missing, Err(WebError::Status { status: 404, .. })));
        let endless = after(30, "HTTP/1.1 200 OK\r\n\r\n").await.expect_err("too many");
        assert_eq!(endless.to_string(), "the response exceeds 1000 bytes");
    }

    #[tokio::test]
    async fn a_request_larger_than_the_socket_buffers_is_sent_completely() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let authority = listener.local_addr().expect("its address");
        let body = "x".repeat(16 << 20);
        let expected = format!(
            "POST /a/%2E%2E?b HTTP/1.1\r\nHost: {authority}\r\nUser-Agent: zoolog\r\nAccept: */*\r\n\
             Connection: close\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let serving = async {
            let (mut socket, _) = listener.accept().await.expect("a client");
            let mut request = vec![0; expected.len()];
            socket.read_exact(&mut request).await.expect("a request");
            assert!(request == expected.as_bytes(), "{}", String::from_utf8_lossy(&request[..200]));
            socket.write_all(b"HTTP/1.1 200 OK\r\n\r\nok").await.expect("the client is connected");
        };
        let address = WebAddress::parse(&format!("http://{authority}/a/%2E%2E?b")).expect("an address");
        let request = address.request("POST", &[("Content-Type", "text/plain")], &body, None, 1000);
        assert_eq!(tokio::join!(request, serving).0.expect("a response"), b"ok");
    }

    #[tokio::test]
    async fn an_endless_response_is_aborted() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = format!("http://{}/keys", listener.local_addr().expect("its address"));
        let serving = async {
            let (mut socket, _) = listener.accept().await.expect("a client");
            let mut request = [0; 18];
            socket.read_exact(&mut request).await.expect("a request");
            assert_eq!(&request, b"GET /keys HTTP/1.1");
            socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.expect("it listens");
            while socket.write_all(&[b' '; 4096]).await.is_ok() {}
        };
        let address = WebAddress::parse(&address).expect("an address");
        let (got, ()) = tokio::join!(address.get(None, 10_000), serving);
        assert_eq!(got.expect_err("too long").to_string(), "the response exceeds 10000 bytes");
    }
}
