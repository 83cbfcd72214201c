//! How clients of both doors prove who they are, from the settings and the JAAS file.
//!
//! Invariant: what clients have to prove they can prove; else the node doesn't start.
use super::zoo::{Proofs, ZooSettings};
use super::{Loading, Remark};
use base::Disk;
use base::properties::{FILE_BYTES_MAX, text_of};
use security::SubjectRules;
use security::jaas::{JaasFile, LoginModule, LoginModuleKind};
use security::kerberos::Naming;
use security::sasl::gssapi::{self, Kerberos, OpenService};
use settings::BrokerConfig;
use std::path::Path;
use std::sync::Arc;
use zookeeper::ZooKeeperConfig;

/// The key that names the JAAS file.
const JAAS_KEY: &str = "java.security.auth.login.config";
/// The key by which logins are asked for.
const SCHEMES_KEY: &str = "enforce.auth.schemes";

/// The library of Kerberos, if this build has it.
#[cfg(feature = "gssapi")]
pub(crate) const KERBEROS: Option<OpenService> = Some(crate::kerberos::open);
/// The library of Kerberos, if this build has it.
#[cfg(not(feature = "gssapi"))]
pub(crate) const KERBEROS: Option<OpenService> = None;

impl Loading {
    /// Tells the door what its clients can and must prove, and what follows from that.
    pub(super) fn logins(
        &mut self,
        disk: &dyn Disk,
        zoo: &ZooSettings,
        broker: &BrokerConfig,
        door: &mut ZooKeeperConfig,
    ) {
        let proofs = &zoo.proofs;
        // Servers that nobody logs in to have started with a file that is of no use.
        let origin = self.origin_of(JAAS_KEY);
        let mut warn = |how: &str, reason: String| {
            let text = format!("ZooKeeper clients cannot authenticate with {how}: {reason}");
            self.warnings.push(Remark { origin: origin.clone(), text });
        };
        let modules = modules(disk, proofs).map_err(|reason| warn("SASL", reason)).unwrap_or_default();
        let module = |kind| modules.iter().find(|module| module.kind() == kind);
        door.logins = module(LoginModuleKind::Digest).map(LoginModule::users);
        door.kerberos = module(LoginModuleKind::Kerberos)
            .and_then(|module| kerberos(module, proofs).map_err(|reason| warn("Kerberos", reason)).ok());
        door.subjects = subject_rules(proofs, broker);
        let Some(required) = &proofs.required else { return };
        if required.is_empty() {
            self.refuse(format!(
                "enforce.auth.enabled is true, but {SCHEMES_KEY} is empty; set it to one or more of \
                 digest, ip, sasl and x509"
            ));
        }
        for scheme in required {
            if let Some(reason) = missing(scheme, door) {
                self.refuse(format!(
                    "clients must authenticate with the scheme {scheme} ({SCHEMES_KEY}, sessionRequireClientSASLAuth), but {reason}"
                ));
            }
        }
        door.required_schemes.clone_from(required);
    }

    /// What the JAAS file says, if there are listeners at which Kafka clients log in.
    pub(super) fn kafka_logins(
        &mut self,
        disk: &dyn Disk,
        zoo: &ZooSettings,
        broker: &BrokerConfig,
    ) -> Option<JaasFile> {
        let path = zoo.proofs.jaas_file.as_deref().filter(|_| broker.has_logins())?;
        jaas_file(disk, path).map_err(|reason| self.refuse(format!("the JAAS file {reason}"))).ok()
    }
}

pub(super) fn jaas_file(disk: &dyn Disk, path: &Path) -> Result<JaasFile, String> {
    let shown = path.display();
    let content =
        disk.read_file(path, FILE_BYTES_MAX).map_err(|error| format!("{shown} cannot be read: {error}"))?;
    JaasFile::parse(&text_of(&content)).map_err(|error| format!("{shown}: {error}"))
}

/// Why nobody can prove anything by a scheme.
fn missing(scheme: &str, door: &ZooKeeperConfig) -> Option<String> {
    match scheme {
        "ip" => None,
        "digest" if door.digest_enabled => None,
        "digest" => Some("DigestAuthenticationProvider.enabled is false".to_owned()),
        "sasl" if door.logins.is_some() || door.kerberos.is_some() => None,
        "sasl" => Some(format!("no JAAS file is configured; set {JAAS_KEY}")),
        "x509" if door.tls.is_some() => None,
        "x509" => Some("client certificates require secureClientPort or client.portUnification".to_owned()),
        _ => Some("the scheme is unknown; use digest, ip, sasl or x509".to_owned()),
    }
}

/// The login modules of the JAAS file for ZooKeeper clients; none if it isn't about them.
fn modules(disk: &dyn Disk, proofs: &Proofs) -> Result<Vec<LoginModule>, String> {
    let Some(path) = &proofs.jaas_file else { return Ok(Vec::new()) };
    let (shown, section) = (path.display(), &proofs.jaas_section);
    let file = jaas_file(disk, path)?;
    let is_known =
        |module: &LoginModule| matches!(module.kind(), LoginModuleKind::Digest | LoginModuleKind::Kerberos);
    match file.section(section) {
        Some(modules) if modules.iter().any(is_known) => Ok(modules.to_vec()),
        Some(_) => Err(format!(
            "the section {section} of {shown} has neither org.apache.zookeeper.server.auth.DigestLoginModule nor \
             com.sun.security.auth.module.Krb5LoginModule"
        )),
        None if proofs.wants_sasl => Err(format!("{shown} has no section {section}, which lists the users")),
        None => Ok(Vec::new()),
    }
}

/// How clients log in with the key that a `Krb5LoginModule` names.
fn kerberos(module: &LoginModule, proofs: &Proofs) -> Result<Kerberos, String> {
    let open = KERBEROS.ok_or(gssapi::NOT_BUILT)?;
    let rules = proofs.kerberos_rules.parse().map_err(|error| format!("security.auth_to_local: {error}"))?;
    let naming = Naming::ZooKeeper { rules, keeps_host: proofs.keeps_host, keeps_realm: proofs.keeps_realm };
    Ok(Kerberos { service: open(module)?, naming: Arc::new(naming) })
}

/// Who clients are to both doors, by what they have proven.
fn subject_rules(proofs: &Proofs, broker: &BrokerConfig) -> SubjectRules {
    SubjectRules {
        sasl_super_users: proofs.sasl_super_users.clone(),
        x509_super_user: proofs.x509_super_user.clone(),
        ..broker.access.subject_rules()
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{NodeConfig, Remark, load};
    use base::SystemDisk;
    use security::Proof;

    const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

    fn configured(jaas: &str, pairs: &[(&str, &str)]) -> Result<NodeConfig, Vec<Remark>> {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("jaas.conf");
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
    fn the_users_of_the_jaas_file_can_log_in() {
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
    fn what_must_be_proven_can_be() {
        let jaas = format!(r#"Server {{ {MODULE} user_bob="secret"; }};"#);
        let required = |pairs| configured(&jaas, pairs).expect("good").zookeeper.required_schemes;
        assert_eq!(required(&[("sessionRequireClientSASLAuth", "true")]), ["sasl"]);
        let both = [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "sasl, digest")];
        assert_eq!(required(&both), ["sasl", "digest"]);
        assert!(required(&both[1..]).is_empty());
        assert!(
            refusal("", &[("sessionRequireClientSASLAuth", "true")]).contains("no JAAS file is configured")
        );
        assert!(refusal(&jaas, &both[..1]).contains("enforce.auth.schemes"));
        let unknown = [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "kerberos")];
        assert!(refusal(&jaas, &unknown).contains("the scheme is unknown"));
    }

    #[test]
    fn a_jaas_file_that_lets_nobody_in_is_told_of() {
        let wants = [("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider")];
        let kerberos = "Server { com.sun.security.auth.module.Krb5LoginModule required keyTab=x; };";
        for (jaas, said) in [
            ("", "no section Server"),
            ("Server {", "line 1"),
            ("Server { our.Module required; };", "DigestLoginModule"),
            (kerberos, "with Kerberos"),
        ] {
            let config = configured(jaas, &wants).expect("it starts");
            let warnings: Vec<_> = config.warnings.iter().map(ToString::to_string).collect();
            assert!(warnings.iter().any(|line| line.contains(said)), "{warnings:?}");
            assert!(config.zookeeper.logins.is_none() && config.zoo.tree.sasl);
        }
        // A file for Kafka alone is nobody's mistake.
        let config = configured("KafkaServer { };", &[]).expect("it starts");
        assert!(config.warnings.is_empty(), "{:?}", config.warnings);
    }
}
