//! The free space of a broker's data directories.
use super::Kafka;
use crate::Error;
use kafka_wire::messages::DescribeLogDirsRequest;
use kafka_wire::messages::describe_log_dirs::DataDirectory;
use net::Address;

impl Kafka {
    /// The data directories of a broker. Apache Kafka and Zoolog 0.1.0 report none, and neither does a broker to a client without
    /// DESCRIBE on the cluster.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub async fn data_directories(&self, broker: &Address) -> Result<Vec<DataDirectory>, Error> {
        let request = DescribeLogDirsRequest { topics: Some(Vec::new()), include_data_directories: true };
        Ok(self.call(broker, &request).await?.data_directories)
    }
}
