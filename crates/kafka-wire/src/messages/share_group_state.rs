//! Keys and values of the topic `__share_group_state`, in the version-prefixed form. A key's version is the record type: 0 a snapshot, 1 an update.
//!
//! Kafka lacks `offsets_epoch`, the leader epoch in which the offsets were valid.

use crate::table::messages;
use crate::{Str, Uuid};

messages! {
    ShareSnapshotKey [0] flexible [none] {
        group_id: Str [0];
        topic_id: Uuid [0];
        partition: i32 [0];
    }

    ShareSnapshotValue [0] flexible [0+] {
        snapshot_epoch: i32 [0+];
        state_epoch: i32 [0+];
        leader_epoch: i32 [0+];
        start_offset: i64 [0+];
        delivery_complete_count: i32 [0+] tag 0 [0+] = -1;
        create_timestamp: i64 [0+];
        write_timestamp: i64 [0+];
        state_batches: Vec<StateBatch> [0+];
        offsets_epoch: i32 [0+] tag 10000 [0+] = -1;
    }

    StateBatch {
        first_offset: i64 [0+];
        last_offset: i64 [0+];
        delivery_state: i8 [0+];
        delivery_count: i16 [0+];
    }

    ShareUpdateKey [1] flexible [none] {
        group_id: Str [1];
        topic_id: Uuid [1];
        partition: i32 [1];
    }

    ShareUpdateValue [0] flexible [0+] {
        snapshot_epoch: i32 [0+];
        leader_epoch: i32 [0+];
        start_offset: i64 [0+];
        delivery_complete_count: i32 [0+] tag 0 [0+] = -1;
        state_batches: Vec<StateBatch> [0+];
        offsets_epoch: i32 [0+] tag 10000 [0+] = -1;
    }
}
