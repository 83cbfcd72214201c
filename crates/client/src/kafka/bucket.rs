//! The take-over of a Zoolog cluster's bucket, which is a tagged field of AlterPartitionReassignments.
use super::{Kafka, check};
use crate::Error;
use kafka_wire::Bytes;
use kafka_wire::messages::AlterPartitionReassignmentsRequest;
use kafka_wire::messages::alter_partition_reassignments::bucket_take_over::{
    ALLOW_MISSING, DRY_RUN, REQUESTED,
};

impl Kafka {
    /// Requests that the controller take over the bucket. Returns its report as JSON.
    ///
    /// # Errors
    /// The cluster rejects the request or does not know it.
    pub async fn take_over_bucket(&self, is_dry_run: bool, allows_missing: bool) -> Result<Bytes, Error> {
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let request = AlterPartitionReassignmentsRequest {
            bucket_take_over: REQUESTED | flag(is_dry_run, DRY_RUN) | flag(allows_missing, ALLOW_MISSING),
            timeout_ms: self.timeout_ms(),
            ..Default::default()
        };
        self.with_retries(|| async {
            let address = self.controller().await?;
            let response = self.call(&address, &request).await?;
            check(response.error_code, response.error_message.as_ref(), "the cluster")?;
            let unsupported =
                || Error::incompatible(&address, "this command requires Zoolog 0.3.0 or later on the server");
            Some(response.report_json).filter(|json| !json.is_empty()).ok_or_else(unsupported)
        })
        .await
    }
}
