//! `KAFKA_ZOOKEEPER_CONNECT`: a broker whose ZooKeeper is a Zoolog container joins that container's cluster.
//!
//! Invariants: a broker never runs standalone instead of joining, because several brokers would then form separate clusters. It
//! keeps its ID unless a server in the ensemble has the same one. It connects to the quorum port as that port requires, whatever its own
//! listeners are, or it stops.
use super::container::Container;
use crate::accounts::Account;
use crate::quorum::Secured;
use crate::sources::{ConfigSources, STANDALONE_PEER_PORT, Variable};
use client::zookeeper::{Ensemble, ZooKeeper, four_letter_command};
use client::{Access, ZooKeeperLogin};
use kafka_wire::Request;
use kafka_wire::messages::DescribeQuorumRequest;
use net::{Address, CallError, Lane, NodeLogin, Tcp, TcpOptions, Transport as _, is_unspecified};
use security::sasl::{Mechanism, ScramMechanism};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::Instant;

const VARIABLE: &str = "KAFKA_ZOOKEEPER_CONNECT";
const KEY: &str = "zookeeper.connect";
const CONFIG: &str = "/zookeeper/config";
/// How long the other containers may take to serve.
const TIMEOUT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(250);
/// How long the leader of a new ensemble may take to publish its server entries.
const LINES_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the quorum ports of servers that are serving clients may fail. Once is not enough, because a server may be restarting.
const FAILURES_MAX: u32 = 3;
const WITHOUT_ZOOKEEPER: &str = "remove the variable, so that the broker runs its own ZooKeeper";
/// The offset added to an ID that is taken. Kafka also generates IDs from 1001.
const NUMBER_SHIFT: i32 = 1000;

/// The servers of an ensemble.
#[derive(Debug, Default, PartialEq, Eq)]
struct Servers {
    numbers: Vec<i32>,
    /// Their peer addresses.
    addresses: Vec<Address>,
}

/// Removes the connect string from the variables, keeping its chroot.
pub(super) fn take_connect(given: &mut ConfigSources) -> Option<String> {
    let place = given.variables.iter().position(|variable| variable.key == KEY)?;
    let ensemble = Ensemble::parse(&given.variables[place].value).ok()?;
    // The container was only a broker, and may share its network with the ZooKeeper container.
    given.defaults.push(("clientPort".to_owned(), String::new()));
    let connect = given.variables.remove(place).value;
    if !ensemble.chroot.is_empty() {
        given.variables.push(Variable::new(VARIABLE, KEY, &format!("localhost:2181{}", ensemble.chroot)));
    }
    Some(connect)
}

/// The account for the ZooKeeper servers, from Bitnami's variables. Fails if the broker is to use TLS with them.
pub(super) fn login(container: &Container<'_>, given: &ConfigSources) -> Result<Option<Account>, String> {
    let protocol = container.get("KAFKA_ZOOKEEPER_PROTOCOL").unwrap_or_default();
    let has_tls =
        given.value("zookeeper.ssl.client.enable").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    if has_tls || protocol.contains("SSL") {
        return Err(format!(
            "{VARIABLE}: a broker cannot join its ZooKeeper container over TLS; {WITHOUT_ZOOKEEPER}"
        ));
    }
    if !protocol.contains("SASL") {
        return Ok(None);
    }
    let account = container.account("KAFKA_ZOOKEEPER_USER", "KAFKA_ZOOKEEPER_PASSWORD")?;
    account.map(Some).ok_or_else(|| "KAFKA_ZOOKEEPER_PROTOCOL=SASL requires KAFKA_ZOOKEEPER_USER".to_owned())
}

/// Waits for the servers, and configures this node to join them.
pub(super) async fn join(
    connect: &str,
    login: Option<&Account>,
    given: &mut ConfigSources,
) -> Result<(), String> {
    let ensemble = Ensemble::parse(connect).map_err(|error| format!("{VARIABLE}: {error}"))?;
    let deadline = Instant::now() + TIMEOUT;
    tracing::info!("{VARIABLE} is {connect}; this node will join that cluster when it is ready");
    let has_own_settings = ["controller.listener.names", "sslQuorum", "quorum.auth.enableSasl"]
        .iter()
        .any(|key| given.variables.iter().any(|it| it.key.trim_start_matches("zookeeper.") == *key));
    let mut failures = 0;
    let servers = loop {
        let servers = wait_for_servers(&ensemble, login, deadline).await?;
        match quorum_security(&servers.addresses, login).await {
            Ok(security) => given.join_security = Some(security),
            Err(_) if has_own_settings => {}
            Err(error) if failures + 1 == FAILURES_MAX => {
                return Err(format!(
                    "{VARIABLE}: the quorum port does not accept this broker ({error}). A ZooKeeper container that requires \
                     authentication or TLS accepts brokers only with ZOO_ENABLE_AUTH=yes and one user in ZOO_SERVER_USERS, \
                     which the broker names in KAFKA_ZOOKEEPER_PROTOCOL=SASL, KAFKA_ZOOKEEPER_USER and \
                     KAFKA_ZOOKEEPER_PASSWORD. Set these, or {WITHOUT_ZOOKEEPER}"
                ));
            }
            Err(_) => {
                failures += 1;
                tokio::time::sleep(PAUSE).await;
                continue;
            }
        }
        break servers;
    };
    choose_node_id(&servers.numbers, given);
    given.join = servers.addresses;
    Ok(())
}

async fn wait_for_servers(
    ensemble: &Ensemble,
    login: Option<&Account>,
    deadline: Instant,
) -> Result<Servers, String> {
    let login =
        login.cloned().map(|Account { name, password }| ZooKeeperLogin { by_sasl: true, name, password });
    let access = Access { timeout: REQUEST_TIMEOUT, login, tls: None };
    loop {
        let mut last_error = String::new();
        let mut found = None;
        for server in &ensemble.servers {
            match query_servers(server, &access).await {
                Err(error) if error.is_retriable() => last_error = error.to_string(),
                response => found = found.or(Some(response)),
            }
        }
        match found {
            Some(response) => return response.map_err(|error| format!("{VARIABLE}: {error}")),
            None if Instant::now() >= deadline => {
                return Err(format!("{VARIABLE}: after {TIMEOUT:?}, {last_error}"));
            }
            None => tokio::time::sleep(PAUSE).await,
        }
    }
}

/// Finds out whether the quorum ports accept this node without a login, or else with it.
async fn quorum_security(ports: &[Address], login: Option<&Account>) -> Result<Secured, CallError> {
    let attempt = async |login: Option<&Account>| {
        let mechanism = Mechanism::Scram(ScramMechanism::Sha256);
        let sasl = login.cloned().map(|Account { name, password }| NodeLogin { mechanism, name, password });
        // The node has no ID yet.
        let transport = Tcp::new(TcpOptions { login: sasl, ..TcpOptions::new(-1, Handle::current()) });
        let mut result = Ok(());
        for port in ports {
            let request = Request::DescribeQuorum(DescribeQuorumRequest::default());
            result = transport.call(port, Lane::Quorum, 0, request, REQUEST_TIMEOUT).await.map(drop);
            if result.is_ok() {
                break;
            }
        }
        result.map(|()| Secured::for_joining(login))
    };
    match attempt(None).await {
        Err(_) if login.is_some() => attempt(login).await,
        result => result,
    }
}

async fn query_servers(server: &Address, access: &Access<ZooKeeperLogin>) -> Result<Servers, client::Error> {
    let output = four_letter_command(server, access, "srvr").await?;
    let not_yet =
        || client::Error::Lost { to: server.clone(), reason: "it is not serving requests yet".to_owned() };
    let version = output.lines().find(|line| line.starts_with("Zookeeper version")).ok_or_else(not_yet)?;
    if !version.contains("zoolog") {
        let reason = "the server is Apache ZooKeeper, which a node cannot join; use the Zoolog image for that container too";
        return Err(client::Error::Incompatible { to: server.clone(), reason: reason.to_owned() });
    }
    let is = |mode: &str| output.lines().any(|line| line.strip_prefix("Mode: ") == Some(mode));
    let alone = Ensemble { servers: vec![server.clone()], chroot: String::new() };
    let mut session = ZooKeeper::connect(&alone, access).await?;
    // A standalone server has no server entries, and may not allow reading them.
    let lines = if is("standalone") { Ok(String::new()) } else { members(&mut session, is("leader")).await };
    let number = session.server_id();
    session.close().await;
    let lines = lines?;
    if is("standalone") || lines.is_empty() && is("leader") {
        let address = Address { host: server.host.clone(), port: STANDALONE_PEER_PORT };
        return Ok(Servers { numbers: vec![number], addresses: vec![address] });
    }
    let servers = servers_of(&lines, number, &server.host);
    if servers.addresses.is_empty() { Err(not_yet()) } else { Ok(servers) }
}

/// Reads a server's `/zookeeper/config`.
async fn members(session: &mut ZooKeeper, leads: bool) -> Result<String, client::Error> {
    let mut lines = session.get(CONFIG).await?.0.unwrap_or_default();
    if lines.is_empty() && leads {
        // A new ensemble writes its entries shortly after it starts serving. A single server never does, and reports itself as
        // leader once a broker has joined.
        tokio::time::sleep(LINES_TIMEOUT).await;
        lines = session.get(CONFIG).await?.0.unwrap_or_default();
    }
    Ok(String::from_utf8_lossy(&lines).into_owned())
}

/// Parses the entries of `/zookeeper/config`, read from the server with this ID and host.
fn servers_of(lines: &str, own: i32, host: &str) -> Servers {
    let mut servers = Servers::default();
    for (number, line) in lines.lines().filter_map(|line| line.strip_prefix("server.")?.split_once('=')) {
        // Strip the client port, the role and the election port.
        let address = line.split(';').next().and_then(|it| net::parse_address(it.rsplitn(3, ':').nth(2)?));
        if let (Ok(number), Some(mut address)) = (number.parse(), address) {
            servers.numbers.push(number);
            if number == own {
                host.clone_into(&mut address.host);
            }
            servers.addresses.extend(Some(address).filter(|address| !is_unspecified(&address.host)));
        }
    }
    servers
}

/// Avoids an ID collision: brokers and ZooKeeper servers have separate ID spaces, but nodes share one.
fn choose_node_id(taken: &[i32], given: &mut ConfigSources) {
    let is_number = |variable: &Variable| variable.key == "broker.id" || variable.key == "node.id";
    let preferred =
        given.variables.iter().filter(|it| is_number(it)).find_map(|it| it.value.parse::<i32>().ok());
    let number = match preferred.filter(|number| *number >= 0) {
        Some(number) if !taken.contains(&number) => return,
        Some(number) => {
            let other = number.saturating_add(NUMBER_SHIFT);
            tracing::warn!("a server in {VARIABLE} already has ID {number}, so this broker is node {other}");
            other
        }
        None => NUMBER_SHIFT + 1,
    };
    given.variables.retain(|variable| !is_number(variable));
    given.variables.push(Variable::new("KAFKA_BROKER_ID", "node.id", &number.to_string()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_servers_are_reached_at_the_addresses_of_their_entries() {
        let lines = "server.1=0.0.0.0:2888:3888:participant;0.0.0.0:2181\nserver.2=[::2]:2889:3888:observer\n\
                     server.3=0.0.0.0:2890:3888:participant\nversion=0";
        let advertised = |servers: Servers| {
            (servers.numbers, servers.addresses.iter().map(ToString::to_string).collect::<Vec<_>>())
        };
        assert_eq!(
            advertised(servers_of(lines, 1, "zoo1")),
            (vec![1, 2, 3], vec!["zoo1:2888".into(), "[::2]:2889".into()])
        );
        assert_eq!(advertised(servers_of("", 0, "zoo")), (vec![], vec![]));
    }

    #[test]
    fn a_broker_keeps_its_id_unless_it_is_taken() {
        for (preferred, number) in [("4", "4"), ("2", "1002"), ("-1", "1001")] {
            let mut given = ConfigSources {
                variables: vec![Variable::new("KAFKA_BROKER_ID", "broker.id", preferred)],
                ..ConfigSources::default()
            };
            choose_node_id(&[1, 2, 3], &mut given);
            assert_eq!(given.variables.iter().map(|it| &*it.value).collect::<Vec<_>>(), [number]);
        }
    }
}
