//! A test with a server of its own, and an injected fault.

use std::error::Error;

use orders::Zoolog;
use rskafka::client::ClientBuilder;
use rskafka::client::partition::{Compression, UnknownTopicHandling};
use rskafka::record::Record;
use serde_json::json;

fn order(item: &str) -> Vec<Record> {
    vec![Record { key: None, value: Some(item.into()), headers: [].into(), timestamp: Default::default() }]
}

#[tokio::test]
async fn only_the_accepted_order_is_consumed() -> Result<(), Box<dyn Error>> {
    let mut zoolog = Zoolog::start(&[])?;
    let client = ClientBuilder::new(vec![zoolog.address("kafka").to_owned()]).build().await?;
    client.controller_client()?.create_topic("orders", 1, 1, 30_000).await?;
    let partition = client.partition_client("orders", 0, UnknownTopicHandling::Retry).await?;

    zoolog.send(&json!({"command": "fail", "api": "Produce", "error": "INVALID_RECORD"}))?;
    assert!(partition.produce(order("coffee"), Compression::NoCompression).await.is_err());
    partition.produce(order("tea"), Compression::NoCompression).await?;

    let (records, _) = partition.fetch_records(0, 1..10_000, 30_000).await?;
    let values: Vec<_> = records.into_iter().filter_map(|it| it.record.value).collect();
    assert_eq!(values, [b"tea"]);
    Ok(())
}
