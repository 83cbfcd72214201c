//! The keys of a subscription to clients' metrics: what the CLIENT_METRICS resource accepts (KIP-714).
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::derived_rows;

derived_rows! { CLIENT_METRICS, Kafka, Always, Acts;
    "interval.ms", Int, Some("300000"), Between(100, 3600000), [],
        "How often the clients push their metrics, in milliseconds.";
    "match", List, Some(""), LIST, [],
        "Selects clients by a list of PROPERTY=PATTERN entries, all of which must match. An empty list selects all clients.";
    "metrics", List, Some(""), LIST, [],
        "The name prefixes of the metrics that clients push; `*` selects all.";
}
