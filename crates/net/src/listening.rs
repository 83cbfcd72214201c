//! The listening sockets of a port: one dual-stack socket where the host supports it, and two for `localhost`, which some clients
//! resolve to 127.0.0.1 and others to ::1.
//!
//! Invariant: the second socket has the same port as the first. A host without IPv6 has one socket.
use crate::LOCAL_HOST;
use base::Descriptors;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::{TcpListener, TcpStream};

/// The sockets of one port: one, or two at `localhost`.
#[derive(Debug)]
pub struct Sockets<S> {
    first: S,
    second: Option<S>,
}

impl<S> From<S> for Sockets<S> {
    fn from(socket: S) -> Sockets<S> {
        Sockets { first: socket, second: None }
    }
}

impl<S> Sockets<S> {
    /// Binds a port on `host`, or on all interfaces. `address` returns a socket's local address.
    pub async fn open(
        host: Option<&str>,
        port: u16,
        open: impl Fn(SocketAddr) -> io::Result<S>,
        address: impl Fn(&S) -> io::Result<SocketAddr>,
    ) -> io::Result<Sockets<S>> {
        let Some(host) = host else {
            // One IPv6 socket accepts both address families. A host without IPv6 gets an IPv4 socket.
            let socket = match open(SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))) {
                Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                    open(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)))
                }
                outcome => outcome,
            };
            return socket.map(Sockets::from);
        };
        if host.eq_ignore_ascii_case(LOCAL_HOST) {
            return Sockets::at_localhost(port, open, address);
        }
        let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve");
        for address in tokio::net::lookup_host((host, port)).await? {
            match open(address) {
                Ok(socket) => return Ok(socket.into()),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Binds a port on both addresses of `localhost`. `address` returns a socket's local address.
    fn at_localhost(
        port: u16,
        open: impl Fn(SocketAddr) -> io::Result<S>,
        address: impl Fn(&S) -> io::Result<SocketAddr>,
    ) -> io::Result<Sockets<S>> {
        let first = match open(SocketAddr::from((Ipv4Addr::LOCALHOST, port))) {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                return open(SocketAddr::from((Ipv6Addr::LOCALHOST, port))).map(Sockets::from);
            }
            outcome => outcome?,
        };
        let twin = SocketAddr::from((Ipv6Addr::LOCALHOST, address(&first)?.port()));
        let second = match open(twin) {
            Ok(socket) => Some(socket),
            Err(error) => {
                if error.kind() == io::ErrorKind::AddrInUse {
                    tracing::warn!(
                        "{twin} is in use: clients that resolve localhost to {} will reach another process",
                        twin.ip()
                    );
                }
                None
            }
        };
        Ok(Sockets { first, second })
    }

    /// The socket whose address is reported.
    pub fn first(&self) -> &S {
        &self.first
    }

    /// Applies `step` to each socket.
    ///
    /// # Errors
    /// The first error of `step`.
    pub fn try_map<T>(self, step: impl Fn(S) -> io::Result<T>) -> io::Result<Sockets<T>> {
        Ok(Sockets { first: step(self.first)?, second: self.second.map(step).transpose()? })
    }
}

impl Sockets<TcpListener> {
    /// Accepts the next connection on any of the sockets. Cancel safe.
    ///
    /// # Errors
    /// The accept call failed, or the connection was closed because the remaining descriptors are reserved for files.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let (socket, remote) = match &self.second {
            None => self.first.accept().await,
            Some(second) => tokio::select! {
                accepted = self.first.accept() => accepted,
                accepted = second.accept() => accepted,
            },
        }?;
        if Descriptors::of_process().is_reserved(&socket) {
            return Err(io::Error::other(format!(
                "too many open files: rejecting {remote} because the remaining file descriptors are reserved for logs; raise the limit (ulimit -n, LimitNOFILE)"
            )));
        }
        Ok((socket, remote))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listen(address: SocketAddr) -> io::Result<TcpListener> {
        let socket = std::net::TcpListener::bind(address)?;
        socket.set_nonblocking(true)?;
        TcpListener::from_std(socket)
    }

    #[tokio::test]
    async fn both_addresses_of_localhost_lead_to_the_same_port() {
        let sockets = Sockets::at_localhost(0, listen, TcpListener::local_addr).expect("a free port");
        let first = sockets.first().local_addr().expect("an address");
        assert!(first.ip().is_loopback());
        let second = sockets.second.as_ref().map(|socket| socket.local_addr().expect("an address"));
        assert!(second.is_none_or(|second| second.ip().is_loopback() && second.port() == first.port()));
        for address in [Some(first), second].into_iter().flatten() {
            let client = TcpStream::connect(address);
            let (client, accepted) = tokio::join!(client, sockets.accept());
            let (client, (_, remote)) = (client.expect("it is open"), accepted.expect("it came"));
            assert_eq!(client.local_addr().expect("an address"), remote);
        }
    }

    #[tokio::test]
    async fn a_port_in_use_is_an_error() {
        let taken = Sockets::at_localhost(0, listen, TcpListener::local_addr).expect("a free port");
        let port = taken.first().local_addr().expect("an address").port();
        let error = Sockets::at_localhost(port, listen, TcpListener::local_addr).expect_err("it is taken");
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}
