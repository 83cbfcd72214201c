//! Finds out which program runs on each server of the ensemble, and what the Apache servers serve.
//!
//! `guard` recognizes Apache ZooKeeper by its election port. A node responds to a query on the quorum port.
//!
//! Invariant: a survey sends nothing to the quorum port of an Apache server.
use super::guard::ApacheGuard;
use crate::node_query::{self, Reply};
use crate::settings::Settings;
use client::Access;
use client::zookeeper::four_letter_command;
use client::zookeeper::srvr::{ApacheServer, Mode};
use ensemble::{Member, Members, Role};
use net::{Address, Peers};
use std::sync::Arc;
use std::time::Duration;
use takeover::zookeeper::KnownZxids;
use tokio::task::JoinSet;

/// How long a client port may take to respond.
pub(super) const CLIENT_PORT_TIMEOUT: Duration = Duration::from_secs(2);

/// What runs on a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Apache(Service),
    Zoolog { is_serving: bool, is_migrating: bool },
    Down,
}

/// What a client port reveals of an Apache server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    Serving(ApacheServer),
    NotServing,
    /// The port is unknown, unreachable, or requires TLS.
    Unknown,
}

/// One member of the ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Server {
    pub(super) id: i32,
    pub(super) is_voter: bool,
    pub(super) state: State,
    /// What its node knows about Apache ZooKeeper's history, if it runs one.
    pub(super) known: KnownZxids,
}

impl Server {
    /// Whether it makes this a rolling migration.
    pub(super) fn is_migrating(&self) -> bool {
        matches!(self.state, State::Apache(_) | State::Zoolog { is_migrating: true, .. })
    }

    /// Whether it serves clients, or has seen Apache ZooKeeper serve them.
    pub(super) fn knows_served_zxid(&self) -> bool {
        self.served().is_some()
            || self.known.served > 0
            || matches!(self.state, State::Zoolog { is_serving: true, .. })
    }

    pub(super) fn is_apache(&self) -> bool {
        matches!(self.state, State::Apache(_))
    }

    /// Its state, if it is an Apache server that serves an ensemble's clients.
    pub(super) fn served(&self) -> Option<ApacheServer> {
        match self.state {
            State::Apache(Service::Serving(server)) if server.mode != Mode::Standalone => Some(server),
            _ => None,
        }
    }
}

/// The members of a node's configuration, and their client ports.
#[derive(Clone)]
pub(super) struct ClientPorts {
    pub(super) members: Members,
    pub(super) node_id: i32,
    /// This node's plaintext client port.
    own: Option<u16>,
}

impl ClientPorts {
    pub(super) fn of(settings: &Settings) -> ClientPorts {
        let config = settings.zookeeper.as_ref().filter(|it| it.has_client_port && it.client_port != 0);
        ClientPorts {
            members: super::members_of(settings),
            node_id: settings.ensemble.node_id,
            own: config.filter(|_| !settings.zookeeper_port_is_default).map(|it| it.client_port),
        }
    }

    /// The port in the member's entry, or else this node's. Servers on one host are assumed to number all their ports alike.
    pub(super) fn address(&self, id: i32) -> Option<Address> {
        let (member, own) = (self.members.get(id)?, self.members.get(self.node_id));
        let assumed = || match own.filter(|own| own.address.host == member.address.host) {
            Some(own) => u16::try_from(
                i32::from(self.own?) + i32::from(member.address.port) - i32::from(own.address.port),
            )
            .ok(),
            None => self.own,
        };
        let host =
            member.client_host.as_ref().filter(|host| !net::is_unspecified(host) && !net::is_loopback(host));
        Some(Address {
            host: host.unwrap_or(&member.address.host).clone(),
            port: member.client_port.or_else(assumed)?,
        })
    }

    /// The state of a server that runs Apache ZooKeeper; `None` if it does not.
    pub(super) async fn apache(&self, id: i32, guard: &ApacheGuard) -> Option<Service> {
        match guard.finds_apache(id).await {
            true => Some(ask(self.address(id)).await),
            false => None,
        }
    }
}

/// The response of a client port to `srvr`; empty if there is none.
pub(super) async fn srvr(address: Option<Address>) -> String {
    let Some(address) = address else { return String::new() };
    let access = Access { tls: None, login: None, timeout: CLIENT_PORT_TIMEOUT };
    four_letter_command(&address, &access, "srvr").await.unwrap_or_default()
}

/// The state of the Apache server on a client port.
pub(super) async fn ask(address: Option<Address>) -> Service {
    let response = srvr(address).await;
    match ApacheServer::parse(&response) {
        Some(server) => Service::Serving(server),
        None if response.contains("not currently serving") || response.contains("Mode: read-only") => {
            Service::NotServing
        }
        None => Service::Unknown,
    }
}

/// Queries the other members.
#[derive(Clone)]
pub(super) struct Surveyor {
    pub(super) ports: ClientPorts,
    pub(super) peers: Peers,
    pub(super) guard: Arc<ApacheGuard>,
}

impl Surveyor {
    /// All members except this node.
    pub(super) async fn others(&self) -> Vec<Server> {
        self.probes().join_all().await
    }

    /// The servers that run Apache ZooKeeper or are migrating. Clients may be waiting, so it returns as soon as the last of them
    /// knows what was served.
    pub(super) async fn find_migration(&self) -> Vec<Server> {
        let (mut probes, mut found) = (self.probes(), Vec::new());
        while !found.last().is_some_and(Server::knows_served_zxid)
            && let Some(server) = probes.join_next().await
        {
            found.extend(server.ok().filter(Server::is_migrating));
        }
        found
    }

    /// The replies of the other members' quorum ports.
    pub(super) async fn replies(&self) -> Vec<Reply> {
        let queries: JoinSet<Reply> = self.other_members().map(|(_, member)| self.query(member)).collect();
        queries.join_all().await
    }

    fn other_members(&self) -> impl Iterator<Item = (i32, &Member)> {
        self.ports.members.iter().filter(|(id, _)| *id != self.ports.node_id)
    }

    /// The query names this node, so that the receiver stops taking it for an Apache server.
    fn query(&self, member: &Member) -> impl Future<Output = Reply> + use<> {
        node_query::query(self.peers.clone(), member.address.clone(), vec![self.ports.node_id])
    }

    fn probes(&self) -> JoinSet<Server> {
        self.other_members().map(|(id, member)| self.clone().probe(id, member.clone())).collect()
    }

    async fn probe(self, id: i32, member: Member) -> Server {
        let mut known = KnownZxids::default();
        let state = match self.ports.apache(id, &self.guard).await {
            Some(service) => State::Apache(service),
            None => match self.query(&member).await {
                Reply::Report(report) => {
                    known = KnownZxids {
                        converted: report.converted_apache_zxid,
                        served: report.served_apache_zxid,
                    };
                    State::Zoolog { is_serving: report.is_serving, is_migrating: report.is_migrating }
                }
                Reply::Refused | Reply::Silent => State::Down,
            },
        };
        Server { id, is_voter: member.role == Role::Participant, state, known }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_port_is_that_of_the_entry_or_follows_from_this_node() {
        let entries = "server.1=a:2888:3888\nserver.2=a:2889:3889\nserver.3=b:2890:3890\nserver.4=c:2888:3888;0.0.0.0:2200\n";
        let ports = ClientPorts { members: Members::read(entries.as_bytes()).0, node_id: 1, own: Some(2181) };
        assert_eq!(
            [2, 3, 4].map(|id| ports.address(id).unwrap().to_string()),
            ["a:2182", "b:2181", "c:2200"]
        );
        assert_eq!(ClientPorts { own: None, ..ports }.address(3), None);
    }
}
