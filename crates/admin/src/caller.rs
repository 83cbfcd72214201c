//! The identity of an HTTP client, and its admission by the two protocol front ends.
//!
//! Invariants: a client gets no access through a port that it could not connect to. If either protocol requires
//! authentication, a remote client needs it for both. A request through a proxy or from another site is remote, and
//! the address of a request from another site proves nothing.
use crate::http::{self, ConnectionInfo, ForeignSite};
use crate::state::{AdminState, Sources};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, FORWARDED};
use security::Secret;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// The delay before a failed authentication is reported.
const REFUSAL_DELAY: Duration = Duration::from_millis(250);

/// The client of an HTTP request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    connection: ConnectionInfo,
    site: Result<(), ForeignSite>,
    /// Whether the client is on this host.
    pub(crate) is_local: bool,
}

/// The identities established by a password or by single sign-on.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) name: String,
    pub(crate) kafka: Option<kafka::Credentials>,
    pub(crate) zookeeper: zookeeper::Credentials,
}

impl Login {
    /// Whether the user is authenticated for at least one protocol front end.
    pub(crate) fn is_known(&self) -> bool {
        self.kafka.is_some() || self.zookeeper.is_known()
    }
}

/// The caller's in-process clients of the front ends that admitted it.
pub(crate) struct InternalClients {
    pub(crate) kafka: Option<Arc<kafka::InternalClient>>,
    pub(crate) zookeeper: Option<zookeeper::InternalClient>,
}

/// Whether either front end requires authentication.
pub(crate) fn requires_authentication(sources: &Sources) -> bool {
    sources.internal_connector.as_ref().is_some_and(kafka::InternalConnector::requires_authentication)
        || sources
            .zookeeper
            .as_ref()
            .is_some_and(|frontend| frontend.internal_connector().requires_authentication())
}

impl Caller {
    /// The client of a request to a node that is known by `names`.
    pub(crate) fn new<'a>(
        connection: ConnectionInfo,
        headers: &HeaderMap,
        names: impl Iterator<Item = &'a String>,
    ) -> Caller {
        let site = http::check_site(headers, names);
        let of_proxies = [FORWARDED.as_str(), "x-forwarded-for", "x-real-ip"];
        let is_passed_on = of_proxies.into_iter().any(|name| headers.contains_key(name));
        Caller {
            connection,
            is_local: connection.remote.ip().is_loopback() && !is_passed_on && site.is_ok(),
            site,
        }
    }

    /// Rejects a request that may come from a page of another site, with the message for the client.
    pub(crate) fn check_site(&self) -> Result<(), &'static str> {
        self.site.map_err(|foreign| match foreign {
            ForeignSite::Host => "This host name is not allowed. Use the node's IP address, or add the name to admin.console.hosts.",
            ForeignSite::Origin => "Cross-origin requests are not allowed. A proxy must forward the Host header.",
        })
    }

    /// The caller's address for ACL checks. A request through a local proxy must not get the permissions that ACLs grant to this
    /// host.
    pub(crate) fn address(&self) -> SocketAddr {
        match self.site.is_err() || (self.connection.remote.ip().is_loopback() && !self.is_local) {
            true => SocketAddr::from(([0, 0, 0, 0], 0)),
            false => self.connection.remote,
        }
    }

    /// Whether the caller could connect to a listener of this node that is bound to this address.
    fn reaches(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.is_local
            || address.is_unspecified()
            || (address == self.connection.local && !address.is_loopback())
    }

    /// Authenticates with both front ends. If neither knows the user, the result is at most a digest identity, and the response
    /// is delayed.
    pub(crate) async fn log_in(self, state: &AdminState, name: String, password: Secret) -> Option<Login> {
        let turn = state.passwords.acquire().await.ok()?;
        let kafka = state.sources.internal_connector.clone();
        let zookeeper = state.sources.zookeeper.as_ref().map(zookeeper::Commands::internal_connector);
        let proving = tokio::task::spawn_blocking(move || {
            let kafka =
                kafka.and_then(|frontend| frontend.log_in(&name, &password, |address| self.reaches(address)));
            let zookeeper = zookeeper.map(|frontend| frontend.log_in(&name, &password, self.address().ip()));
            let mut zookeeper = zookeeper.unwrap_or_default();
            kafka.iter().for_each(|pass| zookeeper.add(pass.subject()));
            Login { name, kafka, zookeeper }
        });
        let login = proving.await.ok()?;
        drop(turn);
        if !login.is_known() {
            tokio::time::sleep(REFUSAL_DELAY).await;
        }
        Some(login)
    }

    /// The login of a user whom the identity provider has authenticated.
    pub(crate) fn log_in_verified(self, sources: &Sources, name: String) -> Login {
        let kafka = sources
            .internal_connector
            .as_ref()
            .and_then(|it| it.verified_user(&name, |address| self.reaches(address)));
        let zookeeper =
            sources.zookeeper.as_ref().and_then(|it| it.internal_connector().verified_user(&name));
        let mut zookeeper = zookeeper.unwrap_or_default();
        kafka.iter().for_each(|credentials| zookeeper.add(credentials.subject()));
        Login { name, kafka, zookeeper }
    }

    /// Whether `/metrics` may include the names of topics, groups and znodes.
    pub(crate) async fn may_see_metric_names(self, state: &AdminState, headers: &HeaderMap) -> bool {
        let is_public = state.config.is_for_metrics || !requires_authentication(&state.sources);
        self.may_monitor(state, headers, is_public).await
    }

    /// Whether the client may run the commands that show znode paths or client addresses, or reset statistics.
    pub(crate) async fn may_run_private_commands(self, state: &AdminState, headers: &HeaderMap) -> bool {
        self.may_monitor(state, headers, self.admit(&state.sources, None).zookeeper.is_some()).await
    }

    /// Remote clients need Basic authentication unless the data `is_public`. Monitoring systems use any DNS name, so
    /// another site counts against a request only on the loopback interface.
    async fn may_monitor(self, state: &AdminState, headers: &HeaderMap, is_public: bool) -> bool {
        let is_rebound = self.site.is_err() && self.connection.remote.ip().is_loopback();
        if self.is_local || (is_public && !is_rebound) {
            return true;
        }
        let Some((name, password)) = basic(headers) else { return false };
        self.log_in(state, name, password).await.is_some_and(|login| login.is_known())
    }

    /// Creates internal clients for the front ends that the caller may access.
    pub(crate) fn admit(&self, sources: &Sources, login: Option<&Login>) -> InternalClients {
        let reaches = |address| self.reaches(address);
        let (kafka, zookeeper) = (
            sources.internal_connector.as_ref(),
            sources.zookeeper.as_ref().map(|it| it.internal_connector()),
        );
        let kafka_demands = kafka.is_some_and(kafka::InternalConnector::requires_authentication);
        let zookeeper_demands =
            zookeeper.as_ref().is_some_and(zookeeper::InternalConnector::requires_authentication);
        let is_trusted = self.is_local || login.is_some_and(Login::is_known);
        let pass = login.map(|login| login.zookeeper.clone()).unwrap_or_default();
        let zookeeper = zookeeper.filter(|_| is_trusted || !kafka_demands).and_then(|frontend| {
            frontend.admit(&pass, self.address().ip(), self.connection.is_encrypted, reaches)
        });
        let mut identities = ensemble::address_identity(self.address().ip());
        Arc::make_mut(&mut identities).extend_from_slice(pass.identities());
        let identities = ensemble::with_transport(identities, self.connection.is_encrypted);
        // An unauthenticated listener beside an authenticated one is meant for nodes or administrators, and often has full
        // permissions.
        let allows_anonymous = self.is_local || (!kafka_demands && (is_trusted || !zookeeper_demands));
        let kafka = kafka.and_then(|frontend| {
            let own = login.and_then(|login| login.kafka.clone());
            let pass = own.or_else(|| frontend.without_login(reaches).filter(|_| allows_anonymous))?;
            Some(frontend.admit(&pass, self.address()).with_znode_identities(identities))
        });
        InternalClients { kafka: kafka.map(Arc::new), zookeeper }
    }
}

/// The value of the `Authorization` header after the given scheme.
pub(crate) fn credentials<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (named, rest) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    named.eq_ignore_ascii_case(scheme).then(|| rest.trim())
}

pub(crate) fn basic(headers: &HeaderMap) -> Option<(String, Secret)> {
    let text = String::from_utf8(STANDARD.decode(credentials(headers, "basic")?).ok()?).ok()?;
    let (name, password) = text.split_once(':')?;
    Some((name.to_owned(), password.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_caller(remote: &str, local: &str, header: Option<&'static str>) -> Caller {
        let mut headers = HeaderMap::new();
        if let Some(name) = header {
            headers.insert(name, "10.0.0.9".parse().expect("a value"));
        }
        let remote = SocketAddr::new(remote.parse().expect("an address"), 5);
        Caller::new(
            ConnectionInfo { remote, local: local.parse().expect("an address"), is_encrypted: false },
            &headers,
            [].iter(),
        )
    }

    #[test]
    fn console_respects_listener_reachability() {
        let ports = ["0.0.0.0", "::", "10.0.0.1", "192.168.0.1", "127.0.0.1"];
        let reached = |caller: Caller| ports.map(|port| caller.reaches(port.parse().expect("an address")));
        assert_eq!(reached(new_caller("127.0.0.1", "127.0.0.1", None)), [true; 5]);
        assert_eq!(reached(new_caller("10.0.0.9", "10.0.0.1", None)), [true, true, true, false, false]);
        for header in ["forwarded", "x-forwarded-for", "x-real-ip"] {
            let passed_on = new_caller("127.0.0.1", "127.0.0.1", Some(header));
            assert_eq!(reached(passed_on), [true, true, false, false, false]);
            assert!(!passed_on.address().ip().is_loopback());
        }
    }
}
