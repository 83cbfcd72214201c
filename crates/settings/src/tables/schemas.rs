//! The keys of the schema registry, and Confluent's topic keys for schema ID validation.
use super::{derived_rows, server_rows};

const STRATEGIES: &[&str] = &[
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

server_rows! { REGISTRY, Zoolog, WhenSet, Acts;
    "schema.registry.basic.auth.user.info", Password, None, Any, ReadOnly,
        "The `user:password` with which the console authenticates at `schema.registry.url`.";
    "schema.registry.group.id", String, Some("schema-registry"), NonEmptyText, ReadOnly,
        "The group of an external registry that uses `_schemas`. While it has members, the built-in registry \
         rejects changes.";
    "schema.registry.listeners", List, Some(""), LIST, ReadOnly,
        "The URLs at which this node serves the schema registry, such as `http://0.0.0.0:8081`. HTTPS uses the \
         `ssl.*` keys, which `listener.name.schema_registry.ssl.*` overrides.";
    "schema.registry.max.bytes", Long, Some("536870912"), AtLeast(1), ClusterWide,
        "The memory that schemas may use on each node, in bytes. Above it, the registry accepts only deletions.";
    "schema.registry.parser.max.bytes", Long, Some("134217728"), AtLeast(33_554_432), ReadOnly,
        "The memory for parsing and comparing schemas on each node, in bytes. Requests wait for it, and one that \
         needs more is rejected.";
    "schema.registry.url", String, None, Any, ReadOnly,
        "The URLs of an external schema registry for the console and the command line, separated by commas.";
}

derived_rows! { VALIDATION, Zoolog, WhenSet, Acts;
    "confluent.key.schema.validation", Boolean, Some("false"), Any, [],
        "Whether the broker rejects keys without a registered schema ID.";
    "confluent.key.subject.name.strategy", String, Some(STRATEGIES[0]), OneOf(STRATEGIES), [],
        "Selects the subject under which the schema of a key must be registered.";
    "confluent.value.schema.validation", Boolean, Some("false"), Any, [],
        "Whether the broker rejects values without a registered schema ID.";
    "confluent.value.subject.name.strategy", String, Some(STRATEGIES[0]), OneOf(STRATEGIES), [],
        "Selects the subject under which the schema of a value must be registered.";
}
