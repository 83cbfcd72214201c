//! The free space of a broker's data directories, its problems, and its stalled uploads.
use super::Kafka;
use crate::Error;
use kafka_wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use net::Address;

impl Kafka {
    /// A response with a broker's data directories, its problems, and the tiered partitions whose uploads are stalled. Apache Kafka
    /// and Zoolog 0.1.0 report none of these, and neither does a broker to a client without DESCRIBE on the cluster.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub async fn storage_health(&self, broker: &Address) -> Result<DescribeLogDirsResponse, Error> {
        let request = DescribeLogDirsRequest {
            topics: Some(Vec::new()),
            include_data_directories: true,
            include_remote_logs: true,
            include_bucket: true,
            include_problems: true,
        };
        self.call(broker, &request).await
    }
}
