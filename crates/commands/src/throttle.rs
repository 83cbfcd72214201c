//! Kafka's replication throttle (KIP-73) for the duration of one reassignment.
//!
//! Invariants: an existing throttle is never overwritten. A setting that cannot be removed again is reported.
use crate::failure::Failure;
use crate::output::note;
use client::kafka::{Kafka, Resource, Source};

const RATE_KEYS: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const REPLICA_KEYS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// The settings of a topic and of all running brokers.
pub(crate) struct Throttle<'a> {
    kafka: &'a Kafka,
    parts: Vec<Part<'a>>,
}

struct Part<'a> {
    resource: Resource<'a>,
    keys: [&'static str; 2],
    value: String,
    /// The command that changes the resource.
    command: String,
}

impl Part<'_> {
    fn advice(&self) -> String {
        format!("remove the throttle with `zoolog {} --unset {}`", self.command, self.keys.join(","))
    }

    async fn change(&self, kafka: &Kafka, value: Option<&String>) -> Result<(), client::Error> {
        kafka.change_settings(self.resource, &self.keys.map(|key| (key.to_owned(), value.cloned()))).await
    }
}

impl<'a> Throttle<'a> {
    /// Checks that no throttle is set. Changes nothing.
    pub(crate) async fn prepare(
        kafka: &'a Kafka,
        topic: &'a str,
        rate: u64,
    ) -> Result<Throttle<'a>, Failure> {
        let mut parts = vec![Part {
            resource: Resource::Topic(topic),
            keys: REPLICA_KEYS,
            value: "*".to_owned(),
            command: format!("topic set {topic}"),
        }];
        parts.extend(kafka.cluster_with(&[]).await?.brokers.iter().map(|broker| Part {
            resource: Resource::Broker(broker.id),
            keys: RATE_KEYS,
            value: rate.to_string(),
            command: format!("config set --node {}", broker.id),
        }));
        for part in &parts {
            let settings = kafka.settings(part.resource).await?;
            if settings.iter().any(|it| {
                part.keys.contains(&&*it.key) && matches!(it.source, Source::Topic | Source::Broker)
            }) {
                return Err(Failure::Failed(format!(
                    "{} is already throttled; wait for the other reassignment, or {}",
                    part.resource,
                    part.advice()
                )));
            }
        }
        Ok(Throttle { kafka, parts })
    }

    pub(crate) async fn set(&self) -> Result<(), Failure> {
        for part in &self.parts {
            part.change(self.kafka, Some(&part.value)).await?;
        }
        Ok(())
    }

    pub(crate) async fn remove(self) -> Result<(), Failure> {
        let mut result = Ok(());
        for part in &self.parts {
            if let Err(error) = part.change(self.kafka, None).await {
                note(&format!("{error}; {}", part.advice()));
                result = Err(Failure::Reported(1));
            }
        }
        result
    }
}
