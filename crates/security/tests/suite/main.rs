//! Tests of the crate's public API: results recorded from the Apache implementations, exchanges with RFC reference clients, and
//! comparisons with naive models.

mod acls;
mod identities;
mod jaas;
mod kerberos;
mod logins;
mod quotas;
mod rfc;
mod tokens;
