//! Who somebody is and what he may do, the same for both doors, and pure: callers bring moments and random bytes.
//!
//! [`sasl`] are the logins, and [`jaas`] reads the configuration that has their passwords; [`jwt`] judges tokens of OAuth, [`kerberos`] names principals.
//! What a connection has proven ([`Proof`]) becomes one
//! [`Subject`] by the [`SubjectRules`] of the configuration: a principal for Kafka and identities for ZooKeeper. What it may do with topics and
//! groups is for the [`Authorizer`] to say, and how much of it for [`quota`]; znodes have their own ACLs, in the crate `tree`. The names are
//! Kafka's and ZooKeeper's own.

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
mod subject;
mod token;

pub use authorizer::Authorizer;
pub use id::Id;
pub use java_pattern::JavaPattern;
pub use mapping::{MappingRuleError, MappingRules};
pub use principal::{ParsePrincipalError, Principal, parse_super_users};
pub use secret::{Passwords, Secret};
pub use subject::{NoRuleFits, Proof, Subject, SubjectRules};
pub use token::TokenSecret;
