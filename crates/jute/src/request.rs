//! Maps opcodes to the records of their requests and responses.

use bytes::{Bytes, BytesMut};

use crate::consts::OpCode;
use crate::multi::{MultiRequest, MultiResponse};
use crate::records::*;
use crate::wire::{DecodeError, Wire};

/// Declares an enum of bodies by opcode: `Variant` has no body, `Variant(Record)` has one.
macro_rules! bodies {
    (
        $(#[$meta:meta])* $type:ident {
            $($(#[$empty_meta:meta])* $empty:ident,)*
            ;
            $($(#[$body_meta:meta])* $variant:ident($record:ty),)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum $type {
            $($(#[$empty_meta])* $empty,)*
            $($(#[$body_meta])* $variant($record),)*
        }

        impl $type {
            /// The opcode of the body.
            pub fn op_code(&self) -> OpCode {
                match self {
                    $($type::$empty => OpCode::$empty,)*
                    $($type::$variant(_) => OpCode::$variant,)*
                }
            }

            /// Takes the body of an opcode from the front of `input`. Bytes after it are ignored, as ZooKeeper does.
            ///
            /// # Errors
            /// [`DecodeError::UnknownOperation`] for an opcode that clients may not send, or the error of a malformed body.
            pub fn decode(op: i32, input: &mut Bytes) -> Result<$type, DecodeError> {
                match OpCode::from_code(op) {
                    $(Some(OpCode::$empty) => Ok($type::$empty),)*
                    $(Some(OpCode::$variant) => Ok($type::$variant(Wire::decode(input)?)),)*
                    _ => Err(DecodeError::UnknownOperation(op)),
                }
            }

            /// Appends the body to `out`.
            pub fn encode(&self, out: &mut BytesMut) {
                match self {
                    $($type::$empty => {})*
                    $($type::$variant(body) => body.encode(out),)*
                }
            }
        }
    };
}

bodies! {
    /// A client's request, without its header.
    Request {
        Ping,
        WhoAmI,
        CloseSession,
        ;
        /// create.
        Create(CreateRequest),
        Create2(CreateRequest),
        CreateContainer(CreateRequest),
        /// createTTL.
        CreateTtl(CreateTtlRequest),
        Delete(PathVersionRequest),
        DeleteContainer(PathRequest),
        Exists(PathWatchRequest),
        GetData(PathWatchRequest),
        SetData(SetDataRequest),
        /// getACL.
        GetAcl(PathRequest),
        /// setACL.
        SetAcl(SetAclRequest),
        GetChildren(PathWatchRequest),
        GetChildren2(PathWatchRequest),
        GetAllChildrenNumber(PathRequest),
        GetEphemerals(GetEphemeralsRequest),
        Sync(PathRequest),
        /// check; rejected outside of a multi.
        Check(PathVersionRequest),
        Multi(MultiRequest),
        MultiRead(MultiRequest),
        Reconfig(ReconfigRequest),
        History(Box<crate::history::HistoryRequest>),
        CheckWatches(PathWatcherTypeRequest),
        RemoveWatches(PathWatcherTypeRequest),
        AddWatch(AddWatchRequest),
        SetWatches(SetWatchesRequest),
        SetWatches2(SetWatches2Request),
        Auth(AuthPacket),
        Sasl(SaslToken),
    }
}

bodies! {
    /// A successful response, without its header.
    Response {
        Ping,
        Delete,
        DeleteContainer,
        CheckWatches,
        RemoveWatches,
        SetWatches,
        SetWatches2,
        Auth,
        CloseSession,
        ;
        /// A watch event.
        Notification(WatcherEvent),
        /// create.
        Create(PathResponse),
        Create2(PathStatResponse),
        CreateContainer(PathStatResponse),
        /// createTTL.
        CreateTtl(PathStatResponse),
        Exists(StatResponse),
        GetData(DataResponse),
        SetData(StatResponse),
        /// getACL.
        GetAcl(AclResponse),
        /// setACL.
        SetAcl(StatResponse),
        GetChildren(ChildrenResponse),
        GetChildren2(ChildrenStatResponse),
        GetAllChildrenNumber(TotalNumberResponse),
        GetEphemerals(EphemeralsResponse),
        Sync(PathResponse),
        Multi(MultiResponse),
        MultiRead(MultiResponse),
        Reconfig(DataResponse),
        History(Box<crate::history::HistoryResponse>),
        /// addWatch: an error code, 0, even in success.
        AddWatch(ErrorResponse),
        WhoAmI(WhoAmIResponse),
        Sasl(SaslToken),
    }
}
