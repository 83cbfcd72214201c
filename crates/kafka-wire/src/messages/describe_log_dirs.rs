//! DescribeLogDirs, key 35: the tables of its request and its response.
//!
//! These fields are Zoolog extensions, sent only to clients that request them:
//! - `data_directories` also covers the directory of the znode log, and reports where writes have stopped for lack of space.
//! - `remote_logs` lists the tiered partitions that the broker leads, if they are requested or their uploads are stalled.
//! - `problems` lists the conditions on the node that need an operator's attention.
//! - With `include_bucket`, the state of the node's bucket and its backups. An empty error means none.

use crate::table::messages;
use crate::{ErrorCode, Str};

messages! {
    DescribeLogDirsRequest [1-5] flexible [2+] {
        topics: Option<Vec<DescribableLogDirTopic>> [0+] null[0+];
        include_data_directories: bool [4+] tag 10000 [4+], ignorable;
        include_remote_logs: bool [4+] tag 10001 [4+], ignorable;
        include_problems: bool [4+] tag 10002 [4+], ignorable;
        include_bucket: bool [4+] tag 10010 [4+], ignorable;
    }

    DescribableLogDirTopic {
        topic: Str [0+];
        partitions: Vec<i32> [0+];
    }

    DescribeLogDirsResponse [1-5] flexible [2+] {
        throttle_time_ms: i32 [0+];
        error_code: ErrorCode [3+], ignorable;
        results: Vec<DescribeLogDirsResult> [0+];
        data_directories: Vec<DataDirectory> [4+] tag 10000 [4+], ignorable;
        remote_logs: Vec<RemoteLog> [4+] tag 10001 [4+], ignorable;
        problems: Vec<NodeProblem> [4+] tag 10002 [4+], ignorable;
        bucket_error: Str [4+] tag 10010 [4+], ignorable;
        bootstrap_error: Str [4+] tag 10011 [4+], ignorable;
        has_backups: bool [4+] tag 10012 [4+], ignorable;
        backup_age_ms: i64 [4+] tag 10013 [4+] = -1, ignorable;
    }

    NodeProblem {
        kind: Str [4+];
        subject: Str [4+];
        message: Str [4+];
    }

    RemoteLog {
        topic: Str [4+];
        partition_index: i32 [4+];
        size_bytes: i64 [4+];
        upload_lag_bytes: i64 [4+];
        is_stalled: bool [4+];
    }

    DataDirectory {
        path: Str [4+];
        total_bytes: i64 [4+];
        usable_bytes: i64 [4+];
        is_full: bool [4+];
        reserved_bytes: i64 [4+] tag 0 [4+];
    }

    DescribeLogDirsResult {
        error_code: ErrorCode [0+];
        log_dir: Str [0+];
        topics: Vec<DescribeLogDirsTopic> [0+];
        total_bytes: i64 [4+] = -1, ignorable;
        usable_bytes: i64 [4+] = -1, ignorable;
        is_cordoned: bool [5+], ignorable;
    }

    DescribeLogDirsTopic {
        name: Str [0+];
        partitions: Vec<DescribeLogDirsPartition> [0+];
    }

    DescribeLogDirsPartition {
        partition_index: i32 [0+];
        partition_size: i64 [0+];
        offset_lag: i64 [0+];
        is_future_key: bool [0+];
    }
}
