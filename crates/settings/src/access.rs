//! The authorization settings of the configuration file. Kafka ACLs themselves are stored in znodes.
//!
//! Invariant: an unknown class prevents startup, because running without it would expose what it protects.
use super::error::ConfigError;
use super::layers::Layers;
use super::support::ConfigWarning;
use security::{MappingRules, Principal, SubjectRules, parse_super_users};
use std::collections::{BTreeMap, HashSet};

/// Kafka's built-in authorizers, for ZooKeeper mode and for KRaft. Both have the same semantics.
const AUTHORIZERS: [&str; 2] =
    ["kafka.security.authorizer.AclAuthorizer", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"];

/// The settings of authorization.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AccessSettings {
    /// Whether Kafka ACLs are enforced: `authorizer.class.name` names one of Kafka's authorizers.
    pub has_authorizer: bool,
    /// Whether nodes alone may write the znodes of Kafka's metadata: with an authorizer, a client listener that authenticates, or
    /// `zookeeper.set.acl`.
    pub protects_znodes: bool,
    /// Whether the node's ZooKeeper port accepts stored users with DIGEST-MD5. It follows from keys of both protocols, so only the
    /// configuration that the node starts with has it.
    pub offers_digest_md5: bool,
    /// `allow.everyone.if.no.acl.found`
    pub allow_everyone_if_no_acl_found: bool,
    /// `super.users`: principals that bypass ACLs and may act as a node.
    pub super_users: HashSet<Principal>,
    /// `ssl.principal.mapping.rules`
    pub mapping: MappingRules,
    /// The same key with the prefix of a listener, by the listener's name in lowercase.
    listener_mappings: BTreeMap<String, MappingRules>,
}

impl AccessSettings {
    /// Warns about settings under which no permission could ever be granted.
    pub(super) fn warning(&self) -> Option<ConfigWarning> {
        let is_closed =
            self.has_authorizer && self.super_users.is_empty() && !self.allow_everyone_if_no_acl_found;
        let text = "authorizer.class.name is set but super.users is empty, so only existing ACLs grant \
                    access and nodes cannot replicate partitions; add an administrator and the node \
                    principal to super.users";
        is_closed.then(|| ConfigWarning::new("authorizer.class.name", text.to_owned()))
    }

    pub(super) fn read(layers: &Layers) -> Result<AccessSettings, ConfigError> {
        const CLASS: &str = "authorizer.class.name";
        let class: String = layers.get(CLASS);
        if !class.is_empty() && !AUTHORIZERS.contains(&&*class) {
            let allowed = format!("it must be empty, or one of {}", AUTHORIZERS.join(", "));
            return Err(ConfigError::invalid(CLASS, class, allowed));
        }
        const SUPER_USERS: &str = "super.users";
        let text: String = layers.get(SUPER_USERS);
        let super_users = parse_super_users(&text)
            .map_err(|error| ConfigError::invalid(SUPER_USERS, &text, error.to_string()))?;
        let allow_everyone_if_no_acl_found = layers.get("allow.everyone.if.no.acl.found");
        const RULES: &str = "ssl.principal.mapping.rules";
        let rules = |key: &str| {
            let text: String = layers.get(key);
            text.parse::<MappingRules>().map_err(|error| ConfigError::invalid(key, &text, error.to_string()))
        };
        let mapping = rules(RULES)?;
        let listener_mappings = layers.effective().keys().filter_map(|key| {
            let (listener, base) = key.strip_prefix("listener.name.")?.split_once('.')?;
            (base == RULES).then(|| Ok((listener.to_owned(), rules(key)?)))
        });
        let listener_mappings = listener_mappings.collect::<Result<_, ConfigError>>()?;
        let has_authorizer = !class.is_empty();
        let protects_znodes = has_authorizer || layers.get("zookeeper.set.acl");
        Ok(AccessSettings {
            has_authorizer,
            protects_znodes,
            offers_digest_md5: false,
            allow_everyone_if_no_acl_found,
            super_users,
            mapping,
            listener_mappings,
        })
    }

    /// The rules that map certificates to user names on a listener.
    pub fn mapping_of(&self, listener: &str) -> &MappingRules {
        self.listener_mappings.get(&listener.to_lowercase()).unwrap_or(&self.mapping)
    }

    /// The rules that map an authenticated client to a subject.
    pub fn subject_rules(&self) -> SubjectRules {
        SubjectRules {
            mapping: self.mapping.clone(),
            super_users: self.super_users.clone(),
            ..SubjectRules::default()
        }
    }
}
