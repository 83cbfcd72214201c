//! In-process clients, such as console users. They have no session, and are subject to the same
//! authentication and ACLs as other clients.
//!
//! Invariants: an internal client has no more identities than a connection with the same credentials, and
//! sees only what a read would return. Its changes appear in the audit log.
use crate::audit::{AuditedWrite, Requester};
use crate::auth;
use crate::authentication::{Authentication, SASL};
use crate::connection::Connection;
use crate::four_letter::FourLetterCommand;
use crate::four_letter::text::java_ip;
use crate::frontend::Frontend;
use crate::reads::permitted;
use ensemble::{Identities, OpResult, Refusal, WatcherId};
use jute::ErrorCode;
use jute::history::{HistoryRequest, HistoryResponse};
use security::{Proof, Secret, Subject};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tree::{AclList, AuthId, NodeRef, Op, Options, Perms, Request, SessionId, Tree, TreeError, ZnodePath};

/// Authenticates and creates in-process clients.
#[derive(Clone)]
pub struct InternalConnector {
    frontend: Arc<Frontend>,
}

/// A user's authenticated identities, other than the IP address.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    identities: Vec<AuthId>,
    schemes: Vec<&'static str>,
    is_known: bool,
}

/// An admitted in-process client.
#[derive(Clone)]
pub struct InternalClient {
    /// Set if it acts for a connection.
    session: Option<SessionId>,
    frontend: Arc<Frontend>,
    ip: IpAddr,
    identities: Identities,
}

/// A consistent view of the tree, filtered by an in-process client's permissions.
#[derive(Clone, Copy)]
pub struct AuthorizedView<'a> {
    tree: &'a Tree,
    identities: &'a [AuthId],
    options: &'a Options,
}

/// A client that is connected to this node.
#[derive(Clone, Copy, Debug)]
pub struct Client {
    pub session: SessionId,
    /// That session's timeout.
    pub timeout_ms: i32,
    /// Its address.
    pub remote: SocketAddr,
    /// When it connected, in milliseconds since the Unix epoch.
    pub since_ms: i64,
    /// How many requests it has sent.
    pub requests: u64,
    /// Its ID in the watch table.
    pub watcher: WatcherId,
}

/// Why an in-process client's write failed.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// It exceeds the request size limit for clients.
    #[error("the change has {bytes} bytes, and jute.maxbuffer allows {most}")]
    TooLarge {
        /// The size of its paths and data.
        bytes: usize,
        /// The limit.
        most: u32,
    },
    /// The ensemble rejected it.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

impl Credentials {
    /// Whether the server verified the password. Any client can present a `digest`: it grants access to the znodes whose ACLs
    /// list it, but does not identify a known user.
    pub fn is_known(&self) -> bool {
        self.is_known
    }

    /// The authenticated identities, without the address.
    pub fn identities(&self) -> &[AuthId] {
        &self.identities
    }

    /// Adds the identities that the user authenticated with on the Kafka front end.
    pub fn add(&mut self, subject: &Subject) {
        self.identities.extend(ensemble::proven_identities(subject));
    }
}

/// The ID of the `digest` identity for a user name and password.
pub fn password_digest(name: &str, password: &Secret) -> String {
    tree::digest_id(format!("{name}:{}", password.expose()).as_bytes()).id.to_string()
}

impl InternalConnector {
    pub(crate) fn new(frontend: Arc<Frontend>) -> InternalConnector {
        InternalConnector { frontend }
    }

    /// Whether clients on other hosts must authenticate.
    pub fn requires_authentication(&self) -> bool {
        let by_certificate = self.frontend.addresses().secure.is_some() && self.demands_certificates();
        !Authentication::new(&self.frontend, &["ip"]).is_settled()
            || (by_certificate && self.ports().all(|ip| ip.is_loopback()))
    }

    fn demands_certificates(&self) -> bool {
        self.frontend.config.tls.as_ref().is_some_and(|tls| tls.client_auth == net::ClientAuth::Required)
    }

    /// The addresses that accept clients without a certificate.
    fn ports(&self) -> impl Iterator<Item = IpAddr> {
        let addresses = self.frontend.addresses();
        let secure = addresses.secure.filter(|_| !self.demands_certificates());
        addresses.client.into_iter().chain(secure).map(|address| address.ip())
    }

    /// The credentials for a user name and password: a SASL identity if they match the JAAS file, and always a `digest`.
    pub fn log_in(&self, name: &str, password: &Secret) -> Credentials {
        let logins = self.frontend.config.logins.as_ref();
        let is_verified = logins.is_some_and(|known| known.fit(name, password.expose()));
        self.password_credentials(name, &password_digest(name, password), is_verified)
    }

    /// The current credentials for a password that a node has received earlier, given its [`password_digest`].
    pub fn resume_login(&self, name: &str, digest: &str) -> Credentials {
        let password = self.frontend.config.logins.as_ref().and_then(|known| known.get(name));
        let is_verified = password.is_some_and(|password| password_digest(name, password) == digest);
        self.password_credentials(name, digest, is_verified)
    }

    fn password_credentials(&self, name: &str, digest: &str, is_verified: bool) -> Credentials {
        let mut pass = self.digest_credentials(AuthId::new("digest", digest));
        if let Some(sasl) = is_verified.then(|| self.verified_user(name)).flatten() {
            pass.identities.extend(sasl.identities);
            pass.schemes.extend(sasl.schemes);
            pass.is_known = true;
        }
        pass
    }

    /// Adds SASL to the credentials of a user whose password the Kafka front end has verified, if that user is stored and could
    /// authenticate on the ZooKeeper port too.
    pub fn add_stored_user(&self, pass: &mut Credentials, name: &str) {
        let is_in_file = self.frontend.config.logins.as_ref().is_some_and(|known| known.get(name).is_some());
        let is_stored = !is_in_file && crate::authentication::stored_secret(&self.frontend, name).is_some();
        if let Some(sasl) = is_stored.then(|| self.verified_user(name)).flatten() {
            pass.identities.extend(sasl.identities);
            pass.schemes.extend(sasl.schemes);
        }
    }

    /// The credentials of a user whom the caller has authenticated, as if with SASL.
    pub fn verified_user(&self, name: &str) -> Option<Credentials> {
        let subject = self.frontend.config.subjects.subject(&Proof::Sasl { name: name.to_owned() }).ok()?;
        let identities = ensemble::proven_identities(&subject).collect();
        Some(Credentials { identities, schemes: vec![SASL], is_known: true })
    }

    /// The credentials from `addauth digest`.
    pub fn digest(&self, credentials: &[u8]) -> Credentials {
        self.digest_credentials(tree::digest_id(credentials))
    }

    fn digest_credentials(&self, digest: AuthId) -> Credentials {
        let Some(identities) = auth::digest_identities(digest, &self.frontend.config) else {
            return Credentials::default();
        };
        Credentials { is_known: tree::is_super(&identities), identities, schemes: vec!["digest"] }
    }

    /// The credentials for a certificate with this subject; `None` if no mapping rule matches.
    pub fn certificate(&self, subject: &str) -> Option<Credentials> {
        let subject = self
            .frontend
            .config
            .subjects
            .subject(&Proof::Certificate { subject: subject.to_owned() })
            .ok()?;
        let identities = ensemble::proven_identities(&subject).collect();
        Some(Credentials { identities, schemes: vec!["x509"], is_known: true })
    }

    /// Admits a client at `remote` that `reaches` the address of a port and meets that port's requirements.
    pub fn admit(
        &self,
        pass: &Credentials,
        remote: IpAddr,
        is_encrypted: bool,
        reaches: impl Fn(IpAddr) -> bool,
    ) -> Option<InternalClient> {
        let (schemes, addresses) = ([&["ip"], &pass.schemes[..]].concat(), self.frontend.addresses());
        let meets_tls = is_encrypted && (!self.demands_certificates() || schemes.contains(&"x509"));
        let mut ports = addresses.client.into_iter().chain(addresses.secure.filter(|_| meets_tls));
        let may_enter = ports.any(|port| reaches(port.ip()))
            && Authentication::new(&self.frontend, &schemes).is_settled();
        may_enter.then(|| self.internal_client(pass, remote))
    }

    /// Creates a client without enforcing the required schemes, for operations that only an ACL protects, such as the
    /// AdminServer's snapshots.
    pub fn internal_client(&self, pass: &Credentials, remote: IpAddr) -> InternalClient {
        let address = AuthId::new("ip", &java_ip(remote));
        let identities = std::iter::once(address).chain(pass.identities.iter().cloned()).collect();
        InternalClient {
            session: None,
            frontend: self.frontend.clone(),
            ip: remote,
            identities: Arc::new(identities),
        }
    }
}

impl InternalClient {
    /// A client whose writes are attributed to the session of a connection.
    pub(crate) fn of_connection(connection: &Connection, identities: Identities) -> InternalClient {
        let (frontend, session) =
            (connection.frontend().clone(), connection.session().map(|session| session.id));
        InternalClient { session, frontend, ip: connection.remote().ip(), identities }
    }

    /// Reads or restores an earlier state of the tree. See [`history::History::execute`].
    pub async fn history(
        &self,
        request: HistoryRequest,
        is_cancelled: impl Fn() -> bool + Clone + Send + 'static,
    ) -> HistoryResponse {
        let write = |ops| async move { self.submit(Request::Multi(ops)).await.map(drop) };
        self.frontend.history.execute(self.identities.clone(), request, write, is_cancelled).await
    }

    /// Whether reads are currently served.
    pub fn is_served(&self) -> bool {
        self.frontend.is_serving() || self.frontend.read_only.is_on()
    }

    /// Whether the client bypasses ACLs.
    pub fn is_super(&self) -> bool {
        tree::is_super(&self.identities)
    }

    /// Whether `acl` grants each of `perms` to this client.
    pub fn is_granted(&self, acl: &AclList, perms: &[Perms]) -> bool {
        let options = &self.frontend.ensemble.config().tree;
        perms.iter().all(|perm| tree::permits(acl, &self.identities, *perm, options))
    }

    /// The same client, bypassing ACLs. The audit log still shows its identity.
    pub fn above_acls(self) -> InternalClient {
        let identities = self.identities.iter().cloned().chain([AuthId::superuser()]).collect();
        InternalClient { identities: Arc::new(identities), ..self }
    }

    /// How many bytes the operations of one [`InternalClient::write_restored`] may have.
    pub fn write_bytes_max(&self) -> usize {
        self.frontend.config.largest_request() as usize
    }

    /// Whether the four-letter commands that reveal client addresses and watches are whitelisted.
    pub fn are_clients_public(&self) -> bool {
        [FourLetterCommand::Cons, FourLetterCommand::Wchc]
            .into_iter()
            .all(|word| self.frontend.config.four_letter_commands.contains(word))
    }

    /// Reads the tree. Writes are blocked meanwhile, so `read` must be short.
    pub fn read<R>(&self, read: impl FnOnce(AuthorizedView<'_>) -> R) -> R {
        let options = &self.frontend.ensemble.config().tree;
        self.frontend
            .ensemble
            .read(|view| read(AuthorizedView { tree: view.tree(), identities: &self.identities, options }))
    }

    /// Executes the operations as one transaction.
    ///
    /// # Errors
    /// None of them was executed, or the outcome is unknown.
    pub async fn write(&self, ops: Vec<Op>) -> Result<Vec<OpResult>, WriteError> {
        self.write_within(ops, self.frontend.config.jute_max_buffer).await
    }

    /// Writes for a snapshot restore, whose znodes may have been written through Keeper's extensions.
    ///
    /// # Errors
    /// As for [`InternalClient::write`].
    pub async fn write_restored(&self, ops: Vec<Op>) -> Result<Vec<OpResult>, WriteError> {
        self.write_within(ops, self.frontend.config.largest_request()).await
    }

    async fn write_within(&self, ops: Vec<Op>, most: u32) -> Result<Vec<OpResult>, WriteError> {
        let bytes = ops.iter().filter(|op| !matches!(op, Op::RaiseCounters { .. })).map(Op::size).sum();
        if bytes > most as usize {
            return Err(WriteError::TooLarge { bytes, most });
        }
        if !self.frontend.is_serving() {
            return Err(Refusal::NotServing.into());
        }
        // A multi cannot contain a setACL.
        let request = match <[Op; 1]>::try_from(ops) {
            Ok([op]) => Request::Op(op),
            Err(ops) => Request::Multi(ops),
        };
        Ok(self.submit(request).await?)
    }

    async fn submit(&self, request: Request) -> Result<Vec<OpResult>, Refusal> {
        // The log does not know local sessions.
        let session =
            self.session.filter(|id| self.frontend.ensemble.read(|view| view.tree().session(*id).is_some()));
        let trail = self.frontend.config.audits.then(|| {
            AuditedWrite::new(Requester::at(self.ip, &self.identities).with_session(self.session), &request)
        });
        let result = self
            .frontend
            .ensemble
            .write(session, &self.identities, request)
            .await
            .map(|(_, results)| results);
        if let Some(trail) = trail {
            trail.log(&result);
        }
        result
    }

    /// The clients with a session that are connected to this node.
    pub fn clients(&self) -> Vec<Client> {
        let clients = self.frontend.connections().into_iter().filter_map(|connection| {
            let snapshot = connection.snapshot();
            let session = snapshot.session?;
            Some(Client {
                session: session.id,
                timeout_ms: session.timeout_ms,
                remote: connection.remote(),
                since_ms: connection.established_wall_ms(),
                requests: snapshot.stats.received,
                watcher: session.watcher,
            })
        });
        clients.collect()
    }
}

impl<'a> AuthorizedView<'a> {
    /// A znode whose data and children the client may read.
    pub fn node(&self, path: &str) -> Result<NodeRef<'a>, TreeError> {
        permitted(self.tree, path, self.identities, Perms::READ, self.options).map_err(|error| match error {
            ErrorCode::NoAuth => TreeError::NoAuth,
            _ => TreeError::NoNode,
        })
    }

    /// The ACL of a readable znode, as `getACL` returns it.
    pub fn acl(&self, node: NodeRef<'_>) -> AclList {
        tree::masked_for(node.acl(), self.identities, self.options)
    }

    /// Whether the client may see a path: it can read all its ancestors, and the znode itself if that exists.
    pub fn may_see_path(&self, path: &str) -> bool {
        let ancestors = path.match_indices('/').map(|(at, _)| &path[..at]);
        ancestors.chain([path]).all(|path| !matches!(self.node(path), Err(TreeError::NoAuth)))
    }

    /// All sessions in ID order, with their timeouts and their numbers of ephemeral znodes.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, i32, usize)> + use<'a> {
        self.tree.sessions().map(|(id, session)| (id, session.timeout_ms, session.ephemeral_count()))
    }

    /// The ephemeral znodes of a session that the client may see.
    pub fn ephemerals(&self, session: SessionId) -> Vec<ZnodePath> {
        let mut paths = self.tree.ephemerals(session, "");
        paths.retain(|path| self.may_see_path(path));
        paths
    }
}
