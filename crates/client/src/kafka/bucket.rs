//! The requests about a Zoolog cluster's bucket, which are a tagged field of AlterPartitionReassignments.
use super::{Kafka, check};
use crate::Error;
use kafka_wire::Bytes;
use kafka_wire::messages::AlterPartitionReassignmentsRequest;
use kafka_wire::messages::alter_partition_reassignments::bucket_take_over::{
    ALLOW_MISSING, DRY_RUN, LIST_KEYS, REQUESTED,
};

impl Kafka {
    /// Requests that the controller take over the bucket. Returns its report as JSON.
    pub async fn take_over_bucket(&self, is_dry_run: bool, allows_missing: bool) -> Result<Bytes, Error> {
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        self.call_bucket(REQUESTED | flag(is_dry_run, DRY_RUN) | flag(allows_missing, ALLOW_MISSING)).await
    }

    /// The keys that the retained backups need, as JSON.
    pub async fn backup_keys(&self) -> Result<Bytes, Error> {
        self.call_bucket(LIST_KEYS).await
    }

    async fn call_bucket(&self, flags: i8) -> Result<Bytes, Error> {
        let request = AlterPartitionReassignmentsRequest {
            bucket_take_over: flags,
            timeout_ms: self.timeout_ms(),
            ..Default::default()
        };
        self.with_retries(|| async {
            let address = self.controller().await?;
            let response = self.call(&address, &request).await?;
            check(response.error_code, response.error_message.as_ref(), "the cluster")?;
            let unsupported = || Error::incompatible(&address, crate::REQUIRES_ZOOLOG);
            Some(response.report_json).filter(|json| !json.is_empty()).ok_or_else(unsupported)
        })
        .await
    }
}
