//! The topic to which `write` sends its records.
use crate::failure::Failure;
use crate::output::{counted, note};
use client::kafka::{Kafka, Record, Writer};
use log::Compression;

/// Opening a writer creates a missing topic, so that can be put off until there is a valid record.
pub(crate) struct Destination {
    kafka: Kafka,
    topic: String,
    compression: Compression,
    is_new: bool,
    writer: Option<Writer>,
    /// Whether the partitions of the records are those of another topic, which may have more of them.
    pub(crate) maps_partitions: bool,
}

impl Destination {
    pub(crate) async fn new(
        kafka: Kafka,
        topic: &str,
        compression: Compression,
        defers_creation: bool,
    ) -> Result<Destination, Failure> {
        let is_new = match kafka.cluster_with(&[topic]).await {
            Err(error) if error.is_missing() => true,
            found => found.map(|_| false)?,
        };
        let mut destination = Destination {
            kafka,
            topic: topic.to_owned(),
            compression,
            is_new,
            writer: None,
            maps_partitions: false,
        };
        if !(is_new && defers_creation) {
            destination.writer = Some(destination.open().await?);
        }
        Ok(destination)
    }

    async fn open(&self) -> Result<Writer, client::Error> {
        let writer = Writer::open(&self.kafka, &self.topic, self.compression).await?;
        if self.is_new {
            let partitions = counted(writer.partition_count(), "partition");
            note(&format!("the topic {} did not exist and was created with {partitions}", self.topic));
        }
        Ok(writer)
    }

    /// The number of acknowledged records.
    pub(crate) fn written(&self) -> u64 {
        self.writer.as_ref().map_or(0, Writer::written)
    }

    pub(crate) async fn write(&mut self, mut records: Vec<Record>) -> Result<(), client::Error> {
        if self.writer.is_none() && !records.is_empty() {
            self.writer = Some(self.open().await?);
        }
        let Some(writer) = &mut self.writer else { return Ok(()) };
        for partition in
            records.iter_mut().filter_map(|it| it.partition.as_mut()).filter(|_| self.maps_partitions)
        {
            *partition %= writer.partition_count().cast_signed();
        }
        writer.write(&records).await
    }
}
