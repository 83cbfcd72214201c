//! Owns the tests of the crate through its public face: what the originals answer, exchanges with clients that know only the RFCs, and
//! what holds against naive models.

mod acls;
mod identities;
mod jaas;
mod kerberos;
mod logins;
mod quotas;
mod rfc;
mod tokens;
