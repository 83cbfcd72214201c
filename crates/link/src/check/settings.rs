//! Compares the broker settings of the two clusters that affect clients or their data. A link copies none of them.
use crate::sync::translation::{self, Substitute};
use client::kafka::Setting;
use controller::config::{BrokerConfig, ConfigMap};
use std::collections::BTreeMap;

const REJECTED: &str = "clients may be rejected";
const NEW_TOPICS: &str = "topics that are created after a promotion differ";
const PRINCIPALS: &str = "clients may get other principals, which the copied ACLs and quotas do not match";

/// The compared keys, which values can replace the source's, and the consequence of another value.
const COMPARED: [(&str, Substitute, &str); 24] = [
    ("auto.create.topics.enable", Substitute::Equal, "requests for a missing topic have another result"),
    ("connections.max.idle.ms", Substitute::Higher, "idle connections may be closed earlier"),
    ("connections.max.reauth.ms", Substitute::Equal, "revoked credentials stay usable for another time"),
    ("default.replication.factor", Substitute::Higher, NEW_TOPICS),
    ("delete.topic.enable", Substitute::Equal, "requests to delete a topic have another result"),
    ("group.consumer.max.session.timeout.ms", Substitute::Higher, REJECTED),
    ("group.consumer.max.size", Substitute::Higher, REJECTED),
    ("group.consumer.session.timeout.ms", Substitute::Higher, "members expire earlier"),
    ("group.max.session.timeout.ms", Substitute::Higher, REJECTED),
    ("group.max.size", Substitute::Higher, REJECTED),
    ("group.min.session.timeout.ms", Substitute::Lower, REJECTED),
    ("log.cleaner.enable", Substitute::Equal, "compacted topics keep other records"),
    ("max.connections", Substitute::Higher, REJECTED),
    ("max.connections.per.ip", Substitute::Higher, REJECTED),
    ("num.partitions", Substitute::Equal, NEW_TOPICS),
    ("offset.metadata.max.bytes", Substitute::Higher, REJECTED),
    ("offsets.retention.minutes", Substitute::Higher, "idle groups lose their offsets earlier"),
    ("producer.id.expiration.ms", Substitute::Higher, "duplicates are recognized for a shorter time"),
    ("sasl.kerberos.principal.to.local.rules", Substitute::Equal, PRINCIPALS),
    ("socket.request.max.bytes", Substitute::Higher, REJECTED),
    ("ssl.principal.mapping.rules", Substitute::Equal, PRINCIPALS),
    ("transaction.max.timeout.ms", Substitute::Higher, REJECTED),
    ("transaction.state.log.min.isr", Substitute::Higher, "transactions are less durable"),
    ("transactional.id.expiration.ms", Substitute::Higher, "idle transactional producers expire earlier"),
];

/// The keys that name Java classes which restrict clients.
const PLUGINS: [&str; 5] = [
    "alter.config.policy.class.name",
    "authorizer.class.name",
    "client.quota.callback.class",
    "create.topic.policy.class.name",
    "principal.builder.class",
];
/// The classes whose behaviour this server implements.
const BUILT_IN: [&str; 3] = [
    "kafka.security.authorizer.AclAuthorizer",
    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
];

/// The settings of a broker of the source. It is empty if they are unreadable.
#[derive(Clone, Debug, Default)]
pub(super) struct BrokerSettings(BTreeMap<String, Option<String>>);

impl BrokerSettings {
    pub(super) fn new(settings: Vec<Setting>) -> BrokerSettings {
        let listed = settings.into_iter().filter(|it| it.value.is_some() || it.is_secret);
        BrokerSettings(listed.map(|it| (it.key, it.value)).collect())
    }

    /// Parses words of the form `KEY=VALUE`, or `KEY` for a hidden value.
    #[cfg(test)]
    pub(super) fn parse(text: &str) -> BrokerSettings {
        let entry = |word: &str| match word.split_once('=') {
            Some((key, value)) => (key.to_owned(), Some(value.to_owned())),
            None => (word.to_owned(), None),
        };
        BrokerSettings(text.split_whitespace().map(entry).collect())
    }

    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.as_deref()
    }

    /// Whether the key may be set to an unknown value. Apache Kafka lists the keys of its authorizer without their values.
    pub(super) fn hides(&self, key: &str) -> bool {
        self.0.is_empty() || self.0.get(key).is_some_and(Option::is_none)
    }

    /// A warning for each setting with which clients would fare worse here.
    pub(super) fn compare(&self, ours: &BrokerConfig) -> Vec<String> {
        if self.0.is_empty() {
            return vec![
                "the source's broker settings cannot be read; compare them with this cluster's yourself"
                    .to_owned(),
            ];
        }
        let mut warnings = Vec::new();
        for (key, substitute, consequence) in COMPARED {
            if let Some((theirs, ours)) = self.value(key).zip(ours.value(key).map(|it| it.to_string()))
                && !substitute.accepts(theirs, &ours)
            {
                warnings.push(format!("{key} is {theirs} at the source and {ours} here, so {consequence}"));
            }
        }
        for key in PLUGINS {
            if let Some(class) = self.value(key).filter(|it| !it.is_empty() && !BUILT_IN.contains(it)) {
                warnings.push(format!("{key} is {class} at the source; this cluster cannot run that class, so its rules do not apply here"));
            }
        }
        warnings
    }
}

/// A warning about the defaults that copied topics get as overrides, but new topics do not.
pub(super) fn compare_topic_defaults(
    ours: &BrokerConfig,
    brokers: usize,
    theirs: &ConfigMap,
) -> Option<String> {
    let replicas = usize::try_from(ours.topics.replication_factor).unwrap_or(1).min(brokers);
    let differences: Vec<String> = translation::defaults_for(ours, replicas)
        .into_iter()
        .filter_map(|(key, ours)| {
            let theirs = theirs.get(&key).filter(|it| translation::needs_override(&key, it, &ours))?;
            Some(format!("{key} is {theirs} at the source and {ours} here"))
        })
        .collect();
    (!differences.is_empty()).then(|| {
        format!("copied topics keep the source's defaults, but {NEW_TOPICS}: {}", differences.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_that_are_worse_here_are_reported() {
        let ours = BrokerConfig::default();
        assert!(COMPARED.iter().all(|(key, ..)| ours.value(key).is_some()), "every key has a default");
        let theirs = BrokerSettings::parse(
            "offsets.retention.minutes=20160 transaction.max.timeout.ms=1 group.min.session.timeout.ms=1000 \
             create.topic.policy.class.name=Policy authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
        );
        let warnings = theirs.compare(&ours);
        let keys: Vec<_> = warnings.iter().filter_map(|it| it.split(' ').next()).collect();
        assert_eq!(
            keys,
            ["group.min.session.timeout.ms", "offsets.retention.minutes", "create.topic.policy.class.name"]
        );
        let defaults = ConfigMap::from([("min.insync.replicas".to_owned(), "2".to_owned())]);
        assert_eq!(compare_topic_defaults(&ours, 3, &defaults), None);
        let warning = compare_topic_defaults(&ours, 1, &defaults).expect("a difference");
        assert!(warning.ends_with("min.insync.replicas is 2 at the source and 1 here"), "{warning}");
    }
}
