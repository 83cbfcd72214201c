//! ZooKeeper's wire codec: bounded zero-copy decoding, and encoding into a buffer.
//!
//! A connection starts with a [`ConnectRequest`]. Each later request is a [`RequestHeader`] and a
//! [`Request`]; each response is a [`ReplyHeader`] and, on success, a [`Response`]. Frames have a four-byte
//! length prefix ([`put_frame`]). Decoding consumes the front of a `Bytes`, and strings ([`Text`]) and
//! buffers are slices of it.
//!
//! This crate does not interpret requests. The `put_*` functions encode a response from slices without
//! building a `Response`.

mod connect;
mod consts;
pub mod history;
pub mod keeper;
mod multi;
mod records;
mod request;
mod text;
mod wire;

pub use connect::{ConnectRequest, ConnectResponse};
pub use consts::{
    AddWatchMode, CREATE_FLAG_MAX, ErrorCode, EventType, GLOBAL_OUTSTANDING_LIMIT_DEFAULT,
    MAX_BUFFER_DEFAULT, MAX_CLIENT_CONNECTIONS_DEFAULT, OpCode, PASSWORD_LENGTH, STATE_SYNC_CONNECTED,
    WatcherType, ZXID_NONE, xid,
};
pub use multi::{MultiOp, MultiRequest, MultiResponse, MultiResult};
pub use records::*;
pub use request::{Request, Response};
pub use text::Text;
pub use wire::{DecodeError, Wire, put_buffer, put_count, put_frame, put_text};
