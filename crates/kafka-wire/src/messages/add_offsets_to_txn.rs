//! AddOffsetsToTxn, key 25: the tables of its request and its response.

use crate::table::messages;
use crate::{ErrorCode, Str};

messages! {
    AddOffsetsToTxnRequest [0-4] flexible [3+] {
        transactional_id: Str [0+];
        producer_id: i64 [0+];
        producer_epoch: i16 [0+];
        group_id: Str [0+];
    }

    AddOffsetsToTxnResponse [0-4] flexible [3+] {
        throttle_time_ms: i32 [0+];
        error_code: ErrorCode [0+];
    }
}
