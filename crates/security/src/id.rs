//! A ZooKeeper identity: a scheme and an ID, as used in znode ACLs.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha1::{Digest, Sha1};

/// An identity of a connection, without its address.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Id {
    /// `sasl`, `x509`, `digest` or `super`.
    pub scheme: &'static str,
    /// Such as `ann`.
    pub id: Box<str>,
}

impl Id {
    pub(crate) fn new(scheme: &'static str, id: &str) -> Id {
        Id { scheme, id: id.into() }
    }

    /// The identity that bypasses all znode ACLs.
    pub(crate) fn superuser() -> Id {
        Id::new("super", "")
    }

    /// The identity that `addauth digest NAME:PASSWORD` yields: `NAME:base64(sha1(NAME:PASSWORD))`.
    pub(crate) fn digest(name: &str, password: &str) -> Id {
        let hash = Sha1::new().chain_update(name).chain_update(":").chain_update(password).finalize();
        // ZooKeeper takes the name up to the first colon, so that this is the same identity in both ways.
        let user = name.split(':').next().unwrap_or_default();
        Id { scheme: "digest", id: format!("{user}:{}", STANDARD.encode(hash)).into() }
    }
}

/// Hides the hash of a digest as getACL does, because it would allow an offline password attack.
impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id.split_once(':') {
            Some((user, _)) if self.scheme == "digest" => write!(f, "digest:{user}:x"),
            _ => write!(f, "{}:{}", self.scheme, self.id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_is_the_one_of_addauth_and_is_not_shown() {
        // The value that Apache's documentation shows for its DigestAuthenticationProvider.
        let id = Id::digest("super", "test");
        assert_eq!((id.scheme, &*id.id), ("digest", "super:D/InIHSb7yEEbrWz8b9l71RjZJU="));
        assert_eq!(format!("{id:?}"), "digest:super:x");
        assert!(Id::digest("a:b", "c").id.starts_with("a:"));
        assert_eq!(format!("{:?}", Id::new("x509", "CN=a:b")), "x509:CN=a:b");
    }
}
