//! Resolves this node's cluster membership from `server.N`, `controller.quorum.voters`, `controller.quorum.bootstrap.servers` and
//! `--join`.
//!
//! Invariants: these settings must agree, or the configuration is rejected. A node with its own server entry listens at that
//! address. A node without peers is standalone, regardless of its own entry.
use super::directories::MYID_FILE;
use super::quorum::Secured;
use super::zoo::ZooSettings;
use ensemble::{ConfiguredVoter, Member, Members, Role};
use net::{Address, LOCAL_HOST, is_loopback, is_unspecified, parse_address};
use settings::{BrokerConfig, ConfigValue, Listener, SecurityProtocol};
use std::collections::BTreeMap;

/// The names for a peer-only listener. The second is used if the first is taken.
const PEER_LISTENERS: [&str; 2] = ["CONTROLLER", "PEERS"];
/// Whether observers become voters automatically. If it is set, the operator manages the voters, and the files do not.
const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";

/// The node's configured peers.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    /// The initial voters of a new cluster, including this node if it votes. Empty on a node that is standalone or joins a
    /// cluster.
    pub voters: Vec<ConfiguredVoter>,
    /// All other nodes that have a server entry.
    pub others: Vec<ConfiguredVoter>,
    /// The addresses for discovering the cluster.
    pub bootstrap: Vec<Address>,
    /// The address in this node's server entry, if it has one. The host may be a wildcard address.
    pub own: Option<Address>,
    /// Whether this node becomes a voter automatically once it has caught up.
    pub auto_join: bool,
    /// Whether the server entries keep defining the voters: a node that is added to them joins, and one that is removed leaves.
    pub follows_files: bool,
    /// Whether this node, which no server entries govern, gets its vote back after the loss of its disk.
    pub reclaims_vote: bool,
    /// The nodes with a server entry, in ZooKeeper's format. Empty on a standalone node.
    pub members: Members,
    /// The number of nodes in the configuration, including this one.
    pub size: usize,
    is_standalone: bool,
}

impl Cluster {
    /// Whether the node has no peers.
    pub fn is_standalone(&self) -> bool {
        self.is_standalone
    }

    /// The default host to advertise to clients: that of this node's server entry, or the loopback address if the peers use it
    /// too.
    pub fn host(&self) -> Option<&str> {
        if let Some(own) = &self.own {
            return Some(own.host.as_str()).filter(|host| !is_unspecified(host));
        }
        let others = || self.bootstrap.iter().chain(self.voters.iter().map(|voter| &voter.address));
        (!self.is_standalone && others().all(|address| is_loopback(&address.host))).then_some(LOCAL_HOST)
    }
}

/// The settings that concern other nodes.
pub(super) struct ClusterSettings<'a> {
    pub(super) zoo: &'a ZooSettings,
    pub(super) broker: &'a BrokerConfig,
    /// This node's ID, if it is configured.
    pub(super) id: Option<i32>,
    /// `--join`
    pub(super) join: &'a [Address],
    /// The port for ZooKeeper clients.
    pub(super) client_port: u16,
    /// The security that `sslQuorum` requires on the peer port.
    pub(super) secured: Option<&'a Secured>,
    /// Whether the node's roles exclude the broker.
    pub(super) is_no_broker: bool,
    /// Whether the entries are the result of reconfigs, so that other keys may be outdated.
    pub(super) is_reconfigured: bool,
}

/// The resolved membership.
#[derive(Debug, Default)]
pub(super) struct Resolved {
    pub(super) cluster: Cluster,
    /// The Kafka settings that must change so that this node listens at the address of its server entry.
    pub(super) listener: Vec<(String, String)>,
    pub(super) warnings: Vec<String>,
}

/// A node with a server entry.
#[derive(Clone, Debug)]
struct Named {
    address: Address,
    votes: bool,
}

impl ClusterSettings<'_> {
    /// Resolves the membership, or returns all errors.
    pub(super) fn resolve(&self) -> Result<Resolved, Vec<String>> {
        let mut errors = Vec::new();
        let named = self.named(&mut errors);
        if !self.is_reconfigured {
            self.check_addresses(&named, &mut errors);
        }
        self.check_node_id(&named, &mut errors);
        if !errors.is_empty() {
            return Err(errors);
        }
        let own = self.id.and_then(|id| named.get(&id).cloned());
        let is_named_voter = own.as_ref().is_some_and(|own| own.votes);
        let configured = |id: &i32, node: &Named| ConfiguredVoter { id: *id, address: node.address.clone() };
        let voting = named.iter().filter(|(_, node)| node.votes);
        let all_voters: Vec<ConfiguredVoter> = voting.map(|(id, node)| configured(id, node)).collect();
        let bootstrap = self.bootstrap(&all_voters, is_named_voter);
        let has_others = named.keys().any(|id| Some(*id) != self.id);
        if !self.join.is_empty() && bootstrap.is_empty() {
            return Err(vec![
                "--join refers to this node itself; specify another node in the cluster".to_owned(),
            ]);
        }
        // With `standaloneEnabled=false`, a single server with its own entry is an ensemble that others can join.
        let leads_alone = !self.zoo.may_be_standalone && self.zoo.members.len() == 1 && is_named_voter;
        let is_standalone = !has_others && bootstrap.is_empty() && !leads_alone;
        let voters = if is_standalone || !self.join.is_empty() { Vec::new() } else { all_voters };
        let is_other = |id: &i32| Some(*id) != self.id && voters.iter().all(|voter| voter.id != *id);
        let others =
            named.iter().filter(|(id, _)| is_other(id)).map(|(id, node)| configured(id, node)).collect();
        let own = own.map(|own| own.address).filter(|_| !is_standalone);
        let mut resolved = Resolved {
            cluster: Cluster {
                voters,
                others,
                bootstrap,
                own,
                auto_join: self.auto_join(is_named_voter),
                follows_files: !named.is_empty()
                    && self.join.is_empty()
                    && !self.zoo.by_reconfig
                    && self.broker.file_value(AUTO_JOIN).is_none(),
                reclaims_vote: !is_standalone
                    && (named.is_empty() || !self.join.is_empty())
                    && self.broker.file_value(AUTO_JOIN).is_none(),
                members: if is_standalone { Members::default() } else { self.members(&named) },
                size: named.keys().filter(|id| Some(**id) != self.id).count() + 1,
                is_standalone,
            },
            listener: Vec::new(),
            warnings: [
                self.peer_type_warning(is_named_voter),
                self.role_warning(),
                self.standalone_warning(is_standalone),
            ]
            .concat(),
        };
        self.add_listener(&mut resolved).map_err(|error| vec![error])?;
        Ok(resolved)
    }

    /// The nodes with a server entry, by ID.
    fn named(&self, errors: &mut Vec<String>) -> BTreeMap<i32, Named> {
        let mut voters = BTreeMap::new();
        for voter in &self.broker.quorum_voters {
            let address = Address { host: voter.host.clone(), port: voter.port };
            if voters.insert(voter.id, Named { address, votes: true }).is_some() {
                errors.push(format!("controller.quorum.voters lists node {} twice", voter.id));
            }
        }
        if self.zoo.members.is_empty() {
            return voters;
        }
        let members: BTreeMap<i32, Named> = self
            .zoo
            .members
            .iter()
            .map(|(id, member)| {
                let votes = member.role == Role::Participant;
                (*id, Named { address: member.address.clone(), votes })
            })
            .collect();
        if !members.values().any(|member| member.votes) {
            errors.push(format!("{} are all observers; at least one voter is required", self.all_members()));
        }
        let voting = |nodes: &BTreeMap<i32, Named>| -> Vec<(i32, Address)> {
            nodes
                .iter()
                .filter(|(_, node)| node.votes)
                .map(|(id, node)| (*id, node.address.clone()))
                .collect()
        };
        if !self.is_reconfigured && !voters.is_empty() && voting(&voters) != voting(&members) {
            errors.push(format!(
                "controller.quorum.voters and {} list different voters; make them match, or remove one of the two",
                self.all_members()
            ));
        }
        members
    }

    fn check_addresses(&self, named: &BTreeMap<i32, Named>, errors: &mut Vec<String>) {
        let mut known: BTreeMap<&Address, i32> = BTreeMap::new();
        for (id, node) in named.iter().filter(|(_, node)| !is_unspecified(&node.address.host)) {
            if let Some(other) = known.insert(&node.address, *id) {
                errors.push(format!("the nodes {other} and {id} have the same address, {}", node.address));
            }
        }
    }

    /// Checks that this node has an ID, and a server entry if the entries must list all nodes.
    fn check_node_id(&self, named: &BTreeMap<i32, Named>, errors: &mut Vec<String>) {
        let Some(id) = self.id else {
            if named.len() > 1 {
                let file = match &self.zoo.data_dir {
                    Some(dir) => format!("write its ID to {}", dir.join(MYID_FILE).display()),
                    None => "set dataDir and write its ID to the myid file there".to_owned(),
                };
                errors.push(format!(
                    "{} are configured, but this node has no ID; {file}, or set node.id",
                    self.all_named()
                ));
            } else if !self.join.is_empty() {
                errors.push("a node that joins a cluster needs a unique ID; set node.id".to_owned());
            }
            return;
        };
        let own = named.get(&id);
        let roles = self.broker.file_value("process.roles").unwrap_or_default();
        let has_role = |role: &str| roles.split(',').any(|given| given.trim() == role);
        if !self.is_reconfigured
            && own.is_some_and(|own| own.votes)
            && !roles.is_empty()
            && !has_role("controller")
        {
            errors.push(format!(
                "node {id} is a voter, but process.roles is {roles}; add controller to it, or remove the node from the voters"
            ));
        }
        if own.is_some() || named.is_empty() || !self.join.is_empty() {
            return;
        }
        // A Kafka broker that is not a voter is not listed anywhere, but every ZooKeeper server has an entry.
        if has_role("controller") && !self.broker.quorum_voters.is_empty() {
            errors.push(format!(
                "process.roles contains controller, but node {id} is not among \
                 controller.quorum.voters, {}; add it there, or remove the controller role",
                self.broker.file_value("controller.quorum.voters").unwrap_or_default()
            ));
        } else if !self.zoo.members.is_empty() && !self.zoo.is_observer {
            errors.push(format!(
                "this node has ID {id}, but only {} are configured; add server.{id}, correct the ID, or \
                 set peerType=observer to join as an observer",
                self.all_members()
            ));
        }
    }

    /// The addresses for discovering the cluster, without this node's.
    fn bootstrap(&self, voters: &[ConfiguredVoter], is_named_voter: bool) -> Vec<Address> {
        let servers = match self.broker.value("controller.quorum.bootstrap.servers") {
            Some(ConfigValue::List(servers)) => servers,
            _ => Vec::new(),
        };
        let mut all: Vec<Address> = self.join.to_vec();
        all.extend(servers.iter().filter_map(|server| parse_address(server)));
        if !self.join.is_empty() || !is_named_voter {
            all.extend(
                voters.iter().filter(|voter| Some(voter.id) != self.id).map(|voter| voter.address.clone()),
            );
        }
        let mut bootstrap: Vec<Address> = Vec::new();
        for address in all {
            if !bootstrap.contains(&address) && !self.is_own(&address) {
                bootstrap.push(address);
            }
        }
        bootstrap
    }

    /// Whether this node listens at an address, according to the configuration and the local interfaces.
    fn is_own(&self, address: &Address) -> bool {
        let broker = self.broker;
        let matches = |listener: &Listener| {
            let host = listener.host.as_deref().filter(|host| !is_unspecified(host));
            listener.port == address.port
                && match host {
                    Some(host) => host == address.host || (is_loopback(host) && is_loopback(&address.host)),
                    None => {
                        is_loopback(&address.host)
                            || crate::host::has_address(&address.host)
                            || crate::host::is_own_name(&address.host)
                    }
                }
        };
        // `advertised_listeners` omits the controller listeners, but they also identify this node.
        let advertised = broker.file_value("advertised.listeners").unwrap_or_default();
        let mut advertised = advertised.split(',').filter_map(|one| parse_address(one.split_once("://")?.1));
        broker.listeners.iter().chain(&broker.advertised_listeners).any(matches)
            || advertised.any(|own| own == *address)
    }

    fn auto_join(&self, is_named_voter: bool) -> bool {
        match (self.broker.file_value(AUTO_JOIN), self.broker.value(AUTO_JOIN)) {
            (Some(_), Some(ConfigValue::Boolean(enabled))) => enabled,
            // A voter that lost its disk rejoins as a voter. With reconfig enabled, the quorum handles that.
            _ => is_named_voter && !self.zoo.by_reconfig,
        }
    }

    fn peer_type_warning(&self, is_named_voter: bool) -> Vec<String> {
        let contradicts = self.zoo.is_observer && is_named_voter;
        let warning = "peerType is observer, but this node's server entry specifies participant; the entry takes precedence";
        contradicts.then(|| warning.to_owned()).into_iter().collect()
    }

    fn standalone_warning(&self, is_standalone: bool) -> Vec<String> {
        let is_idle = is_standalone && !self.zoo.may_be_standalone;
        let warning = "standaloneEnabled=false has no effect without a server.N entry for this server; running standalone";
        is_idle.then(|| warning.to_owned()).into_iter().collect()
    }

    fn role_warning(&self) -> Vec<String> {
        let roles = self.broker.file_value("process.roles").filter(|roles| !roles.trim().is_empty());
        let Some(roles) = roles else { return Vec::new() };
        let lacks = |role: &str| !roles.split(',').any(|given| given.trim() == role);
        let mut warnings = Vec::new();
        if lacks("broker") && !self.is_no_broker {
            warnings.push(format!(
                "process.roles is {roles}, but every node is also a broker and is assigned partitions"
            ));
        }
        if lacks("controller") {
            warnings.push(format!("process.roles is {roles}, but every node can become the controller"));
        }
        warnings
    }

    /// Adds a listener at the address of this node's server entry, unless one exists, and applies `sslQuorum` to peer
    /// connections.
    fn add_listener(&self, resolved: &mut Resolved) -> Result<(), String> {
        let Some(own) = resolved.cluster.own.clone() else {
            match (self.secured, resolved.cluster.is_standalone) {
                (None, _) => {}
                (Some(secured), true) if secured.protocol == SecurityProtocol::SaslPlaintext => resolved
                    .warnings
                    .push("quorum.auth.enableSasl has no effect on a standalone server".to_owned()),
                (Some(_), true) => {
                    resolved.warnings.push("sslQuorum has no effect on a standalone server".to_owned())
                }
                (Some(_), false) => resolved.listener = self.peer_listener(None),
            }
            return Ok(());
        };
        if own.port == self.client_port {
            return Err(format!(
                "the quorum address {own} uses the same port as clientPort; change one of the two"
            ));
        }
        let broker = self.broker;
        let at_line = broker.listeners.iter().find(|listener| listener.port == own.port);
        let for_peers = |listener: &&Listener| broker.controller_listener_names.contains(&listener.name);
        // The port of a `server.N` entry is ZooKeeper's, and Kafka's controller listener does not replace it.
        let forwarded = broker.listeners.iter().find(for_peers).filter(|_| self.zoo.members.is_empty());
        match at_line.or(forwarded) {
            Some(listener) if self.secured.is_some_and(|secured| !secured.is_optional) => {
                return Err(format!(
                    "sslQuorum, quorum.auth.* and portUnification apply only to a dedicated quorum port, but peers \
                     connect to the listener {listener}; use another port in server.N, or remove these \
                     keys and secure the listener with Kafka's settings"
                ));
            }
            Some(listener) if at_line.is_none() => resolved.warnings.push(format!(
                "peers connect to this node at {own}, but it listens for them on {listener}; make sure \
                 that the port is forwarded"
            )),
            Some(_) => {}
            None => resolved.listener = self.peer_listener(Some(&own)),
        }
        Ok(())
    }

    /// The settings of a peer listener. A node without its own server entry uses them only for outgoing connections.
    fn peer_listener(&self, own: Option<&Address>) -> Vec<(String, String)> {
        let broker = self.broker;
        let is_free = |name: &&str| !broker.listeners.iter().any(|listener| listener.name == **name);
        let given = broker.controller_listener_names.first().map(String::as_str);
        let Some(name) = given.into_iter().chain(PEER_LISTENERS).find(is_free) else { return Vec::new() };
        // Unless zoo.cfg requires more, it is encrypted if the inter-broker listener is.
        let of_brokers = broker.listener_protocol(&broker.inter_broker_listener_name);
        let requested = self.secured.map_or(SecurityProtocol::Plaintext, |secured| secured.protocol);
        let mut settings = Vec::new();
        let is_fixed = self.secured.is_some_and(|secured| secured.is_fixed);
        let protocol = match (requested, !is_fixed && of_brokers.is_some_and(SecurityProtocol::is_encrypted))
        {
            (SecurityProtocol::Plaintext, true) => SecurityProtocol::Ssl,
            (SecurityProtocol::SaslPlaintext, true) => {
                // A SASL_SSL listener ignores the key without its prefix.
                let key = format!("listener.name.{}.ssl.client.auth", name.to_lowercase());
                settings.extend(
                    broker.of_listener(name, "ssl.client.auth").map(|value| (key, value.to_string())),
                );
                SecurityProtocol::SaslSsl
            }
            _ => requested,
        };
        settings.extend(self.secured.iter().flat_map(|secured| secured.settings(name)));
        let mut set = |key: &str, value: String| settings.push((key.to_owned(), value));
        if let Some(own) = own {
            // As in ZooKeeper, listen only on the entry's address, unless `quorumListenOnAllIPs` is set.
            let host =
                Some(own.host.clone()).filter(|host| !self.zoo.listens_on_all && !is_unspecified(host));
            let added = Listener { name: name.to_owned(), protocol, host, port: own.port };
            let listeners: Vec<String> =
                broker.listeners.iter().chain([&added]).map(ToString::to_string).collect();
            set("listeners", listeners.join(","));
        }
        if given != Some(name) {
            let mut names: Vec<&str> = broker.controller_listener_names.iter().map(String::as_str).collect();
            // A node without its own server entry connects with the settings of the first.
            names.insert(if is_fixed { 0 } else { names.len() }, name);
            set("controller.listener.names", names.join(","));
        }
        const MAP: &str = "listener.security.protocol.map";
        let is_explicit = protocol.is_encrypted() || broker.file_value(MAP).is_some();
        let is_missing = is_explicit && broker.listener_protocol(name).is_none();
        if let Some(map) = broker.value(MAP).filter(|_| is_missing || self.secured.is_some()) {
            set(MAP, format!("{map},{name}:{protocol}"));
        }
        settings
    }

    /// The nodes with a server entry, in ZooKeeper's format.
    fn members(&self, named: &BTreeMap<i32, Named>) -> Members {
        let line = |id: &i32, node: &Named| {
            self.zoo.members.get(id).cloned().unwrap_or_else(|| Member::at(node.address.clone()))
        };
        named.iter().map(|(id, node)| (*id, line(id, node))).collect()
    }

    fn all_members(&self) -> String {
        let all: Vec<String> = self.zoo.members.keys().map(|id| format!("server.{id}")).collect();
        all.join(", ")
    }

    fn all_named(&self) -> String {
        if !self.zoo.members.is_empty() {
            return self.all_members();
        }
        let voters = self.broker.quorum_voters.iter();
        let all: Vec<String> =
            voters.map(|voter| format!("{}@{}:{}", voter.id, voter.host, voter.port)).collect();
        format!("the voters {}", all.join(", "))
    }
}

#[cfg(test)]
mod tests;
