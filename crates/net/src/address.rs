//! A node's listener address, and its syntax in files and on the command line: `host:port`, `[IPv6 address]:port`.
use std::fmt;

/// The loopback host name.
pub const LOCAL_HOST: &str = "localhost";

/// Where a node listens for the Kafka protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Address {
    /// A host name or an address.
    pub host: String,
    pub port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// Parses `host:port`, with an IPv6 address in brackets. `None` if the syntax is invalid or the port is 0.
pub fn parse_address(text: &str) -> Option<Address> {
    let (host, port) = text.trim().rsplit_once(':')?;
    let port = port.parse().ok().filter(|port| *port != 0)?;
    Some(Address { host: parse_host(host)?, port })
}

/// Reads a host: a name, an IPv4 address, or an IPv6 address in brackets.
pub fn parse_host(text: &str) -> Option<String> {
    let host = match text.strip_prefix('[') {
        Some(inner) => inner.strip_suffix(']').filter(|inner| inner.contains(':'))?,
        None if text.contains(':') => return None,
        None => text,
    };
    let is_host = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_' | ':' | '%');
    (!host.is_empty() && host.chars().all(is_host)).then(|| host.to_owned())
}

/// Whether a host is the wildcard address.
pub fn is_unspecified(host: &str) -> bool {
    host.parse().is_ok_and(|address: std::net::IpAddr| address.is_unspecified())
}

/// Whether a host is a loopback name or address.
pub fn is_loopback(host: &str) -> bool {
    host == LOCAL_HOST || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_and_ports() {
        let parsed = |text: &str| parse_address(text).map(|address| (address.host, address.port));
        assert_eq!(parsed("zk1.example:9092"), Some(("zk1.example".to_owned(), 9092)));
        assert_eq!(parsed(" [fe80::1%eth0]:1 "), Some(("fe80::1%eth0".to_owned(), 1)));
        for bad in ["", "host", "host:", ":9092", "host:0", "host:65536", "::1:9092", "[host]:1", "a b:1"] {
            assert_eq!(parsed(bad), None, "{bad}");
        }
    }

    #[test]
    fn loopback_hosts_are_recognized() {
        assert!(is_loopback("localhost") && is_loopback("127.0.0.3") && is_loopback("::1"));
        assert!(!is_loopback("0.0.0.0") && !is_loopback("node"));
    }

    #[test]
    fn wildcard_addresses_are_recognized() {
        assert!(is_unspecified("0.0.0.0") && is_unspecified("::"));
        assert!(!is_unspecified("127.0.0.1") && !is_unspecified("localhost"));
    }
}
