//! The messages that the schema registries of two nodes exchange in an Envelope. They are not part of Kafka's protocol.

use crate::table::messages;
use crate::{Bytes, Str, Uuid};

messages! {
    RegistryCall [0] flexible [0+] {
        kind: i8 [0+];
        topic_id: Uuid [0+];
        leader_epoch: i32 [0+];
        offset: i64 [0+];
        last_epoch: i32 [0+];
        method: Str [0+];
        target: Str [0+];
        body: Bytes [0+];
    }

    RegistryResult [0] flexible [0+] {
        is_error: bool [0+];
        is_current: bool [0+];
        has_diverged: bool [0+];
        high_watermark: i64 [0+];
        group_size: i32 [0+];
        data: Bytes [0+];
    }
}
