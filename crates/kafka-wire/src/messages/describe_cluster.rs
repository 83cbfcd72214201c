//! DescribeCluster, key 60: the tables of its request and its response. The tags from 10000 on are Zoolog's own.

use crate::table::messages;
use crate::{Bytes, ErrorCode, Str};

messages! {
    DescribeClusterRequest [0-2] flexible [0+] {
        include_cluster_authorized_operations: bool [0+];
        endpoint_type: i8 [1+] = 1;
        include_fenced_brokers: bool [2+];
        include_levels: bool [0+] tag 10000 [0+];
        include_health: bool [0+] tag 10030 [0+];
        include_node_id: bool [0+] tag 10031 [0+];
        tree_request: Bytes [0+] tag 10040 [0+];
        clients_interval_ms: i32 [0+] tag 10070 [0+];
        include_client_totals: bool [0+] tag 10071 [0+];
    }

    DescribeClusterResponse [0-2] flexible [0+] {
        throttle_time_ms: i32 [0+];
        error_code: ErrorCode [0+];
        error_message: Option<Str> [0+] null[0+];
        endpoint_type: i8 [1+] = 1;
        cluster_id: Str [0+];
        controller_id: i32 [0+] = -1;
        brokers: Vec<DescribeClusterBroker> [0+];
        cluster_authorized_operations: i32 [0+] = i32::MIN;
        cluster_level: i16 [0+] tag 10000 [0+];
        node_levels: Vec<DescribeClusterNodeLevel> [0+] tag 10001 [0+];
        configured_voters: Vec<i32> [0+] tag 10002 [0+];
        failover_epoch: i32 [0+] tag 10003 [0+];
        health_json: Bytes [0+] tag 10030 [0+];
        node_id: i32 [0+] tag 10031 [0+] = -1;
        tree_response: Bytes [0+] tag 10040 [0+];
        clients_json: Bytes [0+] tag 10070 [0+];
    }

    DescribeClusterNodeLevel {
        node_id: i32 [0+];
        supported_level: i16 [0+];
        software_version: Str [0+];
    }

    DescribeClusterBroker {
        broker_id: i32 [0+];
        host: Str [0+];
        port: i32 [0+];
        rack: Option<Str> [0+] null[0+];
        is_fenced: bool [2+];
    }
}
