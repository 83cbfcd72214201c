//! Client authentication for both front ends, from the settings and the JAAS file.
//!
//! Invariant: an unusable JAAS section prevents startup, and a configuration under which no client can authenticate gets a
//! warning.
use super::diagnostic::Diagnostic;
use super::jaas::JAAS_KEY;
use super::loading::Loading;
use super::zoo::{AuthenticationSettings, ZooSettings};
use security::jaas::{JaasFile, LoginModule, LoginModuleKind};
use security::kerberos::Naming;
use security::sasl::gssapi::{self, Kerberos, OpenService};
use security::{Passwords, SubjectRules};
use settings::BrokerConfig;
use std::sync::Arc;
use zookeeper::ZooKeeperConfig;

/// The key that enforces authentication.
const SCHEMES_KEY: &str = "enforce.auth.schemes";

/// The Kerberos library, if this build has it.
#[cfg(feature = "gssapi")]
pub(crate) const KERBEROS: Option<OpenService> = Some(crate::kerberos::open);
/// The Kerberos library, if this build has it.
#[cfg(not(feature = "gssapi"))]
pub(crate) const KERBEROS: Option<OpenService> = None;

impl Loading {
    /// Configures the front end's available and required authentication schemes, and its identity mapping.
    pub(super) fn logins(
        &mut self,
        zoo: &ZooSettings,
        broker: &BrokerConfig,
        is_broker: bool,
        frontend: &mut ZooKeeperConfig,
    ) {
        let proofs = &zoo.proofs;
        // Stored users need an authenticated Kafka port: a client that may create a user can take its identity.
        let has_stored_users = is_broker && has_scram_clients(broker);
        if let Err(reason) = self.zookeeper_sasl(proofs, has_stored_users, frontend) {
            self.refuse(reason);
        }
        let wants_sasl = proofs.wants_sasl || proofs.required.iter().flatten().any(|scheme| scheme == "sasl");
        if has_stored_users && (frontend.logins.is_some() || (wants_sasl && frontend.kerberos.is_none())) {
            frontend.logins.get_or_insert_default();
            frontend.stored_users = Some(node::stored_digest_secret);
        }
        frontend.subjects = subject_rules(proofs, broker);
        let Some(required) = &proofs.required else { return };
        if required.is_empty() {
            self.refuse(format!(
                "enforce.auth.enabled is true, but {SCHEMES_KEY} is empty; set it to one or more of \
                 digest, ip, sasl and x509"
            ));
        }
        for scheme in required {
            if scheme == "sasl" && frontend.logins.is_none() && frontend.kerberos.is_none() {
                // ZooKeeper also starts, and rejects these clients.
                let text = format!(
                    "SASL is required ({SCHEMES_KEY}, sessionRequireClientSASLAuth), but no ZooKeeper client can use it; enable SCRAM on a Kafka listener and run `zoolog user create`, or list the users in the file that {JAAS_KEY} names"
                );
                self.warnings.push(Diagnostic { origin: None, text });
            }
            if let Some(reason) = missing(scheme, frontend) {
                self.refuse(format!(
                    "clients must authenticate with the scheme {scheme} ({SCHEMES_KEY}, sessionRequireClientSASLAuth), but {reason}"
                ));
            }
        }
        frontend.required_schemes.clone_from(required);
    }

    /// The contents of the JAAS file, if any Kafka listener uses SASL.
    pub(super) fn kafka_logins(&mut self, zoo: &ZooSettings, broker: &BrokerConfig) -> Option<JaasFile> {
        let source = zoo.proofs.jaas_file.as_ref().filter(|_| broker.has_logins())?;
        let file = source.sections(&|name| name.ends_with("KafkaServer"));
        // The section for ZooKeeper clients has reported errors that concern the whole file.
        file.map_err(|reason| {
            if self.errors.iter().all(|error| error.text != reason) {
                self.refuse(reason)
            }
        })
        .ok()
    }

    /// Reads the JAAS section for ZooKeeper clients. As in `ServerCnxnFactory`, the users of all its modules count, whatever their classes.
    fn zookeeper_sasl(
        &mut self,
        proofs: &AuthenticationSettings,
        has_stored_users: bool,
        frontend: &mut ZooKeeperConfig,
    ) -> Result<(), String> {
        let Some(source) = &proofs.jaas_file else { return Ok(()) };
        let section = &proofs.jaas_section;
        let file = source.sections(&|name| name == section)?;
        let modules = file.section(section).unwrap_or_default();
        let mut users = Passwords::default();
        modules.iter().for_each(|module| users.merge(module.users()));
        users.merge(proofs.super_password.iter().map(|password| ("super", password.clone())).collect());
        let has_users = users.users().next().is_some();
        if let Some(module) = modules.iter().find(|module| module.kind() == LoginModuleKind::Kerberos) {
            frontend.kerberos = Some(
                kerberos(module, proofs)
                    .map_err(|reason| format!("{JAAS_KEY}: section {section} uses Kerberos: {reason}"))?,
            );
        } else if !has_users && !has_stored_users && (proofs.wants_sasl || !modules.is_empty()) {
            let text = format!(
                "no ZooKeeper client can authenticate with SASL: {} has no section {section} with user_NAME options or a Krb5LoginModule",
                source.path.display()
            );
            self.warnings.push(Diagnostic { origin: self.origin_of(JAAS_KEY), text });
        }
        frontend.logins =
            (has_users || (!modules.is_empty() && frontend.kerberos.is_none())).then_some(users);
        Ok(())
    }
}

/// Whether a listener for Kafka clients offers SCRAM.
fn has_scram_clients(broker: &BrokerConfig) -> bool {
    let for_clients =
        broker.listeners.iter().filter(|it| !broker.controller_listener_names.contains(&it.name));
    let mechanisms = |name: &str| broker.of_listener(name, "sasl.enabled.mechanisms");
    let mut with_sasl =
        for_clients.filter(|it| it.protocol.has_logins()).filter_map(|it| mechanisms(&it.name));
    with_sasl.any(|names| names.to_string().contains("SCRAM-"))
}

/// Why no client can authenticate with a scheme.
fn missing(scheme: &str, frontend: &ZooKeeperConfig) -> Option<String> {
    match scheme {
        "ip" | "sasl" => None,
        "digest" if frontend.digest_enabled => None,
        "digest" => Some("DigestAuthenticationProvider.enabled is false".to_owned()),
        "x509" if frontend.tls.is_some() => None,
        "x509" => Some("client certificates require secureClientPort or client.portUnification".to_owned()),
        _ => Some("the scheme is unknown; use digest, ip, sasl or x509".to_owned()),
    }
}

/// The Kerberos settings for the key that a `Krb5LoginModule` specifies.
fn kerberos(module: &LoginModule, proofs: &AuthenticationSettings) -> Result<Kerberos, String> {
    let open = KERBEROS.ok_or(gssapi::NOT_BUILT)?;
    let rules = proofs.kerberos_rules.parse().map_err(|error| format!("security.auth_to_local: {error}"))?;
    let naming = Naming::ZooKeeper { rules, keeps_host: proofs.keeps_host, keeps_realm: proofs.keeps_realm };
    Ok(Kerberos { service: open(module)?, naming: Arc::new(naming) })
}

/// The rules that map credentials to identities, for both front ends.
fn subject_rules(proofs: &AuthenticationSettings, broker: &BrokerConfig) -> SubjectRules {
    SubjectRules {
        sasl_super_users: proofs.sasl_super_users.clone(),
        x509_super_user: proofs.x509_super_user.clone(),
        ..broker.access.subject_rules()
    }
}

#[cfg(test)]
mod tests {
    use crate::diagnostic::Diagnostic;
    use crate::load::load;
    use crate::node_config::NodeConfig;
    use base::SystemDisk;
    use security::Proof;

    const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

    fn configured(jaas: &str, pairs: &[(&str, &str)]) -> Result<NodeConfig, Vec<Diagnostic>> {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("jaas.conf");
        std::fs::write(&path, jaas).expect("a file");
        let path = path.display().to_string();
        let pairs = pairs.iter().copied().chain([("java.security.auth.login.config", path.as_str())]);
        let pairs: Vec<_> = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        load(&SystemDisk, &[], &pairs, &[])
    }

    fn refusal(jaas: &str, pairs: &[(&str, &str)]) -> String {
        let errors = configured(jaas, pairs).expect_err("it is refused");
        errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn the_users_of_the_jaas_file_can_authenticate() {
        let jaas =
            format!(r#"Server {{ {MODULE} user_bob="secret"; }}; Other {{ {MODULE} user_ann="a"; }};"#);
        let config =
            configured(&jaas, &[("superUser.1", "bob"), ("zookeeper.superUser", "ann")]).expect("good");
        let users = config.zookeeper.logins.clone().expect("logins");
        assert!(users.fit("bob", "secret") && !users.fit("ann", "a"));
        for user in ["bob", "ann"] {
            let subject = config.zookeeper.subjects.subject(&Proof::Sasl { name: user.to_owned() });
            assert!(subject.expect("nothing to map").is_super(), "{user}");
        }
        assert!(!format!("{config:?}").contains("secret"));
        let other = configured(&jaas, &[("zookeeper.sasl.serverconfig", "Other")]).expect("good");
        assert!(other.zookeeper.logins.expect("logins").fit("ann", "a"));
    }

    #[test]
    fn users_come_from_every_module_and_from_properties() {
        let jaas = r#"Server {
            org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="s" user_super="old";
            org.apache.zookeeper.server.auth.DigestLoginModule required user_ann="${ann.password}" user_bob="${zookeeper.bob}";
        };
        Client { m.X required keyTab="${unset}"; };"#;
        let pairs = [
            ("ann.password", "hidden-a"),
            ("bob", "hidden-b"),
            ("SASLAuthenticationProvider.superPassword", "new"),
        ];
        let config = configured(jaas, &pairs).expect("it starts");
        assert!(config.warnings.is_empty() && !format!("{config:?}").contains("hidden-"));
        let users = config.zookeeper.logins.expect("users");
        for (user, password) in [("admin", "s"), ("ann", "hidden-a"), ("bob", "hidden-b"), ("super", "new")] {
            assert!(users.fit(user, password), "{user}");
        }
    }

    #[test]
    fn stored_users_need_sasl_on_the_zookeeper_port_and_scram_on_a_kafka_listener() {
        let offers = |parts: &[&[(&str, &str)]]| {
            let config = configured("", &parts.concat()).expect("it starts");
            assert_eq!(config.zookeeper.stored_users.is_some(), config.broker.access.offers_digest_md5);
            config.broker.access.offers_digest_md5
        };
        let required = [("sessionRequireClientSASLAuth", "true")];
        let listener =
            [("listeners", "SASL_PLAINTEXT://:9092"), ("inter.broker.listener.name", "SASL_PLAINTEXT")];
        let scram = [("sasl.enabled.mechanisms", "SCRAM-SHA-512")];
        assert!(offers(&[&required, &listener, &scram]));
        assert!(!offers(&[&listener, &scram]));
        assert!(!offers(&[&required, &listener, &[("sasl.enabled.mechanisms", "PLAIN")]]));
        assert!(!offers(&[&required, &[("listeners", "PLAINTEXT://:9092")], &scram]));
    }

    #[test]
    fn an_enforced_scheme_must_be_available() {
        let jaas = format!(r#"Server {{ {MODULE} user_bob="secret"; }};"#);
        let required = |pairs| configured(&jaas, pairs).expect("good").zookeeper.required_schemes;
        assert_eq!(required(&[("sessionRequireClientSASLAuth", "true")]), ["sasl"]);
        let both = [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "sasl, digest")];
        assert_eq!(required(&both), ["sasl", "digest"]);
        assert!(required(&both[1..]).is_empty());
        let closed = configured("", &[("sessionRequireClientSASLAuth", "true")]).expect("it starts");
        assert_eq!(closed.zookeeper.required_schemes, ["sasl"]);
        assert!(closed.warnings[0].to_string().contains("SASL is required"));
        assert!(refusal(&jaas, &both[..1]).contains("enforce.auth.schemes"));
        let unknown = [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "kerberos")];
        assert!(refusal(&jaas, &unknown).contains("the scheme is unknown"));
    }

    #[test]
    fn a_jaas_file_that_admits_no_client_is_reported() {
        let wants = [("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider")];
        let kerberos = "Server { com.sun.security.auth.module.Krb5LoginModule required keyTab=x; };";
        for (jaas, reason) in [
            ("Server {", "line 1"),
            (kerberos, "Kerberos"),
            (r#"Server { m.X required user_a="${a}"; };"#, "user_a"),
        ] {
            assert!(refusal(jaas, &[]).contains(reason), "{jaas}");
        }
        for jaas in ["", "Server { our.Module required; };"] {
            let config = configured(jaas, &wants).expect("it starts");
            assert!(config.warnings[0].to_string().contains("no section Server with user_NAME"));
            assert!(config.zoo.tree.sasl);
        }
        // A file with only a Kafka section is not a mistake.
        let config = configured("KafkaServer { };", &[]).expect("it starts");
        assert!(config.warnings.is_empty(), "{:?}", config.warnings);
    }
}
