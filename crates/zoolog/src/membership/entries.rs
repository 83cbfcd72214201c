//! Derives a server's own `server.N` entries from the committed membership.
//!
//! IDs and roles always come from the membership. Addresses do too, except where the server could not restart with them: `/zookeeper/config`
//! keeps the old addresses when an operator moves a server by editing files, or restores a backup on other hosts.
//!
//! Invariant: a reconfig neither opens a client port on a server that has none nor widens an address that only `clientPortAddress` sets.
use ensemble::{Member, MemberList, Members, Role};
use net::is_unspecified;
use std::collections::BTreeSet;

/// Where a server listens for ZooKeeper clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClientAddress {
    /// `None` is all interfaces.
    pub(super) host: Option<String>,
    pub(super) port: u16,
}

impl ClientAddress {
    pub(super) fn of(member: &Member) -> Option<ClientAddress> {
        let host = member.client_host.clone().filter(|host| !is_unspecified(host));
        Some(ClientAddress { host, port: member.client_port? })
    }
}

/// The entries that a server's files should contain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entries {
    pub(super) node_id: i32,
    pub(super) version: i64,
    pub(super) members: Members,
    /// The server's own entry. A server that is not a member keeps one as an observer, so that it can restart.
    pub(super) own: Option<Member>,
    /// Where the server should listen for clients.
    pub(super) client: Option<ClientAddress>,
}

/// Combines the entries that the server started with and each committed membership.
pub(super) struct Resolver {
    node_id: i32,
    configured: Members,
    /// The first membership since startup.
    first: Option<Members>,
    /// The servers whose addresses a reconfig has set since then.
    reconfigured: BTreeSet<i32>,
    own: Option<Member>,
    client: Option<ClientAddress>,
}

impl Resolver {
    pub(super) fn new(node_id: i32, configured: Members, client: Option<ClientAddress>) -> Resolver {
        let own = configured.get(node_id).cloned();
        Resolver { node_id, configured, first: None, reconfigured: BTreeSet::new(), own, client }
    }

    pub(super) fn resolve(&mut self, list: &MemberList) -> Entries {
        let first = self.first.get_or_insert_with(|| list.members.clone());
        let addresses = |member: &Member| (member.address.clone(), ClientAddress::of(member));
        let changed = list
            .members
            .iter()
            .filter(|(id, member)| first.get(*id).map(addresses) != Some(addresses(member)));
        self.reconfigured.extend(changed.map(|(id, _)| id));
        match list.members.get(self.node_id) {
            Some(committed) => self.update_own(self.entry(self.node_id, committed, list)),
            None => self.own.iter_mut().for_each(|own| own.role = Role::Observer),
        }
        let entry = |(id, committed)| match &self.own {
            Some(own) if id == self.node_id => (id, own.clone()),
            _ => (id, self.entry(id, committed, list)),
        };
        Entries {
            node_id: self.node_id,
            version: list.version,
            members: list.members.iter().map(entry).collect(),
            own: self.own.clone(),
            client: self.client.clone(),
        }
    }

    fn entry(&self, id: i32, committed: &Member, list: &MemberList) -> Member {
        let mut entry = committed.clone();
        let Some(local) = self.configured.get(id).filter(|local| local.address != committed.address) else {
            return entry;
        };
        let (is_own, is_reconfigured) = (id == self.node_id, self.reconfigured.contains(&id));
        // Servers whose own entries have 0.0.0.0 advertise host names that the others may be unable to resolve.
        let keeps_host = self.has_wildcard_entry()
            && (is_own || (!is_reconfigured && local.address.port == committed.address.port));
        if keeps_host {
            entry.address.host.clone_from(&local.address.host);
        }
        let is_in_use = is_own || list.advertised.get(&id) == Some(&local.address);
        if entry.address != local.address && is_in_use && !is_reconfigured {
            return Member { role: committed.role, ..local.clone() };
        }
        entry
    }

    fn has_wildcard_entry(&self) -> bool {
        self.configured.get(self.node_id).is_some_and(|own| is_unspecified(&own.address.host))
    }

    fn update_own(&mut self, mut entry: Member) {
        let previous = self.own.take();
        match (&mut self.client, ClientAddress::of(&entry)) {
            (None, _) => (entry.client_host, entry.client_port) = (None, None),
            // `clientPort` may have been removed from the static file, so the entry must keep the port.
            (Some(_), None) => {
                (entry.client_host, entry.client_port) =
                    previous.map(|own| (own.client_host, own.client_port)).unwrap_or_default();
            }
            (Some(client), Some(wanted)) => {
                let before = previous.as_ref().and_then(ClientAddress::of);
                if before.as_ref() != Some(&wanted) {
                    // A host that did not come from the entry is `clientPortAddress`.
                    let fixed = client.host.take().filter(|_| before.is_none_or(|it| it.host.is_none()));
                    *client = ClientAddress { host: wanted.host.or(fixed), port: wanted.port };
                }
            }
        }
        self.own = Some(entry);
    }

    /// Whether the server was started with other voters than these.
    pub(super) fn has_other_voters(&self, entries: &Entries) -> bool {
        self.configured.voters() != entries.members.voters()
    }

    /// Warns if the server's peer address differs from the one in the membership.
    pub(super) fn warn_about_own_address(&self, list: &MemberList) {
        let id = self.node_id;
        let (Some(local), Some(committed)) = (self.configured.get(id), list.members.get(id)) else { return };
        let (bound, listed) = (&local.address, &committed.address);
        if bound.port == listed.port && (bound.host == listed.host || self.has_wildcard_entry()) {
            return;
        }
        let advice = match self.reconfigured.contains(&id) {
            true => "restart this server to apply the new address",
            false => "correct the membership with reconfig -add, or edit this server's entry and restart it",
        };
        tracing::warn!(
            "/zookeeper/config lists server.{id} at {listed}, but it listens at {bound}; {advice}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(text: &str) -> Members {
        Members::read(text.replace(' ', "\n").as_bytes()).0
    }

    fn list(committed: &str, advertised: &str) -> MemberList {
        let advertised =
            members(advertised).iter().map(|(id, member)| (id, member.address.clone())).collect();
        MemberList { members: members(committed), version: 1, advertised }
    }

    fn client(host: Option<&str>, port: u16) -> Option<ClientAddress> {
        Some(ClientAddress { host: host.map(str::to_owned), port })
    }

    #[test]
    fn a_restored_backup_does_not_point_the_files_at_its_source() {
        let (local, source) = ("server.1=a:1:2;5 server.2=b:1:2;5", "server.1=x:1:2;x:6 server.2=y:1:2;y:6");
        let entries = Resolver::new(1, members(local), client(None, 5)).resolve(&list(source, local));
        assert_eq!((entries.members, entries.client), (members(local), client(None, 5)));
    }

    #[test]
    fn addresses_that_a_reconfig_sets_replace_the_configured_ones() {
        let (local, missed) = ("server.1=a:1:2;5 server.2=b:1:2", "server.1=a:1:2;6 server.2=c:1:2");
        let mut resolver = Resolver::new(1, members(local), client(None, 5));
        let entries = resolver.resolve(&list(missed, missed));
        assert_eq!((entries.members, entries.client), (members(missed), client(None, 6)));
        let moved = "server.1=a:3:2;6 server.2=c:1:2";
        assert_eq!(resolver.resolve(&list(moved, missed)).members, members(moved));
        let without_port = resolver.resolve(&list("server.1=a:3:2 server.2=c:1:2", missed));
        assert_eq!(without_port.members, members(moved));
    }

    #[test]
    fn a_server_with_a_wildcard_entry_keeps_its_host_names() {
        let (local, committed) =
            ("server.1=0.0.0.0:1:2 server.2=b:1:2", "server.1=a:1:2 server.2=internal:1:2");
        let entries = Resolver::new(1, members(local), None).resolve(&list(committed, committed));
        assert_eq!(entries.members, members(local));
    }

    #[test]
    fn a_reconfig_does_not_expose_a_restricted_server() {
        let (local, committed) = (members("server.1=a:1:2"), list("server.1=a:1:2;0.0.0.0:6", ""));
        let tls_only = Resolver::new(1, local.clone(), None).resolve(&committed);
        assert_eq!((&tls_only.members, tls_only.client), (&local, None));
        let loopback = Resolver::new(1, local, client(Some("::1"), 5)).resolve(&committed);
        assert_eq!(loopback.client, client(Some("::1"), 6));
    }
}
