//! Authentication, Kafka ACLs and client quotas for both protocols. The crate is pure: callers supply time
//! and random bytes.
//!
//! [`sasl`] has the mechanisms, [`jaas`] parses their configuration, [`jwt`] validates OAuth tokens and
//! [`kerberos`] maps principals. [`SubjectRules`] turn a connection's [`Proof`] into a [`Subject`]: a Kafka
//! principal and ZooKeeper identities. The [`Authorizer`] applies Kafka ACLs and [`quota`] applies quotas.
//! Znode ACLs are in the crate `tree`.

pub mod authorizer;
mod id;
pub mod jaas;
mod java_pattern;
mod java_regex;
pub mod jwt;
pub mod kerberos;
mod mapping;
mod principal;
pub mod quota;
pub mod sasl;
mod secret;
pub mod shared_map;
mod subject;
mod token;

pub use authorizer::Authorizer;
pub use id::Id;
pub use java_pattern::JavaPattern;
pub use mapping::{MappingRuleError, MappingRules};
pub use principal::{ParsePrincipalError, Principal, parse_super_users};
pub use secret::{Passwords, Secret};
pub use subject::{NoMatchingRule, Proof, Subject, SubjectRules};
pub use token::TokenSecret;
