//! Single HTTP/1.1 requests to a configured URL, such as a schema registry or the keys of an OAuth service.
//!
//! reqwest sends them, with the same TLS configuration as all other connections, and through the proxy that the environment names.
//!
//! Invariants: no larger body is read than the caller allows. Redirects are not followed. A truncated body is an error. A request to a
//! loopback address never goes to a proxy.
use net::TlsClient;
use reqwest::header::{CONNECTION, CONTENT_LENGTH, LOCATION};
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use std::error::Error;
use std::time::Duration;
use std::{fmt, io, iter};

/// The time limit of [`WebAddress::get`], including the connection.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How many headers a response may have.
pub(crate) const HEADERS_MAX: usize = 128;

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

/// Keeps only the causes. The two outermost errors name just the URL, which may hold a secret, and the phase of the request.
impl From<reqwest::Error> for WebError {
    fn from(error: reqwest::Error) -> WebError {
        let error = error.without_url();
        let chain =
            Vec::from_iter(iter::successors(Some(&error as &(dyn Error + 'static)), |it| (*it).source()));
        let causes = chain[(chain.len() - 1).min(2)..].iter().map(|it| net::describe_error(*it));
        io::Error::other(causes.collect::<Vec<_>>().join(": ")).into()
    }
}

/// An `http://` or `https://` URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebAddress {
    url: Url,
    allows_proxy: bool,
}

impl WebAddress {
    /// Parses a URL; `None` if it is invalid or contains credentials.
    pub fn parse(text: &str) -> Option<WebAddress> {
        let url = Url::parse(text).ok()?;
        // The parser repairs a URL as browsers do: it would drop a line break, and take the path for a missing host.
        let is_exact =
            text.bytes().all(|it| it.is_ascii_graphic()) && !text.split_once("://")?.1.starts_with('/');
        let is_valid =
            is_exact && ["http", "https"].contains(&url.scheme()) && !url.authority().contains('@');
        is_valid.then_some(WebAddress { url, allows_proxy: true })
    }

    /// This URL with a path and query appended, for a server that is reached without a proxy. `None` if the server would get another
    /// path, as it would for one with the segment `..`.
    pub(crate) fn direct(&self, target: &str) -> Option<WebAddress> {
        let url = Url::parse(&format!("{}{target}", self.url.as_str().trim_end_matches('/'))).ok()?;
        let is_unchanged = target.starts_with('/') && url.path().ends_with(target.split('?').next()?);
        is_unchanged.then_some(WebAddress { url, allows_proxy: false })
    }

    /// Whether it begins with `https://`.
    pub fn is_encrypted(&self) -> bool {
        self.url.scheme() == "https"
    }

    /// The server's name in lower case, or its address.
    pub fn host(&self) -> &str {
        self.url.host_str().unwrap_or_default().trim_matches(['[', ']'])
    }

    /// Fetches the document. `tls` provides the trusted certificates for HTTPS.
    ///
    /// # Errors
    /// The server is unreachable or untrusted, times out, returns a status other than 200, or sends a body above `bytes_max`.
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
        let mut client = Client::builder()
            .user_agent("zoolog")
            .redirect(Policy::none())
            .http1_only()
            .http1_title_case_headers()
            .http1_max_headers(HEADERS_MAX);
        if !self.allows_proxy || net::is_loopback(self.host()) {
            client = client.no_proxy();
        }
        let client = match tls {
            Some(tls) => client.tls_backend_preconfigured(tls.config().await),
            None => client.tls_certs_only([]),
        };
        let verb = method.parse::<reqwest::Method>().map_err(io::Error::other)?;
        let mut request = client.build()?.request(verb, self.url.clone()).header(CONNECTION, "close");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if method != "GET" {
            request = request.header(CONTENT_LENGTH, body.len()).body(body.to_owned());
        }
        let (mut response, mut body) = (request.send().await?, Vec::new());
        let status = response.status();
        while !status.is_redirection()
            && let Some(chunk) = response.chunk().await?
        {
            if body.len() + chunk.len() > bytes_max {
                return Err(io::Error::other(format!("the response exceeds {bytes_max} bytes")).into());
            }
            body.extend_from_slice(&chunk);
        }
        let location =
            response.headers().get(LOCATION).map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned());
        if status == 200 {
            Ok(body)
        } else {
            Err(WebError::Status { status: status.as_u16(), location, body })
        }
    }
}

/// Without the query, which may hold a secret.
impl fmt::Display for WebAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.url.scheme(), self.url.authority(), self.url.path())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    #[test]
    fn urls_are_parsed() {
        let parsed = |text| WebAddress::parse(text).map(|it| format!("{} {}", it.host(), it.url));
        assert_eq!(parsed("HTTPS://id.example/a/b?c=d").unwrap(), "id.example https://id.example/a/b?c=d");
        assert_eq!(parsed("http://[::1]:8080").unwrap(), "::1 http://[::1]:8080/");
        assert_eq!(parsed("http://[::1]?a").unwrap(), "::1 http://[::1]/?a");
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
    fn an_appended_path_is_never_changed() {
        let base = WebAddress::parse("http://a/registry/").expect("an address");
        assert_eq!(base.direct("/config/a%2Fb?c").unwrap().url.as_str(), "http://a/registry/config/a%2Fb?c");
        for path in ["/config/.", "/config/%2E%2E?a", "/subjects/../versions", "/a\\b", "config"] {
            assert_eq!(base.direct(path), None, "{path}");
        }
    }

    /// The result of a request to a server that sends `response`, and then closes the connection if `closes`.
    async fn receive(response: &str, closes: bool) -> Result<Vec<u8>, WebError> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}/?secret", listener.local_addr().expect("its address"));
        let serving = async {
            let (mut socket, _) = listener.accept().await.expect("a client");
            socket.read_buf(&mut Vec::with_capacity(1000)).await.expect("a request");
            socket.write_all(response.as_bytes()).await.expect("the client is connected");
            (!closes).then_some(socket)
        };
        let address = WebAddress::parse(&url).expect("an address");
        tokio::join!(address.get(None, 1000), serving).0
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
                assert!(
                    matches!(&error, WebError::Io(it) if !it.to_string().contains("secret")),
                    "{end}: {error}"
                );
            }
        }
        assert_eq!(receive("HTTP/1.0 200 OK\r\n\r\nhello", true).await.expect("complete"), b"hello");
        let huge = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\nab";
        receive(huge, true).await.expect_err("truncated");
        let error = receive("SSH-2.0\r\n", false).await.expect_err("another protocol");
        assert!(error.to_string().starts_with("invalid HTTP"), "{error}");
    }

    #[tokio::test]
    async fn other_statuses_are_errors_with_their_location_and_body() {
        let moved = receive("HTTP/1.1 302 Found\r\nLocation: /new\r\n\r\n", false).await.expect_err("302");
        assert!(moved.to_string().contains("302") && moved.to_string().contains("/new"), "{moved}");
        let missing = receive("HTTP/1.1 404 No\r\nContent-Length: 2\r\n\r\n{}", false).await;
        assert!(matches!(missing, Err(WebError::Status { status: 404, body, .. }) if body == b"{}"));
    }

    #[tokio::test]
    async fn interim_responses_are_skipped() {
        let hints = "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n";
        let after = async |count, rest: &str| receive(&(hints.repeat(count) + rest), true).await;
        assert_eq!(after(2, "HTTP/1.1 200 OK\r\n\r\nhi").await.expect("valid"), b"hi");
        after(1, "HTTP/1.1 2").await.expect_err("truncated");
        let missing = after(1, "HTTP/1.1 404 No\r\n\r\n").await;
        assert!(matches!(missing, Err(WebError::Status { status: 404, .. })));
    }

    #[tokio::test]
    async fn a_request_larger_than_the_socket_buffers_is_sent_completely() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let authority = listener.local_addr().expect("its address");
        let body = "x".repeat(16 << 20);
        let expected = format!(
            "POST /a/%2F?b HTTP/1.1\r\nConnection: close\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\
             Accept: */*\r\nUser-Agent: zoolog\r\nHost: {authority}\r\n\r\n{body}",
            body.len()
        );
        let serving = async {
            let (mut socket, _) = listener.accept().await.expect("a client");
            let mut request = vec![0; expected.len()];
            socket.read_exact(&mut request).await.expect("a request");
            assert!(request == expected.as_bytes(), "{}", String::from_utf8_lossy(&request[..200]));
            socket.write_all(b"HTTP/1.1 200 OK\r\n\r\nok").await.expect("the client is connected");
        };
        let address = WebAddress::parse(&format!("http://{authority}/a/%2F?b")).expect("an address");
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
