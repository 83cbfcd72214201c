//! Networking: listening sockets, plaintext and TLS connections, and Kafka protocol requests to other nodes.
//!
//! This crate does not interpret requests. [`Stream`] is a connection and `tls` secures it. `calls` sends
//! requests between nodes.
mod address;
mod calls;
mod listening;
mod memory;
mod send_buffer;
mod stream;
mod tls;
mod tls_mode;

pub use address::{Address, LOCAL_HOST, is_loopback, is_unspecified, parse_address, parse_host};
pub use calls::{
    BYTES_MAX, CALLS_MAX, CallError, ConnectGuard, FETCH_WINDOW_MAX, IDLE_MAX, Lane, NodeLogin, Peers,
    PendingCall, Pipeline, RESPONSE_BYTES_MAX, RoundTrip, TIMEOUT_MAX, Tcp, TcpOptions, TokenSource,
    Transport, connect,
};
pub use listening::Sockets;
pub use memory::MemoryStream;
pub use send_buffer::limit_unsent_bytes;
pub use stream::{Reader, Stream, Writer, move_socket};
pub use tls::{
    CertificateExpiries, ClientAuth, Password, Store, StoreSource, TlsClient, TlsError, TlsOptions,
    TlsServer, TlsStream, certificate_expiries, describe_error, trial_handshake,
};
pub use tls_mode::TlsMode;
