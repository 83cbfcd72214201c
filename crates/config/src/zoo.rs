//! Converts zoo.cfg and ZooKeeper's system properties into the settings of a node's components. The keys themselves are defined
//! in the `settings` crate.
use super::http;
use super::jaas::JaasSource;
use super::quorum::QuorumSecurity;
use super::tls::Tls;
use admin::AdminConfig;
use ensemble::Member;
use net::is_unspecified;
use settings::{ConfigError, ConfigWarning, ServerSettings, ZooCfg, zookeeper_config};
use std::collections::{BTreeMap, HashSet};
use std::path::PathBuf;
use zookeeper::{ConnectionThrottle, Weights, Whitelist, ZooKeeperConfig};

/// The settings from zoo.cfg and the system properties. `None` means a default that depends on other settings.
#[derive(Clone, Debug)]
pub(crate) struct ZooSettings {
    /// The front end's settings.
    pub(crate) frontend: ZooKeeperConfig,
    /// `admin.*` and `metricsProvider.*`
    pub(crate) admin: Vec<AdminConfig>,
    /// `admin.localhost.trusted`, for the listeners of the schema registry.
    pub(crate) trusts_localhost: bool,
    /// `clientPort`
    pub(crate) client_port: Option<u16>,
    /// `dataDir`
    pub(crate) data_dir: Option<PathBuf>,
    /// `dataLogDir`
    pub(crate) data_log_dir: Option<PathBuf>,
    /// `datadir.autocreate`
    pub(crate) creates_dirs: bool,
    /// `db.autocreate`
    pub(crate) makes_trees: bool,
    /// `fsync.warningthresholdms`
    pub(crate) fsync_warning_ms: u64,
    /// `tickTime`
    pub(crate) tick_ms: u32,
    /// `minSessionTimeout`
    pub(crate) session_timeout_min_ms: Option<i32>,
    /// `maxSessionTimeout`
    pub(crate) session_timeout_max_ms: Option<i32>,
    /// `localSessionsEnabled`
    pub(crate) local_sessions: bool,
    /// `localSessionsUpgradingEnabled`
    pub(crate) upgrades_local_sessions: bool,
    /// `snapCount`
    pub(crate) snapshot_every: u64,
    /// `snapSizeLimitInKb`, in bytes.
    pub(crate) snapshot_every_bytes: u64,
    /// `autopurge.snapRetainCount`
    pub(crate) snapshots_kept: usize,
    /// `znode.container.checkIntervalMs`
    pub(crate) container_check_ms: u64,
    /// `znode.container.maxPerMinute`
    pub(crate) containers_per_minute: usize,
    /// The options for request validation: extended types, `skipACL` and `enforceQuota`.
    pub(crate) tree: tree::Options,
    /// `readonlymode.enabled`
    read_only_mode: bool,
    /// `server.N`
    pub(crate) members: BTreeMap<i32, Member>,
    /// `group.N` or `oraclePath`
    pub(crate) has_custom_quorums: bool,
    /// `standaloneEnabled`
    pub(crate) may_be_standalone: bool,
    /// `reconfigEnabled`
    pub(crate) by_reconfig: bool,
    /// `bootstrapWithMajority`
    pub(crate) bootstraps_with_majority: bool,
    /// `electionPortBindRetry`
    pub(crate) bind_attempts: u32,
    /// `peerType=observer`
    pub(crate) is_observer: bool,
    /// `quorumListenOnAllIPs`
    pub(crate) listens_on_all: bool,
    /// `initLimit`
    pub(crate) init_limit: Option<u32>,
    /// `syncLimit`
    pub(crate) sync_limit: Option<u32>,
    /// The available and required client authentication.
    pub(crate) proofs: AuthenticationSettings,
    /// `secureClientPort`, `client.portUnification` and the TLS keys.
    pub(crate) tls: Tls,
    /// `sslQuorum`, `ssl.quorum.*` and `quorum.auth.*`
    pub(crate) quorum: QuorumSecurity,
}

/// The client authentication settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuthenticationSettings {
    /// `java.security.auth.login.config`
    pub(crate) jaas_file: Option<JaasSource>,
    /// `SASLAuthenticationProvider.superPassword`
    pub(crate) super_password: Option<security::Secret>,
    /// `sasl.serverconfig`
    pub(crate) jaas_section: String,
    /// Whether `authProvider.N` enables SASL.
    pub(crate) wants_sasl: bool,
    /// `enforce.auth.schemes`, or its equivalent from `sessionRequireClientSASLAuth`; `None` if nothing is enforced.
    pub(crate) required: Option<Vec<String>>,
    /// `superUser` and `superUser.N`
    pub(crate) sasl_super_users: HashSet<String>,
    /// `X509AuthenticationProvider.superUser`
    pub(crate) x509_super_user: Option<String>,
    /// `security.auth_to_local`
    pub(crate) kerberos_rules: String,
    /// The negation of `kerberos.removeHostFromPrincipal`.
    pub(crate) keeps_host: bool,
    /// The negation of `kerberos.removeRealmFromPrincipal`.
    pub(crate) keeps_realm: bool,
}

impl AuthenticationSettings {
    fn of(
        settings: &ServerSettings,
        sasl_super_users: HashSet<String>,
        wants_sasl: bool,
    ) -> AuthenticationSettings {
        let required = match (settings.requires_sasl, settings.enforces_schemes) {
            (true, _) => Some(vec!["sasl".to_owned()]),
            (false, true) => Some(settings.enforced_schemes.clone().unwrap_or_default()),
            (false, false) => None,
        };
        AuthenticationSettings {
            jaas_file: None,
            super_password: settings.sasl_super_password.clone(),
            jaas_section: settings.jaas_section.clone(),
            wants_sasl,
            required,
            sasl_super_users,
            x509_super_user: settings.x509_super_user.clone(),
            kerberos_rules: settings.kerberos_rules.clone(),
            keeps_host: !settings.kerberos_removes_host,
            keeps_realm: !settings.kerberos_removes_realm,
        }
    }
}

/// The settings while they are being parsed.
#[derive(Debug, Default)]
pub(crate) struct Reading {
    cfg: ZooCfg,
    members: BTreeMap<i32, Member>,
    has_custom_quorums: bool,
    /// The super users, by configuration key.
    super_users: BTreeMap<String, String>,
    /// The classes of `authProvider.N`.
    providers: BTreeMap<String, String>,
}

impl Reading {
    /// Applies a setting, if it is a ZooKeeper key.
    pub(crate) fn set(&mut self, key: &str, value: &str) -> Result<Vec<ConfigWarning>, ConfigError> {
        let mut warnings = self.cfg.set(key, value)?;
        let mut warn = |text| warnings.push(ConfigWarning::new(key, text));
        if key.ends_with("superDigest") && !value.trim().is_empty() && !value.contains(':') {
            warn(format!("{key} has no effect: expected user:base64(sha1(user:password))"));
        }
        let value_of = |family: &str| {
            let name = key.strip_prefix("zookeeper.").unwrap_or(key).strip_prefix(family)?;
            (name.is_empty() || name.starts_with('.')).then(|| (name.to_owned(), value.trim().to_owned()))
        };
        self.super_users.extend(value_of("superUser"));
        self.providers.extend(value_of("authProvider"));
        self.has_custom_quorums |=
            value_of("group").or(value_of("oraclePath")).is_some_and(|(_, value)| !value.is_empty());
        if let Some(id) = member_id(key).filter(|_| !value.trim().is_empty()) {
            let invalid = |allowed| ConfigError::InvalidValue {
                key: key.to_owned(),
                value: value.trim().to_owned(),
                allowed,
            };
            let id = i32::try_from(id).ok().filter(|id| *id >= 0);
            let id = id.ok_or_else(|| invalid(format!("a key server.N where N is 0 to {}", i32::MAX)))?;
            let member = Member::parse(value.trim()).map_err(invalid)?;
            if member.has_alternatives {
                warn(format!("{key}={}: only the first host is used", value.trim()));
            }
            self.members.insert(id, member);
        }
        Ok(warnings)
    }

    /// Returns the settings, with defaults filled in.
    pub(crate) fn finish(self) -> ZooSettings {
        let settings = self.cfg.settings();
        let timeout = |ms: i32| Some(ms).filter(|ms| *ms > 0);
        let has_provider = |name: &str| self.providers.values().any(|class| class.ends_with(name));
        let wants_sasl = has_provider(".SASLAuthenticationProvider");
        let ensemble_names = settings
            .ensemble_names
            .clone()
            .or_else(|| has_provider(".EnsembleAuthenticationProvider").then(Vec::new));
        let super_users = self.super_users.into_values().filter(|user| !user.is_empty()).collect();
        ZooSettings {
            admin: http::ports(&settings, self.cfg.is_set("admin.serverPort")),
            trusts_localhost: settings.admin_trusts_localhost,
            client_port: self.cfg.is_set("clientPort").then(|| port(settings.client_port)),
            data_dir: settings.data_dir.as_ref().map(PathBuf::from),
            data_log_dir: settings.data_log_dir.as_ref().map(PathBuf::from),
            creates_dirs: settings.creates_dirs,
            makes_trees: settings.makes_trees,
            fsync_warning_ms: u64::try_from(settings.fsync_warning_ms).unwrap_or(0),
            tick_ms: settings.tick_ms.unsigned_abs(),
            session_timeout_min_ms: timeout(settings.session_timeout_min_ms),
            session_timeout_max_ms: timeout(settings.session_timeout_max_ms),
            local_sessions: settings.local_sessions,
            upgrades_local_sessions: settings.upgrades_local_sessions,
            snapshot_every: u64::from(settings.snapshot_every.unsigned_abs()),
            snapshot_every_bytes: match settings.snapshot_size_limit_kb {
                ..=0 => u64::MAX,
                kilobytes => kilobytes.unsigned_abs().saturating_mul(1024),
            },
            snapshots_kept: settings.snapshots_kept.unsigned_abs() as usize,
            container_check_ms: u64::from(settings.container_check_ms.unsigned_abs()),
            containers_per_minute: settings.containers_per_minute.unsigned_abs() as usize,
            tree: tree::Options {
                protection: None,
                extended_types: settings.extended_types,
                // Only this exact value counts, as in `ZooKeeperServer`. No other value may disable ACL checks.
                skip_acl: settings.skip_acl == "yes",
                enforce_quota: settings.enforce_quota,
                unused_container_ms: settings.unused_container_ms,
                sasl: wants_sasl
                    || settings.requires_sasl
                    || settings.enforces_schemes
                        && settings.enforced_schemes.iter().flatten().any(|it| it == "sasl")
                    || settings.jaas_file.is_some()
                    || settings.oidc_issuer.is_some(),
                x509: has_provider(".X509AuthenticationProvider")
                    || settings.unifies_ports
                    || settings.secure_client_port.is_some(),
            },
            read_only_mode: settings.read_only_mode,
            members: self.members,
            has_custom_quorums: self.has_custom_quorums,
            may_be_standalone: settings.standalone,
            by_reconfig: settings.by_reconfig,
            bootstraps_with_majority: settings.bootstraps_with_majority,
            bind_attempts: settings.peer_bind_attempts.unsigned_abs(),
            is_observer: settings.peer_type.eq_ignore_ascii_case("observer"),
            listens_on_all: settings.listens_on_all,
            init_limit: settings.init_limit.map(i32::unsigned_abs),
            sync_limit: settings.sync_limit.map(i32::unsigned_abs),
            tls: Tls::of(&settings),
            quorum: QuorumSecurity::of(&settings),
            proofs: AuthenticationSettings::of(&settings, super_users, wants_sasl),
            frontend: ZooKeeperConfig { ensemble_names, ..frontend(&settings) },
        }
    }
}

/// The front end's own settings. The ports may still come from this server's entry.
fn frontend(settings: &ServerSettings) -> ZooKeeperConfig {
    // A negative number counts as 0.
    let count = |number: i32| u32::try_from(number).unwrap_or(0);
    let weights = Weights {
        new: count(settings.new_session_weight),
        local: count(settings.local_session_weight),
        renewed: count(settings.renewed_session_weight),
    };
    ZooKeeperConfig {
        read_only_mode: settings.read_only_mode,
        connection_throttle: ConnectionThrottle {
            tokens: count(settings.connection_tokens),
            fill_ms: count(settings.connection_fill_ms),
            fill_count: count(settings.connection_fill_count),
            freeze_ms: u32::try_from(settings.connection_freeze_ms).ok(),
            drop_increase: settings.connection_drop_increase,
            drop_decrease: settings.connection_drop_decrease,
            decrease_ratio: settings.connection_decrease_ratio,
            weights: settings.connection_weights.then_some(weights),
        },
        request_throttle_max: count(settings.request_throttle_max),
        request_throttle_stall_ms: count(settings.request_throttle_stall_ms),
        throttled_op_wait_ms: count(settings.throttled_op_wait_ms),
        client_port_address: settings.client_port_address.clone(),
        client_port_listen_backlog: u32::try_from(settings.client_port_listen_backlog).ok(),
        max_client_cnxns: settings.max_client_cnxns.unsigned_abs(),
        max_cnxns: settings.max_cnxns.unsigned_abs(),
        jute_max_buffer: settings.jute_max_buffer.unsigned_abs(),
        global_outstanding_limit: settings.global_outstanding_limit.unsigned_abs(),
        sessionless_timeout_ms: settings.sessionless_timeout_ms.unsigned_abs(),
        four_letter_commands: Whitelist::parse(&settings.four_letter_commands),
        super_digest: settings.super_digest.clone(),
        digest_enabled: settings.digest_enabled,
        keeps_failed_logins: settings.keeps_failed_logins,
        audits: settings.audits,
        namespace_metrics: settings.namespace_metrics,
        ..ZooKeeperConfig::default()
    }
}

/// Converts a port whose range has already been validated.
fn port(number: i32) -> u16 {
    u16::try_from(number).unwrap_or(zookeeper::DEFAULT_CLIENT_PORT)
}

/// The ID in a `server.N` key.
pub(super) fn member_id(key: &str) -> Option<i64> {
    key.strip_prefix("zookeeper.").unwrap_or(key).strip_prefix("server.")?.parse().ok()
}

/// Whether ZooKeeper knows the key, with or without the prefix of its system properties.
pub(crate) fn knows(key: &str) -> bool {
    zookeeper_config(key).is_some()
}

impl ZooSettings {
    /// Whether the node has the port to which a key applies. A key of TLS applies only to a port that uses TLS.
    pub(super) fn has_port_for(&self, key: &str) -> bool {
        match settings::zookeeper_config(key).map_or(key, |def| def.name) {
            // The AdminServer uses the quorum's keys.
            name if name.starts_with("ssl.quorum.") => {
                self.quorum.uses_tls() || self.admin.iter().any(|port| port.https.is_some())
            }
            name if name.starts_with("ssl.") => self.tls.is_on(),
            "IPAuthenticationProvider.usexforwardedfor" => !self.admin.is_empty(),
            _ => true,
        }
    }

    /// The minimum session timeout: as configured, or two ticks.
    pub(crate) fn session_timeout_min_ms(&self) -> i32 {
        self.session_timeout_min_ms.unwrap_or_else(|| ticks(self.tick_ms, 2))
    }

    /// The maximum session timeout: as configured, or twenty ticks.
    pub(crate) fn session_timeout_max_ms(&self) -> i32 {
        self.session_timeout_max_ms.unwrap_or_else(|| ticks(self.tick_ms, 20))
    }

    /// Whether a client port is configured for the node with this ID.
    pub(crate) fn has_client_port(&self, id: Option<i32>) -> bool {
        let own = id.and_then(|id| self.members.get(&id));
        self.tls.secure_port.is_some() || self.client_port.or_else(|| own?.client_port).is_some()
    }

    /// The conflicts between the client address in this node's server entry and `clientPort` or `clientPortAddress`. ZooKeeper
    /// refuses to start on a conflict (`setupClientPort`), while this server uses the two keys.
    pub(crate) fn contradictions(&self, id: Option<i32>) -> Vec<String> {
        let Some((id, own)) = id.and_then(|id| Some((id, self.members.get(&id)?))) else { return Vec::new() };
        let mut found = Vec::new();
        if let (Some(port), Some(in_line)) = (self.client_port, own.client_port)
            && port != in_line
        {
            found.push(format!(
                "clientPort is {port}, but server.{id} specifies the client port {in_line}; clientPort takes precedence"
            ));
        }
        if let (Some(address), Some(in_line)) = (&self.frontend.client_port_address, &own.client_host)
            && address != in_line
            && !is_unspecified(address)
        {
            found.push(format!(
                "clientPortAddress is {address}, but server.{id} specifies the client address {in_line}; clientPortAddress takes precedence"
            ));
        }
        found
    }

    /// The front end's settings for the node with this ID, with dependent settings filled in.
    pub(crate) fn frontend(&self, id: Option<i32>) -> ZooKeeperConfig {
        let mut frontend = self.frontend.clone();
        let own = id.and_then(|id| self.members.get(&id));
        let port = self.client_port.or_else(|| own?.client_port);
        frontend.client_port = port.unwrap_or(zookeeper::DEFAULT_CLIENT_PORT);
        // Configuring a TLS port disables the implicit plaintext port.
        frontend.has_client_port = port.is_some() || self.tls.secure_port.is_none();
        frontend.secure_port.clone_from(&self.tls.secure_port);
        frontend.unifies_ports = self.tls.unifies_ports;
        frontend.client_port_address = frontend
            .client_port_address
            .or_else(|| own?.client_host.clone())
            .filter(|host| host != "0.0.0.0");
        if self.read_only_mode {
            frontend.four_letter_commands.allow("isro");
        }
        frontend
    }
}

fn ticks(tick_ms: u32, count: u32) -> i32 {
    i32::try_from(tick_ms.saturating_mul(count)).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> ZooSettings {
        let mut reading = Reading::default();
        for (key, value) in pairs {
            reading.set(key, value).unwrap_or_else(|refused| panic!("{refused}"));
        }
        reading.finish()
    }

    fn refusal(key: &str, value: &str) -> String {
        Reading::default().set(key, value).expect_err("it is refused").to_string()
    }

    fn messages(key: &str, value: &str) -> String {
        let warnings = Reading::default().set(key, value).unwrap_or_else(|refused| panic!("{refused}"));
        warnings.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn defaults_are_zookeepers() {
        let settings = read(&[]);
        assert_eq!((settings.session_timeout_min_ms(), settings.session_timeout_max_ms()), (6_000, 60_000));
        assert_eq!((settings.snapshot_every, settings.snapshots_kept), (100_000, 3));
        assert_eq!((settings.container_check_ms, settings.containers_per_minute), (60_000, 10_000));
        let (frontend, default) = (settings.frontend(None), ZooKeeperConfig::default());
        assert_eq!(format!("{frontend:?}"), format!("{default:?}"));
    }

    #[test]
    fn zk_3_42_system_properties_are_keys_with_and_without_their_prefix() {
        for key in ["extendedTypesEnabled", "zookeeper.extendedTypesEnabled"] {
            assert!(read(&[(key, "true")]).tree.extended_types);
        }
        assert!(read(&[("skipACL", "yes")]).tree.skip_acl);
        assert!(read(&[("zookeeper.enforceQuota", "TRUE")]).tree.enforce_quota);
        assert_eq!(read(&[("snapCount", "20")]).snapshot_every, 20);
        assert_eq!(read(&[("jute.maxbuffer", "0x400000")]).frontend.jute_max_buffer, 4 << 20);
        assert_eq!(read(&[("znode.container.checkIntervalMs", "50")]).container_check_ms, 50);
        assert!(knows("authProvider.1") && knows("zookeeper.ssl.keyStore.location"));
        assert!(!knows("num.partitions") && !knows("group.id") && !knows("group.max.size"));
    }

    #[test]
    fn session_timeouts_follow_the_tick_unless_they_are_given() {
        let settings = read(&[("tickTime", "1000"), ("minSessionTimeout", "-1")]);
        assert_eq!((settings.session_timeout_min_ms(), settings.session_timeout_max_ms()), (2_000, 20_000));
        let settings = read(&[("minSessionTimeout", "100"), ("maxSessionTimeout", "200")]);
        assert_eq!((settings.session_timeout_min_ms(), settings.session_timeout_max_ms()), (100, 200));
    }

    #[test]
    fn what_zookeeper_rejects_is_rejected_with_the_allowed_values() {
        assert!(refusal("clientPort", "65536").ends_with("Value must be no more than 65535"));
        assert!(refusal("tickTime", "0").ends_with("Value must be at least 1"));
        assert!(refusal("tickTime", "soon").starts_with("Invalid value soon for configuration tickTime"));
        assert!(refusal("peerType", "voter").contains("participant, observer"));
        assert!(refusal("server.1", "localhost").contains("electionPort"));
        assert!(read(&[("server.2147483647", "h:1:2")]).members.contains_key(&i32::MAX));
        assert!(refusal("server.2147483648", "h:1:2").contains("0 to 2147483647"));
    }

    #[test]
    fn what_zookeeper_accepts_or_corrects_never_prevents_startup() {
        assert!(!read(&[("skipACL", "true")]).tree.skip_acl && !read(&[("skipACL", "YES")]).tree.skip_acl);
        assert!(messages("forceSync", "no").contains("every write is flushed"));
        assert_eq!(messages("forceSync", "yes"), "");
        assert_eq!(read(&[("maxClientCnxns", "-1")]).frontend.max_client_cnxns, 0);
        assert_eq!(read(&[("maxCnxns", "-1")]).frontend.max_cnxns, 0);
        assert_eq!(read(&[("snapCount", "1")]).snapshot_every, 2);
        assert!(messages("snapCount", "1").contains("snapCount=1 is treated as 2"));
        for few in ["0", "1", "2"] {
            assert_eq!(read(&[("autopurge.snapRetainCount", few)]).snapshots_kept, 3);
        }
        assert!(!read(&[("enforceQuota", "1")]).tree.enforce_quota);
        assert!(messages("enforceQuota", "1").contains("is treated as false"));
        assert_eq!(read(&[("globalOutstandingLimit", "many")]).frontend.global_outstanding_limit, 1_000);
        assert!(messages("group.1", "1:2").contains("one vote"));
        assert!(messages("superDigest", "nocolon").contains("base64"));
        assert!(messages("server.1", "a:1:2|b:1:2").contains("only the first"));
    }

    #[test]
    fn an_unsupported_access_control_key_is_rejected() {
        for (key, refused, accepted) in [
            ("ssl.crl", "true", "false"),
            ("ssl.quorum.ocsp", "true", "false"),
            ("ssl.clientHostnameVerification", "true", "false"),
            ("ssl.context.supplier.class", "our.Supplier", ""),
            ("ssl.authProvider", "ours", "x509"),
            (
                "authProvider.1",
                "our.Provider",
                "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider",
            ),
            ("DigestAuthenticationProvider.digestAlg", "SHA3-256", "SHA1"),
            ("IPAuthenticationProvider.usexforwardedfor", "true", "false"),
        ] {
            assert!(refusal(key, refused).contains(key));
            assert_eq!(messages(key, accepted), "");
        }
    }

    #[test]
    fn an_empty_value_counts_as_unset() {
        assert_eq!(messages("secureClientPort", ""), "");
        assert_eq!(read(&[("tickTime", "5"), ("tickTime", " ")]).tick_ms, 3_000);
    }

    #[test]
    fn settings_without_effect_are_reported() {
        assert!(messages("jvm.pause.monitor", "true").starts_with("jvm.pause.monitor has no effect: "));
        assert!(messages("preAllocSize", "64").contains("__znodes"));
        let provider =
            |name: &str| messages("authProvider.1", &format!("org.apache.zookeeper.server.auth.{name}"));
        assert_eq!(provider("SASLAuthenticationProvider"), "");
        assert_eq!(
            (messages("admin.enableServer", "false"), messages("initLimit", "10")),
            (String::new(), String::new())
        );
    }

    #[test]
    fn the_own_server_entry_may_specify_the_client_port() {
        let settings = read(&[
            ("server.1", "localhost:2888:3888:participant;127.0.0.1:2191"),
            ("server.2", "h:1:2;2192"),
        ]);
        let frontend = settings.frontend(Some(1));
        assert_eq!(
            (frontend.client_port, frontend.client_port_address.as_deref()),
            (2191, Some("127.0.0.1"))
        );
        let frontend = settings.frontend(Some(2));
        assert_eq!((frontend.client_port, frontend.client_port_address), (2192, None));
        assert_eq!(settings.frontend(Some(3)).client_port, zookeeper::DEFAULT_CLIENT_PORT);
        assert!(settings.contradictions(Some(1)).is_empty());
    }

    #[test]
    fn a_server_entry_that_contradicts_the_client_port_is_reported() {
        let other =
            read(&[("server.1", "h:1:2;h:2191"), ("clientPort", "5"), ("clientPortAddress", "127.0.0.1")]);
        assert_eq!(other.frontend(Some(1)).client_port, 5);
        let reported = other.contradictions(Some(1)).join("; ");
        assert!(
            reported.contains("clientPort is 5, but server.1") && reported.contains("2191"),
            "{reported}"
        );
        assert!(reported.contains("clientPortAddress is 127.0.0.1"), "{reported}");
        assert!(other.contradictions(Some(2)).is_empty() && other.contradictions(None).is_empty());
        let same = read(&[("server.1", "h:1:2;h:5"), ("clientPort", "5"), ("clientPortAddress", "0.0.0.0")]);
        assert!(same.contradictions(Some(1)).is_empty());
    }

    #[test]
    fn settings_of_an_ensemble() {
        let settings =
            read(&[("peerType", "OBSERVER"), ("quorumListenOnAllIPs", "true"), ("initLimit", "10")]);
        assert!(settings.is_observer && settings.listens_on_all);
        assert_eq!((settings.init_limit, settings.sync_limit), (Some(10), None));
    }

    #[test]
    fn http_is_served_on_the_ports_of_both_of_zookeepers_http_servers() {
        let of = |pairs: &[(&str, &str)]| -> Vec<(Option<String>, u16, bool)> {
            let admin = read(pairs).admin.into_iter();
            admin.map(|it| (it.host, it.port, it.is_default)).collect()
        };
        assert_eq!(of(&[]), [(None, 8080, true)]);
        assert_eq!(of(&[("admin.enableServer", "false")]), []);
        let moved = [("admin.serverAddress", "127.0.0.1"), ("zookeeper.admin.serverPort", "9")];
        assert_eq!(of(&moved), [(Some("127.0.0.1".to_owned()), 9, false)]);
        let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
        assert_eq!(of(&[("metricsProvider.className", class)]), [(None, 8080, true), (None, 7000, false)]);
    }

    #[test]
    fn read_only_mode_allows_isro() {
        let with = read(&[("readonlymode.enabled", "true")]).frontend(None).four_letter_commands;
        assert_ne!(with, read(&[]).frontend(None).four_letter_commands);
    }
}
