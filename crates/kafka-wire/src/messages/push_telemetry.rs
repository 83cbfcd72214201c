//! PushTelemetry, key 72: the tables of its request and its response.

use crate::table::messages;
use crate::{Bytes, ErrorCode, Uuid};

messages! {
    PushTelemetryRequest [0] flexible [0+] {
        client_instance_id: Uuid [0+];
        subscription_id: i32 [0+];
        terminating: bool [0+];
        compression_type: i8 [0+];
        metrics: Bytes [0+];
    }

    PushTelemetryResponse [0] flexible [0+] {
        throttle_time_ms: i32 [0+];
        error_code: ErrorCode [0+];
    }
}
