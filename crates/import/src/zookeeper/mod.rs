//! Copies the tree of a running ensemble: `observer` through the quorum protocol, `client_import` through the client protocol.
pub(crate) mod client_import;
pub(crate) mod observer;
