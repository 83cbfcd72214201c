//! A `server.N` entry, as used in zoo.cfg, reconfig requests and `/zookeeper/config`.
//!
//! Invariant: a [`Member`] is formatted like ZooKeeper's `QuorumPeer.QuorumServer`.
use net::{Address, parse_host};
use std::fmt;

/// The syntax of an entry.
const FORM: &str = "host:port:electionPort[:participant|:observer][;[clientAddress:]clientPort], with several hosts separated by |";

/// The election port of a member without an entry. Nothing listens on it, but clients reject an entry that has none.
const ELECTION_PORT: u16 = 3888;

/// Whether a member votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A voter.
    Participant,
    /// A member that replicates the log but does not vote.
    Observer,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Participant => "participant",
            Role::Observer => "observer",
        })
    }
}

/// One `server.N` entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The host and first port, on which the member serves its peers with the Kafka protocol. If several hosts are listed, the
    /// first is used.
    pub address: Address,
    /// The second port. Nothing listens on it, because elections use the first port.
    pub election_port: u16,
    /// Whether it votes.
    pub role: Role,
    /// The optional client address at the end of the entry.
    pub client_host: Option<String>,
    /// The optional client port at the end of the entry.
    pub client_port: Option<u16>,
    /// Whether the entry lists more than one host.
    pub has_alternatives: bool,
}

impl Member {
    /// A voter of which only the quorum address is known.
    pub fn at(address: Address) -> Member {
        // ZooKeeper's clients reject an entry whose two ports are equal.
        let election_port = if address.port == ELECTION_PORT { ELECTION_PORT + 1 } else { ELECTION_PORT };
        Member {
            address,
            election_port,
            role: Role::Participant,
            client_host: None,
            client_port: None,
            has_alternatives: false,
        }
    }

    /// Parses the value of an entry. The error describes the valid syntax.
    pub fn parse(text: &str) -> Result<Member, String> {
        let form = || FORM.to_owned();
        let mut parts = text.split(';').map(str::trim);
        let servers = parts.next().unwrap_or_default();
        let client = parts.next().filter(|part| !part.is_empty());
        if parts.next().is_some_and(|secure| !secure.is_empty()) {
            return Err(format!(
                "{FORM}; a TLS client port is not supported in a server entry, use secureClientPort"
            ));
        }
        let mut hosts = servers.split('|').map(parse_server);
        let (address, election_port, role) = hosts.next().flatten().ok_or_else(form)?;
        let alternatives: Vec<_> = hosts.collect::<Option<_>>().ok_or_else(form)?;
        let (client_host, client_port) = match client {
            Some(client) => parse_client(client).ok_or_else(form)?,
            None => (None, None),
        };
        let has_alternatives = !alternatives.is_empty();
        Ok(Member { address, election_port, role, client_host, client_port, has_alternatives })
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.address, self.election_port, self.role)?;
        let Some(port) = self.client_port else { return Ok(()) };
        let host = self.client_host.clone().unwrap_or_else(|| "0.0.0.0".to_owned());
        write!(f, ";{}", Address { host, port })
    }
}

/// Parses `host:port:electionPort[:role]`.
fn parse_server(text: &str) -> Option<(Address, u16, Role)> {
    let (address, role) = match text.trim().rsplit_once(':') {
        Some((address, last)) if last.parse::<u16>().is_err() => (address, parse_role(last)?),
        _ => (text.trim(), Role::Participant),
    };
    let (rest, election_port) = address.rsplit_once(':')?;
    let (host, port) = rest.rsplit_once(':')?;
    let port = port.parse().ok().filter(|port| *port != 0)?;
    Some((Address { host: parse_host(host)?, port }, election_port.parse().ok()?, role))
}

fn parse_role(text: &str) -> Option<Role> {
    match text.trim().to_ascii_lowercase().as_str() {
        "participant" => Some(Role::Participant),
        "observer" => Some(Role::Observer),
        _ => None,
    }
}

/// Parses `[host:]port`.
fn parse_client(text: &str) -> Option<(Option<String>, Option<u16>)> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) => (Some(parse_host(host)?), port),
        None => (None, text),
    };
    Some((host, Some(port.parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(text: &str) -> Member {
        Member::parse(text).unwrap_or_else(|allowed| panic!("{text}: {allowed}"))
    }

    #[test]
    fn an_entry_has_a_host_and_two_ports() {
        let plain = member("zk1.example:2888:3888");
        assert_eq!((plain.address.to_string().as_str(), plain.election_port), ("zk1.example:2888", 3888));
        assert_eq!((plain.role, plain.client_port), (Role::Participant, None));
        assert_eq!(member("[::1]:2888:3888:OBSERVER").role, Role::Observer);
        assert_eq!(member("[::1]:2888:3888").address.host, "::1");
    }

    #[test]
    fn an_entry_may_end_with_a_client_address() {
        let with_host = member("h:1:2:participant;127.0.0.1:2191");
        assert_eq!(
            (with_host.client_host.as_deref(), with_host.client_port),
            (Some("127.0.0.1"), Some(2191))
        );
        let port_only = member("h:1:2;2191;");
        assert_eq!((port_only.client_host, port_only.client_port), (None, Some(2191)));
        assert_eq!(member("h:1:2;[::1]:5").client_host.as_deref(), Some("::1"));
    }

    #[test]
    fn the_first_of_several_hosts_is_used() {
        let several = member("a:1:2|b:3:4");
        assert_eq!((several.address.to_string().as_str(), several.has_alternatives), ("a:1", true));
    }

    #[test]
    fn a_member_is_formatted_as_in_zookeeper() {
        assert_eq!(member("h:1:2").to_string(), "h:1:2:participant");
        assert_eq!(member("h:1:2:observer;5").to_string(), "h:1:2:observer;0.0.0.0:5");
        assert_eq!(member("[::1]:1:2;[::]:5").to_string(), "[::1]:1:2:participant;[::]:5");
    }

    #[test]
    fn a_voter_without_an_entry_has_two_different_ports() {
        let at = |port| Member::at(Address { host: "h".to_owned(), port }).to_string();
        assert_eq!(
            (at(9092).as_str(), at(3888).as_str()),
            ("h:9092:3888:participant", "h:3888:3889:participant")
        );
    }

    #[test]
    fn the_error_for_an_invalid_entry_describes_the_syntax() {
        for bad in [
            "",
            "h",
            "h:1",
            "h:1:x:participant",
            "h:1:2:voter",
            ":1:2",
            "h:0:2",
            "h:1:2|b",
            "h:1:2;x",
            "::1:1:2",
        ] {
            let refused = Member::parse(bad).expect_err(bad);
            assert!(refused.contains("host:port:electionPort"), "{bad}: {refused}");
        }
        assert!(Member::parse("h:1:2;5;6").expect_err("secure").contains("TLS"));
    }
}
