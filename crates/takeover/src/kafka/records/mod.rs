//! KRaft's metadata records, of Kafka 3.3 to 4.3 (`metadata/src/main/resources/common/metadata`): read into a cluster, and written of one.
mod read;
mod write;

pub(super) use read::Replay;
pub(super) use write::{METADATA_VERSION_NAME, encode};

const REGISTER_BROKER: usize = 0;
const UNREGISTER_BROKER: usize = 1;
const TOPIC: usize = 2;
const PARTITION: usize = 3;
const CONFIG: usize = 4;
const PARTITION_CHANGE: usize = 5;
const FENCE_BROKER: usize = 7;
const UNFENCE_BROKER: usize = 8;
const REMOVE_TOPIC: usize = 9;
const TOKEN: usize = 10;
const SCRAM: usize = 11;
const FEATURE_LEVEL: usize = 12;
const QUOTA: usize = 14;
const PRODUCER_IDS: usize = 15;
const BROKER_CHANGE: usize = 17;
const ACL: usize = 18;
const REMOVE_ACL: usize = 19;
const NO_OP: usize = 20;
const MIGRATION_STATE: usize = 21;
const REMOVE_SCRAM: usize = 22;
const BEGIN: usize = 23;
const END: usize = 24;
const ABORT: usize = 25;
const REMOVE_TOKEN: usize = 26;
const REGISTER_CONTROLLER: usize = 27;
const CLEAR_ELR: usize = 28;

/// The resource types of config records.
const OF_TOPIC: i8 = 2;
const OF_BROKER: i8 = 4;
/// The configuration resource type of a client metrics subscription.
pub const OF_CLIENT_METRICS: i8 = 16;
/// The configuration resource type of a group.
pub const OF_GROUP: i8 = 32;
