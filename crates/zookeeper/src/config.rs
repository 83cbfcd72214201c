//! What the door needs to know of the configuration; the binary fills it from `zoo.cfg` and its own keys. Session timeouts,
//! the tick and the data folder are the ensemble's.
//!
//! Invariant: plain values with ZooKeeper's defaults, no parsing of files; every limit of the door is a field here or a named
//! constant of the module that enforces it.
use crate::four_letter::Whitelist;
use crate::throttle::ConnectionThrottle;
use net::TlsOptions;
use security::sasl::gssapi::Kerberos;
use security::{Passwords, SubjectRules};

/// ZooKeeper's `clientPort` when nothing is configured.
pub const DEFAULT_CLIENT_PORT: u16 = 2181;

/// The door's settings. Times are in milliseconds, sizes in bytes.
#[derive(Clone, Debug)]
pub struct ZooKeeperConfig {
    /// `clientPortAddress`: a name or address to listen on; `None` is every address of the machine, IPv6 and IPv4.
    pub client_port_address: Option<String>,
    /// Whether `client_port_address` is a safe default and not the user's choice. It then restricts only this port.
    pub has_default_address: bool,
    /// `clientPort`; 0 takes a free port.
    pub client_port: u16,
    /// Whether `client_port` is open; it needn't be if there is a `secure_port`.
    pub has_client_port: bool,
    /// Where clients connect with TLS alone.
    pub secure_port: Option<SecurePort>,
    /// `client.portUnification`: whether clients may speak TLS at `client_port`.
    pub unifies_ports: bool,
    /// How TLS is spoken, where it is.
    pub tls: Option<TlsOptions>,
    /// `clientPortListenBacklog`: connections that the kernel holds until they are accepted; `None` is the door's own default.
    pub client_port_listen_backlog: Option<u32>,
    /// `maxClientCnxns`: connections from one address; 0 is no limit.
    pub max_client_cnxns: u32,
    /// `maxCnxns`: connections in all; 0 is no limit.
    pub max_cnxns: u32,
    /// `jute.maxbuffer`: the longest request; a longer one closes its connection.
    pub jute_max_buffer: u32,
    /// The same for connections that use ClickHouse Keeper's extensions, unless `jute.maxbuffer` is higher.
    pub keeper_request_bytes_max: u32,
    /// `globalOutstandingLimit`: unanswered requests of all connections beyond which a connection that has one is read no
    /// further. Several voters share it.
    pub global_outstanding_limit: u32,
    /// `request_throttle_max_requests`: writes of all connections that are under way, beyond which none is started; 0 is no limit.
    pub request_throttle_max: u32,
    /// `request_throttle_stall_time`: how long a connection rests before it looks again whether its write may start.
    pub request_throttle_stall_ms: u32,
    /// `throttled_op_wait_time`: a write that had to wait for longer is refused; 0 is never.
    pub throttled_op_wait_ms: u32,
    /// `connection_throttle_*`.
    pub connection_throttle: ConnectionThrottle,
    /// `zookeeper.nio.sessionlessCnxnTimeout`: how long a connection may stay without a session.
    pub sessionless_timeout_ms: u32,
    /// `readonlymode.enabled`: a server that has lost its quorum lets clients read that are content with that.
    pub read_only_mode: bool,
    /// `4lw.commands.whitelist`.
    pub four_letter_words: Whitelist,
    /// `zookeeper.DigestAuthenticationProvider.superDigest`: `user:base64(sha1(user:password))` of the super user.
    pub super_digest: Option<String>,
    /// `zookeeper.DigestAuthenticationProvider.enabled`.
    pub digest_enabled: bool,
    /// `ensembleAuthName`. `None` disables the scheme `ensemble`, and an empty list accepts every name.
    pub ensemble_names: Option<Vec<String>>,
    /// Who may log in with a password: the section `Server` of the JAAS file. `None` if nobody can.
    pub logins: Option<Passwords>,
    /// How clients log in by Kerberos, if that section names a keytab.
    pub kerberos: Option<Kerberos>,
    /// `allowSaslFailedClients`: whether a client stays whose login has failed.
    pub keeps_failed_logins: bool,
    /// `enforce.auth.schemes`, if they are enforced: a client must have proven something by one of them before it may ask for anything.
    pub required_schemes: Vec<String>,
    /// What follows from what a client proves.
    pub subjects: SubjectRules,
    /// `audit.enable`: whether changes are told to the target `zookeeper.audit` of tracing.
    pub audits: bool,
    /// `metrics.perNamespace.enabled`.
    pub namespace_metrics: bool,
    /// What `conf` shows of the ensemble; `None` on a server that is alone.
    pub quorum: Option<QuorumView>,
}

/// A port for clients with TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecurePort {
    /// `secureClientPortAddress`: a name or address to listen on; `None` is every address of the machine.
    pub address: Option<String>,
    /// `secureClientPort`; 0 takes a free port.
    pub port: u16,
}

/// The settings of a member of an ensemble, for `conf`. Times are in ticks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumView {
    /// `initLimit`.
    pub init_limit: u32,
    /// `syncLimit`.
    pub sync_limit: u32,
    /// The second port of the own `server.N`.
    pub election_port: u16,
    /// The first port of the own `server.N`.
    pub quorum_port: u16,
    /// The members by the configuration, until `/zookeeper/config` says who they are.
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
            four_letter_words: Whitelist::default(),
            super_digest: None,
            digest_enabled: true,
            ensemble_names: None,
            logins: None,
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
