//! EndTxn, key 26: the tables of its request and its response.

use crate::table::messages;
use crate::{ErrorCode, Str};

messages! {
    EndTxnRequest [0-5] flexible [3+] {
        transactional_id: Str [0+];
        producer_id: i64 [0+];
        producer_epoch: i16 [0+];
        committed: bool [0+];
    }

    EndTxnResponse [0-5] flexible [3+] {
        throttle_time_ms: i32 [0+];
        error_code: ErrorCode [0+];
        producer_id: i64 [5+] = -1, ignorable;
        producer_epoch: i16 [5+] = -1, ignorable;
    }
}
