//! Requests about a Zoolog cluster's link. They are JSON in tagged fields of the reassignment APIs.
use super::{BrokerClient, Kafka, check};
use crate::Error;
use kafka_wire::Bytes;
use kafka_wire::messages::{AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest};
use serde::de::DeserializeOwned;

impl Kafka {
    /// The status of the link, or `null` if there is none.
    pub async fn link_status<T: DeserializeOwned>(&self) -> Result<T, Error> {
        self.with_retries(|| async { self.at(self.controller().await?).link_status().await }).await
    }

    /// Sends a link request to the controller, with retries. All link requests are idempotent.
    pub async fn alter_link<T: DeserializeOwned>(&self, request: &impl serde::Serialize) -> Result<T, Error> {
        let json =
            Bytes::from(serde_json::to_vec(request).map_err(|error| Error::Settings(error.to_string()))?);
        self.with_retries(|| async { self.at(self.controller().await?).alter_link(json.clone()).await }).await
    }
}

impl BrokerClient<'_> {
    /// The status of the link, or `null` if there is none. Any broker responds.
    pub async fn link_status<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let request = ListPartitionReassignmentsRequest { include_link_status: true, ..Default::default() };
        let response = self.call(&request).await?;
        check(response.error_code, response.error_message.as_ref(), "the link")?;
        self.link_report(&response.report_json)
    }

    /// Sends a link request.
    pub async fn alter_link<T: DeserializeOwned>(&self, link_request_json: Bytes) -> Result<T, Error> {
        let request = AlterPartitionReassignmentsRequest { link_request_json, ..Default::default() };
        let response = self.call(&request).await?;
        check(response.error_code, response.error_message.as_ref(), "the link")?;
        self.link_report(&response.report_json)
    }

    fn link_report<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T, Error> {
        let reason = match serde_json::from_slice(json) {
            Ok(report) => return Ok(report),
            Err(_) if json.is_empty() => crate::REQUIRES_ZOOLOG.to_owned(),
            Err(error) => format!("the server's report is invalid: {error}"),
        };
        Err(Error::incompatible(&self.address, reason))
    }
}
