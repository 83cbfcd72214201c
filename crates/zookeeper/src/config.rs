//! The front end's configuration, which the binary fills from `zoo.cfg` and its own keys. Session timeouts, the tick and the data
//! directory are in the ensemble's configuration.
//!
//! Invariant: these are plain values with ZooKeeper's defaults, and no files are parsed here. Every limit of the front end is
//! either a field here or a named constant in the module that enforces it.
use crate::four_letter::Whitelist;
use crate::throttle::ConnectionThrottle;
use net::TlsOptions;
use security::sasl::DigestSecret;
use security::sasl::gssapi::Kerberos;
use security::{Passwords, SubjectRules};

/// The default of ZooKeeper's `clientPort`.
pub const DEFAULT_CLIENT_PORT: u16 = 2181;

/// Finds the secret of a user that is stored in the tree.
pub type StoredUsers = fn(&tree::Tree, &str) -> Option<DigestSecret>;

/// The front end's settings. Times are in milliseconds, sizes in bytes.
#[derive(Clone, Debug)]
pub struct ZooKeeperConfig {
    /// `clientPortAddress`: a host name or address to listen on. `None` means all interfaces, IPv6 and IPv4.
    pub client_port_address: Option<String>,
    /// Whether `client_port_address` is a safe default and not the user's choice. It then restricts only this port.
    pub has_default_address: bool,
    /// `clientPort`; 0 selects a free port.
    pub client_port: u16,
    /// Whether `client_port` is open. It is optional if there is a `secure_port`.
    pub has_client_port: bool,
    /// The TLS-only port.
    pub secure_port: Option<SecurePort>,
    /// `client.portUnification`: whether clients may use TLS on `client_port`.
    pub unifies_ports: bool,
    /// The TLS options, for the ports that use TLS.
    pub tls: Option<TlsOptions>,
    /// `clientPortListenBacklog`: the length of the kernel's accept queue. `None` selects the front end's default.
    pub client_port_listen_backlog: Option<u32>,
    /// `maxClientCnxns`: the maximum number of connections from one address; 0 means no limit.
    pub max_client_cnxns: u32,
    /// `maxCnxns`: the maximum total number of connections; 0 means no limit.
    pub max_cnxns: u32,
    /// `jute.maxbuffer`: the maximum request size. A larger request closes its connection.
    pub jute_max_buffer: u32,
    /// The same for connections that use ClickHouse Keeper's extensions, unless `jute.maxbuffer` is higher.
    pub keeper_request_bytes_max: u32,
    /// `globalOutstandingLimit`: above this many outstanding requests in total, connections with an outstanding request are not
    /// read. The limit is divided among the voters.
    pub global_outstanding_limit: u32,
    /// `request_throttle_max_requests`: the maximum number of in-flight writes across all connections; 0 means no limit.
    pub request_throttle_max: u32,
    /// `request_throttle_stall_time`: how long a throttled connection waits before it retries its write.
    pub request_throttle_stall_ms: u32,
    /// `throttled_op_wait_time`: a write that waited longer than this is rejected; 0 disables the limit.
    pub throttled_op_wait_ms: u32,
    /// `connection_throttle_*`.
    pub connection_throttle: ConnectionThrottle,
    /// `zookeeper.nio.sessionlessCnxnTimeout`: how long a connection may stay without a session.
    pub sessionless_timeout_ms: u32,
    /// `readonlymode.enabled`: a server without a quorum serves reads to clients that accept read-only mode.
    pub read_only_mode: bool,
    /// `4lw.commands.whitelist`.
    pub four_letter_commands: Whitelist,
    /// `zookeeper.DigestAuthenticationProvider.superDigest`: `user:base64(sha1(user:password))` of the super user.
    pub super_digest: Option<String>,
    /// `zookeeper.DigestAuthenticationProvider.enabled`.
    pub digest_enabled: bool,
    /// `ensembleAuthName`. `None` disables the scheme `ensemble`, and an empty list accepts every name.
    pub ensemble_names: Option<Vec<String>>,
    /// The users for SASL password authentication, from the `Server` section of the JAAS file. `None` disables it.
    pub logins: Option<Passwords>,
    /// The users of `zoolog user create`, if they may authenticate too. Those in `logins` take precedence.
    pub stored_users: Option<StoredUsers>,
    /// The Kerberos settings, if that section specifies a keytab.
    pub kerberos: Option<Kerberos>,
    /// `allowSaslFailedClients`: whether a client stays connected after failed SASL authentication.
    pub keeps_failed_logins: bool,
    /// `enforce.auth.schemes`, if enforced: a client must authenticate with one of them before it sends other requests.
    pub required_schemes: Vec<String>,
    /// The rules that map a client's credentials to its identities.
    pub subjects: SubjectRules,
    /// `audit.enable`: whether changes are logged to the `tracing` target `zookeeper.audit`.
    pub audits: bool,
    /// `metrics.perNamespace.enabled`.
    pub namespace_metrics: bool,
    /// The ensemble settings that `conf` shows; `None` on a standalone server.
    pub quorum: Option<QuorumView>,
}

/// A TLS-only client port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecurePort {
    /// `secureClientPortAddress`: a host name or address to listen on. `None` means all interfaces.
    pub address: Option<String>,
    /// `secureClientPort`; 0 selects a free port.
    pub port: u16,
}

/// The settings of a member of an ensemble, for `conf`. Times are in ticks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumView {
    /// `initLimit`.
    pub init_limit: u32,
    /// `syncLimit`.
    pub sync_limit: u32,
    /// The second port of this server's `server.N` entry.
    pub election_port: u16,
    /// The first port of this server's `server.N` entry.
    pub quorum_port: u16,
    /// The configured members, used until `/zookeeper/config` lists them.
    pub membership: String,
}

impl ZooKeeperConfig {
    /// The size limit of a request on any connection.
    pub(crate) fn largest_request(&self) -> u32 {
        self.jute_max_buffer.max(self.keeper_request_bytes_max)
    }
}

impl Default for ZooKeeperConfig {
    fn default() -> Self {
        ZooKeeperConfig {
            client_port_address: None,
            has_default_address: false,
            client_port: DEFAULT_CLIENT_PORT,
            has_client_port: true,
            secure_port: None,
            unifies_ports: false,
            tls: None,
            client_port_listen_backlog: None,
            max_client_cnxns: 60,
            max_cnxns: 0,
            jute_max_buffer: 0xf_ffff,
            keeper_request_bytes_max: 16 << 20,
            global_outstanding_limit: 1000,
            request_throttle_max: 0,
            request_throttle_stall_ms: 100,
            throttled_op_wait_ms: 0,
            connection_throttle: ConnectionThrottle::default(),
            sessionless_timeout_ms: 10_000,
            read_only_mode: false,
            four_letter_commands: Whitelist::default(),
            super_digest: None,
            digest_enabled: true,
            ensemble_names: None,
            logins: None,
            stored_users: None,
            kerberos: None,
            keeps_failed_logins: false,
            required_schemes: Vec::new(),
            subjects: SubjectRules::default(),
            audits: false,
            namespace_metrics: false,
            quorum: None,
        }
    }
}
