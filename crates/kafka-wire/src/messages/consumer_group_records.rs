//! What consumer groups (KIP-848) keep in `__consumer_offsets`, all in the version-prefixed form.
//!
//! A key's version is the type of its record. Keys have one of two shapes, which streams groups use too. A [`GroupKey`] contains
//! the group (3 group epoch, 4 Kafka 4.0's topic metadata, 6 target epoch). A [`GroupPartKey`] also contains a member (5
//! metadata, 7 target assignment, 8 current assignment) or a regular expression (16).

use super::consumer_group_heartbeat::TopicPartitions;
use crate::table::messages;
use crate::{Bytes, DecodeError, Decoder, EncodeError, Encoder, Field, Shape, Str, Uuid};

messages! {
    GroupKey [3-23] flexible [none] {
        group_id: Str [3+];
    }

    GroupPartKey [5-22] flexible [none] {
        group_id: Str [5+];
        name: Str [5+];
    }

    ConsumerGroupMetadataValue [0] flexible [0+] {
        epoch: i32 [0+];
        metadata_hash: i64 [0+] tag 0 [0+];
    }

    ConsumerGroupMemberMetadataValue [0] flexible [0+] {
        instance_id: Option<Str> [0+] null[0+];
        rack_id: Option<Str> [0+] null[0+];
        client_id: Str [0+];
        client_host: Str [0+];
        subscribed_topic_names: Vec<Str> [0+];
        subscribed_topic_regex: Option<Str> [0+] null[0+];
        rebalance_timeout_ms: i32 [0+] = -1;
        server_assignor: Option<Str> [0+] null[0+];
        classic_member_metadata: Tagged<ClassicMemberMetadata> [0+] tag 0 [0+];
    }

    ClassicMemberMetadata {
        session_timeout_ms: i32 [0+];
        supported_protocols: Vec<ClassicProtocol> [0+];
    }

    ClassicProtocol {
        name: Str [0+];
        metadata: Bytes [0+];
    }

    ConsumerGroupTargetAssignmentMetadataValue [0] flexible [0+] {
        assignment_epoch: i32 [0+];
        assignment_timestamp: i64 [0+] tag 0 [0+], ignorable;
    }

    ConsumerGroupTargetAssignmentMemberValue [0] flexible [0+] {
        topic_partitions: Vec<TopicPartitions> [0+];
    }

    ConsumerGroupCurrentMemberAssignmentValue [0] flexible [0+] {
        member_epoch: i32 [0+];
        previous_member_epoch: i32 [0+];
        state: i8 [0+];
        assigned_partitions: Vec<HeldPartitions> [0+];
        partitions_pending_revocation: Vec<HeldPartitions> [0+];
    }

    HeldPartitions {
        topic_id: Uuid [0+];
        partitions: Vec<i32> [0+];
        assignment_epochs: Option<Vec<i32>> [0+] null[0+] tag 0 [0+];
    }

    ConsumerGroupRegularExpressionValue [0] flexible [0+] {
        topics: Vec<Str> [0+];
        version: i64 [0+];
        timestamp: i64 [0+];
    }
}

/// A structure in a tagged field that may be null. Kafka puts 0 in front for null there, not -1, and takes a missing tag for an empty structure.
#[derive(Debug, Clone, PartialEq)]
pub struct Tagged<T>(pub Option<T>);

impl<T: Default> Default for Tagged<T> {
    fn default() -> Self {
        Tagged(Some(T::default()))
    }
}

impl<T: Field> Field for Tagged<T> {
    fn min_size(_: Shape) -> usize {
        1
    }

    fn read(d: &mut Decoder, _: bool) -> Result<Self, DecodeError> {
        let is_there = i8::read(d, false)? > 0;
        is_there.then(|| T::read(d, false)).transpose().map(Tagged)
    }

    fn write(&self, e: &mut Encoder, _: bool) -> Result<(), EncodeError> {
        self.0.is_some().write(e, false)?;
        self.0.iter().try_for_each(|value| value.write(e, false))
    }

    #[cfg(test)]
    fn sample(s: &mut crate::sample::Sampler, _: bool) -> Self {
        Tagged(Option::sample(s, true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{decode_prefixed, encode_prefixed};

    #[test]
    fn a_consumer_protocol_member_is_encoded_as_in_kafka() {
        let member =
            ConsumerGroupMemberMetadataValue { classic_member_metadata: Tagged(None), ..Default::default() };
        let bytes = encode_prefixed(&member, 0).unwrap();
        assert!(bytes.ends_with(&[1, 0, 1, 0]), "one tag, number 0, of one byte, null: {bytes:?}");
        assert_eq!(decode_prefixed(bytes), Ok((0, member)));
    }
}
