//! The HTTP/1 server core: listener, TLS, limits and response helpers. It imports nothing else from this crate.
//!
//! Invariant: a client, however slow, uses a bounded number of connections, bytes and seconds.
mod charge;
mod connections;
mod response;
mod server;
mod site;
mod transport;

pub(crate) use connections::Limits;
pub(crate) use response::{HTML, JSON, Page, Response, TEXT, page, pretty, with};
pub use server::Https;
pub(crate) use server::{ClientCertificate, ConnectionInfo, Listener};
pub(crate) use site::{ForeignSite, check_site, is_for_localhost};
