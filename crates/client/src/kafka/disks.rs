//! The free space of a broker's data directories, and its stalled uploads.
use super::Kafka;
use crate::Error;
use kafka_wire::messages::describe_log_dirs::DataDirectory;
use kafka_wire::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use net::Address;

impl Kafka {
    /// The data directories of a broker. Apache Kafka and Zoolog 0.1.0 report none, and neither does a broker to a client without
    /// DESCRIBE on the cluster.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub async fn data_directories(&self, broker: &Address) -> Result<Vec<DataDirectory>, Error> {
        Ok(self.storage_health(broker).await?.data_directories)
    }

    /// A response with the data directories and the tiered partitions whose uploads are stalled.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub async fn storage_health(&self, broker: &Address) -> Result<DescribeLogDirsResponse, Error> {
        let request = DescribeLogDirsRequest {
            topics: Some(Vec::new()),
            include_data_directories: true,
            include_remote_logs: true,
            include_problems: true,
        };
        self.call(broker, &request).await
    }
}
