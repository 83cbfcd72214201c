//! UnregisterBroker, key 64: the tables of its request and its response.
//!
//! Zoolog adds tagged fields. With `check_losses`, the request fails if a partition that is not among `accepted_losses` would elect a
//! leader without the broker's log. The response then lists these as `unaccepted_losses`. Each name has the form `TOPIC-INDEX`.

use crate::table::messages;
use crate::{ErrorCode, Str};

messages! {
    UnregisterBrokerRequest [0] flexible [0+] {
        broker_id: i32 [0+];
        check_losses: bool [0+] tag 10000 [0+];
        accepted_losses: Vec<Str> [0+] tag 10001 [0+];
    }

    UnregisterBrokerResponse [0] flexible [0+] {
        throttle_time_ms: i32 [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
        unaccepted_losses: Vec<Str> [0+] tag 10000 [0+];
    }
}
