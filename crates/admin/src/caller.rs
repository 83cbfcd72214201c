//! The identity of an HTTP client, and its admission by the two protocol front ends.
//!
//! Invariants: a client gets no access through a port that it could not connect to. If either protocol requires
//! authentication, a remote client needs it for both. A request through a proxy, for a public name or from another site is
//! remote, and the address of a request from another site proves nothing. A local proxy cannot always be recognized, so on a node
//! with authentication or single sign-on, an anonymous client is remote too, unless `admin.localhost.trusted` is set.
use crate::http::{self, ConnectionInfo, ForeignSite};
use crate::state::{AdminState, Sources};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, CONNECTION};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Version};
use security::Secret;
use serde::{Deserialize, Serialize};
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
    /// Whether the request is from and for localhost, and shows no sign of a proxy.
    is_direct: bool,
    /// Whether the client is trusted as a user of this host even without a login.
    pub(crate) is_local: bool,
    /// Whether the client may use listeners on loopback, and the permissions that ACLs grant to this host.
    pub(crate) is_on_host: bool,
}

/// The identities established by a password or by single sign-on.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) name: String,
    pub(crate) kafka: Option<kafka::Credentials>,
    pub(crate) zookeeper: zookeeper::Credentials,
}

/// What any node needs to check that a password is still valid, in place of the password.
#[derive(Serialize, Deserialize)]
pub(crate) struct PasswordHashes {
    kafka: Option<kafka::Fingerprint>,
    zookeeper: String,
}

impl Login {
    fn new(
        name: String,
        kafka: Option<kafka::Credentials>,
        zookeeper: Option<zookeeper::Credentials>,
    ) -> Login {
        let mut zookeeper = zookeeper.unwrap_or_default();
        kafka.iter().for_each(|credentials| zookeeper.add(credentials.subject()));
        Login { name, kafka, zookeeper }
    }

    /// The hashes for [`Caller::resume_login`], given the password of this login.
    pub(crate) fn hashes(&self, password: &Secret) -> PasswordHashes {
        PasswordHashes {
            kafka: self.kafka.as_ref().and_then(|credentials| credentials.fingerprint),
            zookeeper: zookeeper::password_digest(&self.name, password),
        }
    }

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

/// Whether the node has single sign-on or a front end that requires authentication.
pub(crate) fn requires_login(state: &AdminState) -> bool {
    state.oidc.is_some() || requires_authentication(&state.sources)
}

/// Whether the request has a header that only proxies add.
fn is_proxied(head: &Parts) -> bool {
    let is_from_proxy = |name: &str| {
        ["forwarded", "via", "x-real-ip"].contains(&name)
            || ["x-forwarded-", "x-envoy-"].iter().any(|prefix| name.starts_with(prefix))
    };
    // By default, nginx adds none of these. It uses HTTP/1.0 and sends `Connection`, which clients of that version do not need.
    head.headers.keys().any(|name| is_from_proxy(name.as_str()))
        || (head.version == Version::HTTP_10 && head.headers.contains_key(CONNECTION))
}

/// A sidecar connects from a loopback address to the pod's address, so both ends count.
fn is_direct(connection: ConnectionInfo, head: &Parts) -> bool {
    connection.remote.ip().is_loopback()
        && connection.local.is_loopback()
        && http::is_for_localhost(&head.headers)
        && !is_proxied(head)
}

impl Caller {
    /// The client of a request.
    pub(crate) fn new(state: &AdminState, connection: ConnectionInfo, head: &Parts) -> Caller {
        let AdminState { sources, config, .. } = state;
        let names = sources.hosts.iter().chain(&config.host);
        let site = http::check_site(&head.headers, names, &config.console_hosts);
        let is_direct = is_direct(connection, head);
        let is_local = is_direct && (config.trusts_localhost || !requires_login(state));
        Caller { connection, site, is_direct, is_local, is_on_host: is_local }
    }

    /// The caller after it has authenticated.
    pub(crate) fn authenticated(self) -> Caller {
        Caller { is_on_host: self.is_direct, ..self }
    }

    /// The caller with a login, which may be unverified.
    pub(crate) fn with_login(self, login: Option<&Login>) -> Caller {
        if login.is_some_and(Login::is_known) { self.authenticated() } else { self }
    }

    /// The other end of the connection, for log messages.
    pub(crate) fn peer(&self) -> SocketAddr {
        self.connection.remote
    }

    /// Rejects a request that may come from a page of another site, with the message for the client.
    pub(crate) fn check_site(&self) -> Result<(), &'static str> {
        self.site.map_err(|foreign| match foreign {
            ForeignSite::Host => "This host name is not allowed. Use the node's IP address, or add the name to admin.console.hosts.",
            ForeignSite::Origin => "Cross-origin requests are not allowed. Behind a proxy, add the console's host name to admin.console.hosts.",
        })
    }

    /// The caller's address for ACL checks. A request through a local proxy must not get the permissions that ACLs grant to this
    /// host.
    pub(crate) fn address(&self) -> SocketAddr {
        match self.site.is_err() || (self.connection.remote.ip().is_loopback() && !self.is_on_host) {
            true => SocketAddr::from(([0, 0, 0, 0], 0)),
            false => self.connection.remote,
        }
    }

    /// Whether the caller could connect to a listener of this node that is bound to this address.
    fn reaches(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.is_on_host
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
            let reaches = |address| self.authenticated().reaches(address);
            let kafka = kafka.and_then(|frontend| frontend.log_in(&name, &password, reaches));
            let zookeeper = zookeeper.map(|frontend| {
                let mut pass = frontend.log_in(&name, &password);
                if kafka.is_some() {
                    frontend.add_stored_user(&mut pass, &name);
                }
                pass
            });
            Login::new(name, kafka, zookeeper)
        });
        let login = proving.await.ok()?;
        drop(turn);
        if !login.is_known() {
            tokio::time::sleep(REFUSAL_DELAY).await;
        }
        Some(login)
    }

    /// The login for a password that a node has received earlier, under this node's current accounts. `None` if Kafka accepted the
    /// password then and rejects it now.
    pub(crate) fn resume_login(
        self,
        sources: &Sources,
        name: String,
        hashes: &PasswordHashes,
    ) -> Result<Option<Login>, kafka::InternalClientError> {
        let mut kafka = None;
        if let Some((frontend, fingerprint)) = sources.internal_connector.as_ref().zip(hashes.kafka) {
            kafka = frontend.resume_login(&name, &fingerprint, |it| self.authenticated().reaches(it))?;
            if kafka.is_none() {
                return Ok(None);
            }
        }
        let zookeeper =
            sources.zookeeper.as_ref().map(zookeeper::Commands::internal_connector).map(|frontend| {
                let mut pass = frontend.resume_login(&name, &hashes.zookeeper);
                if kafka.is_some() {
                    frontend.add_stored_user(&mut pass, &name);
                }
                pass
            });
        Ok(Some(Login::new(name, kafka, zookeeper)))
    }

    /// The login of a user whom the identity provider has authenticated.
    pub(crate) fn log_in_verified(self, sources: &Sources, name: String) -> Login {
        let kafka = sources
            .internal_connector
            .as_ref()
            .and_then(|it| it.verified_user(&name, |address| self.authenticated().reaches(address)));
        let zookeeper =
            sources.zookeeper.as_ref().and_then(|it| it.internal_connector().verified_user(&name));
        Login::new(name, kafka, zookeeper)
    }

    /// Whether `/metrics` may include the names of topics, groups and znodes. A monitoring agent on this host needs no login: it
    /// would lose these series without an error.
    pub(crate) async fn may_see_metric_names(self, state: &AdminState, headers: &HeaderMap) -> bool {
        let is_public = state.config.is_for_metrics || !requires_authentication(&state.sources);
        self.is_direct || self.may_monitor(state, headers, is_public).await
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
        let caller = self.with_login(login);
        let (reaches, address) = (|address| caller.reaches(address), caller.address());
        let (kafka, zookeeper) = (
            sources.internal_connector.as_ref(),
            sources.zookeeper.as_ref().map(|it| it.internal_connector()),
        );
        let kafka_demands = kafka.is_some_and(kafka::InternalConnector::requires_authentication);
        let zookeeper_demands =
            zookeeper.as_ref().is_some_and(zookeeper::InternalConnector::requires_authentication);
        let is_trusted = self.is_local || login.is_some_and(Login::is_known);
        let pass = login.map(|login| login.zookeeper.clone()).unwrap_or_default();
        let zookeeper = zookeeper
            .filter(|_| is_trusted || !kafka_demands)
            .and_then(|frontend| frontend.admit(&pass, address.ip(), self.connection.is_encrypted, reaches));
        let mut identities = ensemble::address_identity(address.ip());
        Arc::make_mut(&mut identities).extend_from_slice(pass.identities());
        let identities = ensemble::with_transport(identities, self.connection.is_encrypted);
        // An unauthenticated listener beside an authenticated one is meant for nodes or administrators, and often has full
        // permissions.
        let allows_anonymous = self.is_local || (!kafka_demands && (is_trusted || !zookeeper_demands));
        let kafka = kafka.and_then(|frontend| {
            let own = login.and_then(|login| login.kafka.clone());
            let pass = own.or_else(|| frontend.without_login(reaches).filter(|_| allows_anonymous))?;
            Some(frontend.admit(&pass, address).with_znode_identities(identities))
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

    fn connection(remote: &str, local: &str) -> ConnectionInfo {
        let remote = SocketAddr::new(remote.parse().expect("an address"), 5);
        ConnectionInfo { remote, local: local.parse().expect("an address"), is_encrypted: false }
    }

    fn head(headers: &[(&str, &str)]) -> Parts {
        let request =
            headers.iter().fold(hyper::Request::builder(), |it, (name, value)| it.header(*name, *value));
        request.body(()).expect("valid headers").into_parts().0
    }

    /// A caller on a node without authentication.
    fn new_caller(remote: &str, local: &str, headers: &[(&str, &str)]) -> Caller {
        let connection = connection(remote, local);
        let is_direct = is_direct(connection, &head(headers));
        Caller { connection, site: Ok(()), is_direct, is_local: is_direct, is_on_host: is_direct }
    }

    #[test]
    fn console_respects_listener_reachability() {
        let ports = ["0.0.0.0", "::", "10.0.0.1", "192.168.0.1", "127.0.0.1"];
        let reached = |caller: Caller| ports.map(|port| caller.reaches(port.parse().expect("an address")));
        assert_eq!(reached(new_caller("127.0.0.1", "127.0.0.1", &[])), [true; 5]);
        assert_eq!(reached(new_caller("10.0.0.9", "10.0.0.1", &[])), [true, true, true, false, false]);
        for header in
            ["forwarded", "via", "x-forwarded-for", "x-forwarded-proto", "x-envoy-internal", "x-real-ip"]
        {
            let passed_on = new_caller("127.0.0.1", "127.0.0.1", &[(header, "10.0.0.9")]).authenticated();
            assert_eq!(reached(passed_on), [true, true, false, false, false]);
            assert!(!passed_on.address().ip().is_loopback());
        }
    }

    #[test]
    fn only_requests_from_and_for_localhost_are_direct() {
        let loopback = connection("127.0.0.1", "127.0.0.1");
        for host in ["localhost", "LOCALHOST:8080", "127.0.0.1:8080", "[::1]:8080", "0.0.0.0:8080"] {
            assert!(is_direct(loopback, &head(&[("host", host), ("connection", "close")])), "{host}");
        }
        for host in ["zoolog.example.com", "localhost.example.com", "10.0.0.1:8080", ""] {
            assert!(!is_direct(loopback, &head(&[("host", host)])), "{host}");
        }
        let for_localhost = [("host", "localhost"), ("origin", "https://zoolog.example.com")];
        assert!(!is_direct(loopback, &head(&for_localhost)));
        assert!(!is_direct(connection("127.0.0.6", "10.0.0.1"), &head(&for_localhost[..1])), "a sidecar");
        let mut from_nginx = head(&[("host", "127.0.0.1:8080"), ("connection", "close")]);
        from_nginx.version = Version::HTTP_10;
        assert!(!is_direct(loopback, &from_nginx));
    }

    #[test]
    fn a_proxy_may_replace_the_host_only_for_pages_of_a_public_name() {
        let public = ["zoolog.example.com".to_owned()];
        for (host, origin, expected) in [
            ("zoolog.example.com", "https://zoolog.example.com", Ok(())),
            ("zoolog.example.com", "https://zoolog.example.com:8443", Ok(())),
            ("127.0.0.1:8080", "https://zoolog.example.com", Ok(())),
            ("upstream", "https://zoolog.example.com", Ok(())),
            ("zoolog.example.com:8080", "http://zoolog.example.com:3000", Err(ForeignSite::Origin)),
            ("127.0.0.1:8080", "https://other.example.com", Err(ForeignSite::Origin)),
            ("127.0.0.1:8080", "null", Err(ForeignSite::Origin)),
            ("other.example.com", "https://other.example.com", Err(ForeignSite::Host)),
        ] {
            let headers = head(&[("host", host), ("origin", origin)]).headers;
            assert_eq!(http::check_site(&headers, [].iter(), &public), expected, "{host} {origin}");
        }
    }
}
