//! Group keys: what the GROUP resource accepts (KIP-848, KIP-932, KIP-1071).
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::derived_rows;

derived_rows! { GROUP, Kafka, Always, Acts;
    "consumer.assignment.interval.ms", Int, Some("1000"), AtLeast(0),
        [("group.consumer.assignment.interval.ms", Same)],
        "The shortest time between two assignments computed for this consumer group, in milliseconds; 0 \
         computes one for every change.";
    "consumer.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1),
        [("group.consumer.heartbeat.interval.ms", Same)],
        "How often members of this group under the consumer protocol send a heartbeat, in milliseconds.";
    "consumer.session.timeout.ms", Int, Some("45000"), AtLeast(1),
        [("group.consumer.session.timeout.ms", Same)],
        "The time without a heartbeat after which a member of this consumer protocol group is removed, \
         in milliseconds.";
    "share.assignment.interval.ms", Int, Some("1000"), AtLeast(0),
        [("group.share.assignment.interval.ms", Same)],
        "The shortest time between two assignments computed for this share group, in milliseconds; 0 \
         computes one for every change.";
    "share.auto.offset.reset", String, Some("latest"), ShareOffsetReset, [],
        "Where this share group starts on a partition that it has no offset for: `latest`, `earliest`, \
         or `by_duration:` followed by an ISO 8601 duration before the current time.";
    "share.delivery.count.limit", Int, Some("5"), AtLeast(2), [("group.share.delivery.count.limit", Same)],
        "The maximum number of delivery attempts for a record in this share group.";
    "share.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1),
        [("group.share.heartbeat.interval.ms", Same)],
        "How often members of this share group send a heartbeat, in milliseconds.";
    "share.isolation.level", String, Some("read_uncommitted"), OneOf(&["read_committed", "read_uncommitted"]),
        [],
        "Whether this share group sees only committed transactional records (read_committed) or all of \
         them (read_uncommitted).";
    "share.partition.max.record.locks", Int, Some("2000"), AtLeast(100),
        [("group.share.partition.max.record.locks", Same)],
        "The maximum number of in-flight records per partition in this share group.";
    "share.record.lock.duration.ms", Int, Some("30000"), AtLeast(1000),
        [("group.share.record.lock.duration.ms", Same)],
        "The duration of a record's acquisition lock in this share group, in milliseconds. When it \
         expires, the record is redelivered.";
    "share.renew.acknowledge.enable", Boolean, Some("true"), Any, [],
        "Whether members of this share group can renew a record's acquisition lock.";
    "share.session.timeout.ms", Int, Some("45000"), AtLeast(1), [("group.share.session.timeout.ms", Same)],
        "The time without a heartbeat after which a member of this share group is removed, in milliseconds.";
    "streams.assignment.interval.ms", Int, Some("1000"), AtLeast(0),
        [("group.streams.assignment.interval.ms", Same)],
        "The shortest time between two assignments computed for this streams group, in milliseconds; 0 \
         computes one for every change.";
    "streams.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1),
        [("group.streams.heartbeat.interval.ms", Same)],
        "How often members of this streams group send a heartbeat, in milliseconds.";
    "streams.initial.rebalance.delay.ms", Int, Some("3000"), AtLeast(0),
        [("group.streams.initial.rebalance.delay.ms", Same)],
        "How long the first assignment of a new streams group waits for more members, in milliseconds.";
    "streams.num.standby.replicas", Int, Some("0"), AtLeast(0),
        [("group.streams.num.standby.replicas", Same)],
        "The number of standby replicas per task in this streams group.";
    "streams.session.timeout.ms", Int, Some("45000"), AtLeast(1),
        [("group.streams.session.timeout.ms", Same)],
        "The time without a heartbeat after which a member of this streams group is removed, in milliseconds.";
}
