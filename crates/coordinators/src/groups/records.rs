//! Records of `__consumer_offsets`: keys and values in Kafka's own schemas, so that Apache's tools can read them.
//!
//! `kafka-wire` chooses the versions of offset commits and classic groups. This file converts them to the coordinator's types.
use super::consumer::ConsumerRecord;
use super::share::ShareRecord;
use super::streams::StreamsRecord;
use super::topic_identity::TopicIdentity;
use crate::machine::{Encoded, Record};
use bytes::Bytes;
use kafka_wire::messages::consumer_offsets::MemberMetadata;
use kafka_wire::messages::{GroupMetadataKey, GroupMetadataValue, OffsetCommitKey, OffsetCommitValue};
use kafka_wire::{EncodeError, OffsetsTopicKey, Str, decode_prefixed};
use log::{RecordHeader, RecordView};
use std::sync::Arc;

/// A group as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupValue {
    pub(crate) protocol_type: Arc<str>,
    pub(crate) generation: i32,
    pub(crate) protocol: Option<Arc<str>>,
    pub(crate) leader: Option<Arc<str>>,
    /// Milliseconds since the epoch, or -1.
    pub(crate) state_since: i64,
    pub(crate) members: Vec<MemberValue>,
}

/// A member as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberValue {
    pub(crate) member_id: Arc<str>,
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    /// -1 in old records.
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    pub(crate) subscription: Bytes,
    pub(crate) assignment: Bytes,
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OffsetValue {
    pub(crate) offset: i64,
    /// -1 for none.
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: Arc<str>,
    /// Milliseconds since the epoch.
    pub(crate) committed_at: i64,
    /// An expiry time that is independent of the group's state. Set only if the client requested a retention.
    pub(crate) expires_at: Option<i64>,
    /// The topic and the leader epoch in which it was committed, if they are known. They are stored in record headers.
    pub(crate) identity: Option<TopicIdentity>,
}

/// A decoded record.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum GroupRecord {
    /// A group's state, or its end.
    Group { group_id: Arc<str>, value: Option<GroupValue> },
    /// A part of a share group.
    Share(Arc<str>, ShareRecord),
    /// A committed offset, or its removal.
    Offset { group_id: Arc<str>, topic: Arc<str>, partition: i32, value: Option<OffsetValue> },
    /// A part of a consumer group.
    Consumer(Arc<str>, ConsumerRecord),
    /// A part of a streams group.
    Streams(Arc<str>, StreamsRecord),
}

impl Record for GroupRecord {
    fn entity(&self) -> Arc<str> {
        match self {
            GroupRecord::Share(group_id, _) => group_id.clone(),
            GroupRecord::Group { group_id, .. } | GroupRecord::Offset { group_id, .. } => group_id.clone(),
            GroupRecord::Consumer(group_id, _) | GroupRecord::Streams(group_id, _) => group_id.clone(),
        }
    }

    fn encode(&self) -> Result<Encoded, EncodeError> {
        match self {
            GroupRecord::Share(group_id, record) => record.encode(group_id),
            GroupRecord::Consumer(group_id, record) => record.encode(group_id),
            GroupRecord::Streams(group_id, record) => record.encode(group_id),
            GroupRecord::Group { group_id, value } => {
                let key = GroupMetadataKey { group: text(group_id) };
                let value = value.as_ref().map(|value| value.to_wire().to_record_value());
                Ok(Encoded { key: OffsetsTopicKey::Group(key).encode()?, value: value.transpose()? })
            }
            GroupRecord::Offset { group_id, topic, partition, value } => {
                let key =
                    OffsetCommitKey { group: text(group_id), topic: text(topic), partition: *partition };
                let value = value.as_ref().map(OffsetValue::encode).transpose()?;
                Ok(Encoded { key: OffsetsTopicKey::Offset(key).encode()?, value })
            }
        }
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<GroupRecord>, String> {
        let Some(version) = key.first_chunk::<2>().map(|version| i16::from_be_bytes(*version)) else {
            return Err(format!("a key of {} bytes has no version", key.len()));
        };
        if ConsumerRecord::has_type(version) {
            let (group, record) =
                ConsumerRecord::decode(version, key, value).map_err(|error| error.to_string())?;
            return Ok(Some(GroupRecord::Consumer(shared(&group), record)));
        }
        if StreamsRecord::has_type(version) {
            let (group, record) =
                StreamsRecord::decode(version, key, value).map_err(|error| error.to_string())?;
            return Ok(Some(GroupRecord::Streams(shared(&group), record)));
        }
        let key = Bytes::copy_from_slice(key);
        let value = value.map(Bytes::copy_from_slice);
        match OffsetsTopicKey::decode(key.clone()).map_err(|error| error.to_string())? {
            Some(OffsetsTopicKey::Offset(key)) => Ok(Some(GroupRecord::Offset {
                group_id: shared(&key.group),
                topic: shared(&key.topic),
                partition: key.partition,
                value: value.map(OffsetValue::decode).transpose()?,
            })),
            Some(OffsetsTopicKey::Group(key)) => Ok(Some(GroupRecord::Group {
                group_id: shared(&key.group),
                value: value.map(GroupValue::decode).transpose()?,
            })),
            None => {
                Ok(ShareRecord::decode(version, key, value)?
                    .map(|(id, record)| GroupRecord::Share(id, record)))
            }
        }
    }

    fn add_headers<'a>(&'a self, headers: &mut Vec<RecordHeader<'a>>) {
        if let GroupRecord::Offset { value: Some(value), .. } = self {
            headers.extend(value.identity.iter().flat_map(TopicIdentity::headers));
        }
    }

    fn with_header(mut self, stored: &RecordView<'_>) -> GroupRecord {
        if let GroupRecord::Offset { value: Some(value), .. } = &mut self {
            value.identity = TopicIdentity::from_record(stored);
        }
        self
    }
}

impl GroupValue {
    fn to_wire(&self) -> GroupMetadataValue {
        GroupMetadataValue {
            protocol_type: text(&self.protocol_type),
            generation: self.generation,
            protocol: self.protocol.as_ref().map(text),
            leader: self.leader.as_ref().map(text),
            current_state_timestamp: self.state_since,
            members: self.members.iter().map(MemberValue::to_wire).collect(),
        }
    }

    fn decode(bytes: Bytes) -> Result<GroupValue, String> {
        let (_, wire) = decode_prefixed::<GroupMetadataValue>(bytes).map_err(|error| error.to_string())?;
        Ok(GroupValue {
            protocol_type: shared(&wire.protocol_type),
            generation: wire.generation,
            protocol: wire.protocol.as_ref().map(shared),
            leader: wire.leader.as_ref().map(shared),
            state_since: wire.current_state_timestamp,
            members: wire.members.iter().map(MemberValue::from_wire).collect(),
        })
    }
}

impl MemberValue {
    fn to_wire(&self) -> MemberMetadata {
        MemberMetadata {
            member_id: text(&self.member_id),
            group_instance_id: self.instance_id.as_ref().map(text),
            client_id: text(&self.client_id),
            client_host: text(&self.client_host),
            rebalance_timeout: self.rebalance_timeout_ms,
            session_timeout: self.session_timeout_ms,
            subscription: self.subscription.clone(),
            assignment: self.assignment.clone(),
        }
    }

    fn from_wire(wire: &MemberMetadata) -> MemberValue {
        MemberValue {
            member_id: shared(&wire.member_id),
            instance_id: wire.group_instance_id.as_ref().map(shared),
            client_id: shared(&wire.client_id),
            client_host: shared(&wire.client_host),
            rebalance_timeout_ms: wire.rebalance_timeout,
            session_timeout_ms: wire.session_timeout,
            subscription: Bytes::copy_from_slice(&wire.subscription),
            assignment: Bytes::copy_from_slice(&wire.assignment),
        }
    }
}

impl OffsetValue {
    fn encode(&self) -> Result<Bytes, EncodeError> {
        let wire = OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: text(&self.metadata),
            commit_timestamp: self.committed_at,
            expire_timestamp: self.expires_at.unwrap_or(-1),
            ..Default::default()
        };
        wire.to_record_value()
    }

    fn decode(bytes: Bytes) -> Result<OffsetValue, String> {
        let (_, wire) = decode_prefixed::<OffsetCommitValue>(bytes).map_err(|error| error.to_string())?;
        Ok(OffsetValue {
            offset: wire.offset,
            leader_epoch: wire.leader_epoch,
            metadata: shared(&wire.metadata),
            committed_at: wire.commit_timestamp,
            expires_at: (wire.expire_timestamp != -1).then_some(wire.expire_timestamp),
            identity: None,
        })
    }
}

fn text(text: &Arc<str>) -> Str {
    Str::from(&**text)
}

fn shared(text: &Str) -> Arc<str> {
    Arc::from(text.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offset(expires_at: Option<i64>) -> GroupRecord {
        GroupRecord::Offset {
            group_id: "g".into(),
            topic: "t".into(),
            partition: 7,
            value: Some(OffsetValue {
                offset: 42,
                leader_epoch: if expires_at.is_some() { -1 } else { 3 },
                metadata: "m".into(),
                committed_at: 1000,
                expires_at,
                identity: None,
            }),
        }
    }

    fn round_trip(record: &GroupRecord) -> GroupRecord {
        let encoded = record.encode().expect("short strings");
        GroupRecord::decode(&encoded.key, encoded.value.as_deref()).expect("own bytes").expect("a known kind")
    }

    #[test]
    fn kafka_2_23_records_have_kafkas_own_schemas() {
        let encoded = offset(None).encode().expect("short strings");
        assert_eq!(&encoded.key[..], b"\0\x01\0\x01g\0\x01t\0\0\0\x07");
        let value = encoded.value.expect("no tombstone");
        assert_eq!(&value[..], b"\0\x03\0\0\0\0\0\0\0\x2a\0\0\0\x03\0\x01m\0\0\0\0\0\0\x03\xe8");
        let expiring = offset(Some(9)).encode().expect("short strings").value.expect("no tombstone");
        assert_eq!(&expiring[..2], b"\0\x01");
        let group = GroupRecord::Group { group_id: "g".into(), value: None }.encode().expect("short strings");
        assert_eq!((&group.key[..], group.value), (&b"\0\x02\0\x01g"[..], None));
    }

    #[test]
    fn records_are_read_as_they_were_written() {
        let group = GroupRecord::Group {
            group_id: "g".into(),
            value: Some(GroupValue {
                protocol_type: "consumer".into(),
                generation: 5,
                protocol: Some("range".into()),
                leader: None,
                state_since: 77,
                members: vec![MemberValue {
                    member_id: "m".into(),
                    instance_id: Some("i".into()),
                    client_id: "c".into(),
                    client_host: "/127.0.0.1".into(),
                    rebalance_timeout_ms: 60_000,
                    session_timeout_ms: 10_000,
                    subscription: Bytes::from_static(b"s"),
                    assignment: Bytes::from_static(b"a"),
                }],
            }),
        };
        let tombstone =
            GroupRecord::Offset { group_id: "".into(), topic: "t".into(), partition: 0, value: None };
        for record in [group, offset(None), offset(Some(123)), tombstone] {
            assert_eq!(round_trip(&record), record);
        }
    }

    #[test]
    fn unknown_record_types_are_skipped_and_corrupt_records_reported() {
        assert_eq!(GroupRecord::decode(b"\0\x63\0\x01g", None), Ok(None));
        assert!(GroupRecord::decode(b"\0", None).is_err());
        assert!(GroupRecord::decode(b"\0\x01\0\x05g", None).is_err());
        assert!(GroupRecord::decode(b"\0\x02\0\x01g", Some(b"\0\x09")).is_err());
    }
}
