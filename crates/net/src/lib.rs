//! The network as the rest of the node sees it: ports that are listened on, connections with and without TLS, and calls to other nodes over the
//! Kafka protocol.
//!
//! This room carries bytes and requests and knows nothing of what they mean. [`Stream`] is a connection of either door or to another node, and
//! `tls` what it is secured with; `calls` are the requests of nodes to each other, and `web` gets a document that the configuration names.
mod address;
mod calls;
mod listening;
mod memory;
mod stream;
mod tls;
mod tls_mode;
mod web;

pub use address::{Address, LOCAL_HOST, is_loopback, is_unspecified, parse_address, parse_host};
pub use calls::{
    BYTES_MAX, CALLS_MAX, CallError, IDLE_MAX, Lane, NodeLogin, Peers, PendingCall, RESPONSE_BYTES_MAX,
    TIMEOUT_MAX, Tcp, TcpOptions, Transport,
};
pub use listening::Sockets;
pub use memory::MemoryStream;
pub use stream::{Reader, Stream, Writer, move_socket};
pub use tls::{
    ClientAuth, Password, Store, StoreSource, TlsClient, TlsError, TlsOptions, TlsServer, TlsStream,
    trial_handshake,
};
pub use tls_mode::TlsMode;
pub use web::{WebAddress, WebError};
