//! Fetches one small document from a configured HTTP server, such as the keys of an OAuth provider.
//!
//! Invariants: a request takes at most [`TIMEOUT`] and as much memory as the caller allows. Only the configured server is
//! contacted, so a redirect is an error. A partial document is never returned.
use crate::calls::connect;
use crate::{Address, Stream, TlsClient, parse_address, parse_host};
use httparse::Status;
use std::time::Duration;
use std::{fmt, io};

/// The timeout for the whole request.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of response headers.
const HEADERS_MAX: usize = 128;
/// How many interim (1xx) responses may precede the final one.
const INTERIM_RESPONSES_MAX: usize = 16;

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
        tokio::time::timeout(TIMEOUT, self.request("GET", "", b"", tls, bytes_max))
            .await
            .map_err(io::Error::from)?
    }

    /// Sends any request. Each line of `headers` ends with CRLF. The caller applies a timeout.
    ///
    /// # Errors
    /// As for [`WebAddress::get`].
    pub async fn request(
        &self,
        method: &str,
        headers: &str,
        body: &[u8],
        tls: Option<&TlsClient>,
        bytes_max: usize,
    ) -> Result<Vec<u8>, WebError> {
        let socket = connect(&self.server).await?;
        let stream = match (self.is_encrypted, tls) {
            (false, _) => Stream::from(socket),
            (true, Some(tls)) => Stream::from(tls.connect(socket, &self.server.host).await?),
            (true, None) => return Err(io::Error::other("no CA is trusted").into()),
        };
        let WebAddress { target, authority, .. } = self;
        let length =
            if method == "GET" { String::new() } else { format!("Content-Length: {}\r\n", body.len()) };
        let request = format!(
            "{method} {target} HTTP/1.1\r\nHost: {authority}\r\nUser-Agent: zoolog\r\nAccept: */*\r\nConnection: close\r\n{headers}{length}\r\n"
        );
        stream.write_all(&[request.as_bytes(), body].concat()).await?;
        let mut answer = Vec::new();
        loop {
            let has_ended = stream.read_buf(&mut answer).await? == 0;
            if answer.len() > bytes_max {
                return Err(invalid(format!("the response exceeds {bytes_max} bytes")));
            }
            match document(&answer, has_ended)? {
                Some(document) => return Ok(document),
                None if has_ended => return Err(invalid("the response is truncated")),
                None => {}
            }
        }
    }
}

/// Without the query, which may hold a secret.
impl fmt::Display for WebAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_encrypted { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.authority, self.target.split('?').next().unwrap_or_default())
    }
}

/// The body of a response; `None` if it is incomplete.
fn document(answer: &[u8], has_ended: bool) -> Result<Option<Vec<u8>>, WebError> {
    let answer = skip_interim_responses(answer);
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Response::new(&mut headers);
    let parsed = head.parse(answer).map_err(|error| invalid(format!("invalid HTTP response: {error}")))?;
    let Status::Complete(head_bytes) = parsed else { return Ok(None) };
    let header = |name: &str| {
        let found = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        Some(String::from_utf8_lossy(found.value).trim().to_owned())
    };
    let body = &answer[head_bytes..];
    let body = match header("content-length") {
        _ if header("transfer-encoding").is_some() => chunks(body)?,
        Some(length) => body
            .get(..length.parse().map_err(|_| invalid("invalid Content-Length in the response"))?)
            .map(<[u8]>::to_vec),
        None => has_ended.then(|| body.to_vec()),
    };
    // The body of an error is awaited only if its end is marked.
    let is_pending =
        body.is_none() && !has_ended && header("content-length").or(header("transfer-encoding")).is_some();
    match head.code.filter(|status| *status != 200 && !is_pending) {
        Some(status) => {
            Err(WebError::Status { status, location: header("location"), body: body.unwrap_or_default() })
        }
        None => Ok(body),
    }
}

/// Skips complete 1xx responses (RFC 9110, 15.2). After 101 the connection no longer carries HTTP.
fn skip_interim_responses(mut response: &[u8]) -> &[u8] {
    for _ in 0..INTERIM_RESPONSES_MAX {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut head = httparse::Response::new(&mut headers);
        match (head.parse(response), head.code) {
            (Ok(Status::Complete(length)), Some(100 | 102..=199)) => response = &response[length..],
            _ => break,
        }
    }
    response
}

/// Decodes a chunked body; `None` if it is incomplete.
fn chunks(mut body: &[u8]) -> Result<Option<Vec<u8>>, WebError> {
    let mut document = Vec::new();
    loop {
        let size =
            httparse::parse_chunk_size(body).map_err(|_| invalid("invalid chunk size in the response"))?;
        let Status::Complete((skipped, size)) = size else { return Ok(None) };
        if size == 0 {
            return Ok(Some(document));
        }
        let size = usize::try_from(size).unwrap_or(usize::MAX);
        let Some((chunk, [_, _, rest @ ..])) = body[skipped..].split_at_checked(size) else {
            return Ok(None);
        };
        document.extend_from_slice(chunk);
        body = rest;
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

    #[test]
    fn a_partial_document_is_never_returned() {
        for rest in [
            "Content-Length: 5\r\n\r\nhello",
            "transfer-encoding: chunked\r\n\r\n2\r\nhe\r\n3;x\r\nllo\r\n0\r\n",
        ] {
            let answer = format!("HTTP/1.1 200 OK\r\n{rest}").into_bytes();
            assert_eq!(document(&answer, false).expect("good").as_deref(), Some(&b"hello"[..]));
            for end in 0..answer.len() {
                assert_eq!(document(&answer[..end], true).expect("good so far"), None, "{end}");
            }
        }
        let until_closed = b"HTTP/1.0 200 OK\r\n\r\nhello";
        assert_eq!(document(until_closed, false).expect("good"), None);
        assert_eq!(document(until_closed, true).expect("good").as_deref(), Some(&b"hello"[..]));
        let moved =
            document(b"HTTP/1.1 302 Found\r\nLocation: /new\r\n\r\n", false).expect_err("not followed");
        assert!(moved.to_string().contains("302") && moved.to_string().contains("/new"), "{moved}");
        let huge = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\nab";
        assert_eq!(document(huge, false).expect("good so far"), None);
    }

    #[test]
    fn interim_responses_are_skipped_and_the_final_status_is_typed() {
        let hints = "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n";
        let after = |count, rest: &str| document((hints.repeat(count) + rest).as_bytes(), true);
        assert_eq!(after(2, "HTTP/1.1 200 OK\r\n\r\nhi").expect("valid"), Some(b"hi".to_vec()));
        assert_eq!(after(1, "HTTP/1.1 2").expect("incomplete"), None);
        assert!(matches!(after(1, "HTTP/1.1 404 No\r\n\r\n"), Err(WebError::Status { status: 404, .. })));
        assert!(after(INTERIM_RESPONSES_MAX + 1, "").is_err());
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
