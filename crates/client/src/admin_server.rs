//! A client of a node's HTTP port and of Apache ZooKeeper's AdminServer.
//!
//! It uses HTTP/1.0, so a response is never chunked. Invariants: a body shorter than its `Content-Length` is an error,
//! and redirects are not followed.
use crate::{Access, Error, failover, framed, parse_servers};
use bytes::Bytes;
use net::Address;
use security::Secret;
use std::fmt;

/// The default of `admin.serverPort`.
const PORT_DEFAULT: u16 = 8080;
/// The largest response, which is also the largest snapshot that a node restores.
pub const BODY_BYTES_MAX: usize = 2 << 30;
const UPLOAD_CHUNK_BYTES: usize = 64 << 10;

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
    head: String,
}

impl Response {
    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }

    fn parse(bytes: Bytes) -> Result<Response, &'static str> {
        let invalid = "invalid HTTP response; check the port, and whether it requires https://";
        let end = bytes.windows(4).position(|it| it == b"\r\n\r\n").ok_or(invalid)?;
        let head = String::from_utf8_lossy(&bytes[..end]).into_owned();
        let status = head.strip_prefix("HTTP/").and_then(|it| it.split_whitespace().nth(1)?.parse().ok());
        let response = Response { status: status.ok_or(invalid)?, body: bytes.slice(end + 4..), head };
        match response.header("content-length").is_some_and(|it| it.parse() != Ok(response.body.len())) {
            true => Err("the response is truncated"),
            false => Ok(response),
        }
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
    pub async fn request(&self, path: &str, body: Option<&[u8]>) -> Result<Response, Error> {
        let AdminServer { address, access } = self;
        let (method, body) = body.map_or(("GET", &[][..]), |body| ("POST", body));
        let mut head =
            format!("{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Length: {}\r\n", body.len());
        if let Some(value) = access.login.as_ref().map(Secret::expose) {
            if value.contains(char::is_control) {
                return Err(Error::Settings("the credentials contain a control character".to_owned()));
            }
            head += &format!("Authorization: {value}\r\n");
        }
        head += "Content-Type: application/octet-stream\r\n\r\n";
        let stream = framed::connect(address, access).await?;
        let lost = |reason: String| Error::Lost { to: address.clone(), reason };
        let timed_out = |_| lost(format!("no response within {:?}", access.timeout));
        for chunk in [head.as_bytes()].into_iter().chain(body.chunks(UPLOAD_CHUNK_BYTES)) {
            // A server that rejects the request closes the connection early, and its response gives the reason.
            if tokio::time::timeout(access.timeout, stream.write_all(chunk))
                .await
                .map_err(timed_out)?
                .is_err()
            {
                break;
            }
        }
        let mut received = Vec::new();
        while received.len() <= BODY_BYTES_MAX {
            match tokio::time::timeout(access.timeout, stream.read_buf(&mut received))
                .await
                .map_err(timed_out)?
            {
                Ok(0) => {
                    return Response::parse(received.into()).map_err(|why| Error::incompatible(address, why));
                }
                Ok(_) => {}
                Err(error) => {
                    let complete = Response::parse(received.into())
                        .ok()
                        .filter(|it| it.header("content-length").is_some());
                    return complete.ok_or_else(|| lost(error.to_string()));
                }
            }
        }
        Err(Error::incompatible(address, format!("the response exceeds {BODY_BYTES_MAX} bytes")))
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

    #[test]
    fn every_truncated_response_is_an_error() {
        let whole = Bytes::from_static(b"HTTP/1.0 200 OK\r\nContent-Length: 3\r\n\r\nabc");
        assert_eq!(Response::parse(whole.clone()).map(|it| (it.status, it.body)), Ok((200, "abc".into())));
        assert!((0..whole.len()).all(|end| Response::parse(whole.slice(..end)).is_err()));
    }
}
