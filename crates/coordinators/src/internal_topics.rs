//! Creation of the topics that hold the coordinators' state.
use controller::Controller;
use controller::admin::AdminError;
use std::future::Future;
use std::pin::Pin;

/// A topic to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    pub name: &'static str,
    /// How many partitions it gets.
    pub partitions: i32,
    /// The replication factor. The creator must reject the topic if there are fewer brokers.
    pub replication_factor: i16,
    /// Its settings.
    pub configs: Vec<(&'static str, String)>,
}

/// The outcome of a creation; a topic that exists already counts as created.
pub type Created<'a> = Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>>;

/// Creates topics. Implemented by the controller.
pub trait InternalTopics: Send + Sync + 'static {
    /// Creates the topic.
    ///
    /// # Errors
    /// Why it could not be created, for the operator.
    fn create(&self, topic: NewTopic) -> Created<'_>;
}

/// How long an internal topic may take to become visible after its creation, in milliseconds.
const CREATION_TIMEOUT_MS: u64 = 10_000;

impl InternalTopics for Controller {
    fn create(&self, topic: NewTopic) -> Created<'_> {
        Box::pin(async move {
            let topic = controller::admin::NewTopic {
                name: topic.name.to_owned(),
                partitions: topic.partitions,
                replication_factor: topic.replication_factor,
                assignments: Vec::new(),
                configs: topic
                    .configs
                    .into_iter()
                    .map(|(key, value)| (key.to_owned(), Some(value)))
                    .collect(),
            };
            match self.create_topic(&topic, false, CREATION_TIMEOUT_MS).await {
                Ok(_) | Err(AdminError::TopicExists(_)) => Ok(()),
                Err(error) => Err(error.to_string()),
            }
        })
    }
}
