//! The losses of a Zoolog broker, which are tagged fields of ListPartitionReassignments and AlterPartitionReassignments.
use super::{BrokerClient, check};
use crate::Error;
use health::{LossAction, LossReport};
use kafka_wire::messages::{AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest};

impl BrokerClient<'_> {
    /// The broker's losses and stray partitions.
    pub async fn losses(&self) -> Result<LossReport, Error> {
        let request = ListPartitionReassignmentsRequest {
            include_losses: true,
            topics: Some(Vec::new()),
            ..Default::default()
        };
        let response = self.call(&request).await?;
        check(response.error_code, response.error_message.as_ref(), "the cluster")?;
        self.loss_report(&response.report_json)
    }

    /// Acknowledges losses or restores a topic. Returns what the broker reports afterwards.
    pub async fn resolve_losses(&self, action: &LossAction) -> Result<LossReport, Error> {
        let request = AlterPartitionReassignmentsRequest {
            loss_action_json: serde_json::to_vec(action).expect("an action is text and numbers").into(),
            timeout_ms: self.kafka.timeout_ms(),
            ..Default::default()
        };
        let response = self.call(&request).await?;
        check(response.error_code, response.error_message.as_ref(), "the cluster")?;
        self.loss_report(&response.report_json)
    }

    fn loss_report(&self, json: &[u8]) -> Result<LossReport, Error> {
        serde_json::from_slice(json).map_err(|_| Error::incompatible(&self.address, crate::REQUIRES_ZOOLOG))
    }
}
