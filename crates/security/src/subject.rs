//! A client's identity in both protocols, derived from how its connection authenticated.

use std::collections::HashSet;

use crate::id::Id;
use crate::mapping::MappingRules;
use crate::principal::Principal;

/// How a connection has authenticated its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// Unauthenticated: no SASL and no certificate.
    Nothing,
    /// A certificate with this subject, in the format of RFC 2253.
    Certificate {
        /// Such as `CN=ann,OU=payments`.
        subject: String,
    },
    /// A name and its password, which the server has seen (SASL PLAIN).
    Password {
        name: String,
        /// The ZooKeeper digest identity that the password also yields.
        digest: Id,
    },
    /// A name, by another mechanism of SASL.
    Sasl { name: String },
    /// A Kerberos principal (SASL GSSAPI).
    Kerberos {
        /// What `sasl.kerberos.principal.to.local.rules` make of it.
        name: String,
        /// Such as `ann@EXAMPLE.COM`.
        principal: String,
    },
    /// A delegation token, which acts for its owner.
    Token { owner: Principal },
}

/// The settings by which a [`Proof`] becomes a [`Subject`].
#[derive(Clone, Debug, Default)]
pub struct SubjectRules {
    /// `ssl.principal.mapping.rules`.
    pub mapping: MappingRules,
    /// `super.users`: see [`parse_super_users`](crate::parse_super_users).
    pub super_users: HashSet<Principal>,
    /// ZooKeeper's `superUser` and `superUser.x`: names that were proven by SASL.
    pub sasl_super_users: HashSet<String>,
    /// `X509AuthenticationProvider.superUser`: the subject of a certificate.
    pub x509_super_user: Option<String>,
}

/// No mapping rule matches the certificate, so its holder has no principal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no rule in ssl.principal.mapping.rules matches the certificate subject {0}")]
pub struct NoMatchingRule(pub String);

impl SubjectRules {
    /// The subject for this proof.
    ///
    /// # Errors
    /// [`NoMatchingRule`]: the connection must be rejected.
    pub fn subject(&self, proof: &Proof) -> Result<Subject, NoMatchingRule> {
        let (principal, mut ids) = match proof {
            Proof::Nothing => (Principal::anonymous(), Vec::new()),
            Proof::Certificate { subject } => {
                let name = self.mapping.name(subject).ok_or_else(|| NoMatchingRule(subject.clone()))?;
                (Principal::user(&name), vec![Id::new("x509", subject), Id::new("sasl", &name)])
            }
            Proof::Password { name, digest } => {
                (Principal::user(name), vec![Id::new("sasl", name), digest.clone()])
            }
            Proof::Sasl { name } => (Principal::user(name), vec![Id::new("sasl", name)]),
            Proof::Kerberos { name, principal } => {
                let mut ids = vec![Id::new("sasl", name), Id::new("sasl", principal)];
                ids.dedup();
                (Principal::user(name), ids)
            }
            Proof::Token { owner } => (owner.clone(), vec![Id::new("sasl", owner.name())]),
        };
        let is_super =
            self.super_users.contains(&principal) || ids.iter().any(|id| self.is_zookeepers_super(id));
        // Brokers without authentication trust each other through `super.users=User:ANONYMOUS`. That must not open the tree to
        // all clients.
        if is_super && *proof != Proof::Nothing {
            ids.insert(0, Id::superuser());
        }
        let by_token = matches!(proof, Proof::Token { .. });
        Ok(Subject { principal, ids, is_super, by_token })
    }

    fn is_zookeepers_super(&self, id: &Id) -> bool {
        match id.scheme {
            "sasl" => self.sasl_super_users.contains(&*id.id),
            "x509" => self.x509_super_user.as_deref() == Some(&*id.id),
            _ => false,
        }
    }
}

/// A client's Kafka principal and ZooKeeper identities.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    principal: Principal,
    ids: Vec<Id>,
    is_super: bool,
    by_token: bool,
}

impl Subject {
    /// An unauthenticated client that is not a super user.
    pub fn anonymous() -> Subject {
        Subject { principal: Principal::anonymous(), ids: Vec::new(), is_super: false, by_token: false }
    }

    /// The Kafka principal.
    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// The ZooKeeper identities, excluding the connection's `ip` and those that `addauth` adds later.
    pub fn ids(&self) -> &[Id] {
        &self.ids
    }

    /// Whether it bypasses all Kafka ACLs.
    pub fn is_super(&self) -> bool {
        self.is_super
    }

    /// Whether it authenticated with a delegation token, which can't be used to get another one.
    pub fn is_token_authenticated(&self) -> bool {
        self.by_token
    }
}
