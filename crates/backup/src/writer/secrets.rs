//! Recognizes the znodes that must not reach a bucket in clear text.
//!
//! The batches of a backup are checked, not the current tree, because the log also contains znodes that were deleted since.
use controller::config::broker_config_or_listener_override;
use controller::layout::{self, ConfigEntity};
use ensemble::Chroot;
use tree::AclList;

/// Whether a znode has a credential or a password, or an ACL that hides something from anonymous clients. `acl` is `None` for a
/// change of the data; an earlier record of the same backup has the ACL then.
pub(super) fn is_secret(chroot: &Chroot, path: &str, data: Option<&[u8]>, acl: Option<&AclList>) -> bool {
    let below = |root: &str| {
        path.strip_prefix(&*chroot.full(root)).filter(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let has_key = |is_secret: fn(&str) -> bool| {
        let entity = data.and_then(|data| layout::decode::<ConfigEntity>("settings", path, data).ok());
        entity.is_some_and(|entity| entity.config.keys().any(|key| is_secret(key)))
    };
    // Nodes restrict these znodes in advance, so only their content counts.
    if below(layout::USERS).is_some() {
        has_key(|key| key.starts_with("SCRAM-") || key.starts_with("DIGEST-"))
    } else if below("/config/brokers").is_some() {
        has_key(|key| broker_config_or_listener_override(key).is_some_and(|def| def.is_sensitive()))
    } else if below(layout::LINK).is_some() || below(layout::TOKENS) == Some("") {
        false
    } else {
        // A `digest` entry contains a password hash.
        acl.is_some_and(|acl| !tree::is_public(acl) || tree::masked(acl) != *acl)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tree::{Acl, Perms};

    #[test]
    fn credentials_passwords_and_restricted_znodes_are_secrets() {
        let chroot = Chroot::parse("/kafka").expect("a path");
        let config = |key: &str| format!(r#"{{"version":1,"config":{{"{key}":"x"}}}}"#);
        let digest = AclList::from(vec![
            Acl::new(Perms::READ, "world", "anyone"),
            Acl::new(Perms::ALL, "digest", "a:b"),
        ]);
        let (open, closed) = (AclList::open(), AclList::closed());
        for (path, data, acl, expected) in [
            ("/app", String::new(), &open, false),
            ("/app", String::new(), &AclList::read_only(), false),
            ("/app", String::new(), &closed, true),
            ("/app", String::new(), &digest, true),
            ("/config/users", String::new(), &closed, true),
            ("/kafka/config/users", String::new(), &closed, false),
            ("/kafka/config/users/ann", config("producer_byte_rate"), &closed, false),
            ("/kafka/config/users/ann", config("SCRAM-SHA-256"), &closed, true),
            ("/kafka/config/brokers/1", config("log.retention.ms"), &closed, false),
            ("/kafka/config/brokers/1", config("listener.name.a.plain.sasl.jaas.config"), &open, true),
            ("/kafka/delegation_token/tokens", String::new(), &closed, false),
            ("/kafka/delegation_token/tokens/id", String::new(), &closed, true),
        ] {
            assert_eq!(is_secret(&chroot, path, Some(data.as_bytes()), Some(acl)), expected, "{path} {data}");
        }
    }
}
