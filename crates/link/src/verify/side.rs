//! Reads offsets and batch headers from the leaders of one cluster, with retries.
use crate::follower::{Connection, Results, Target};
use client::Error;
use client::kafka::{Cluster, Kafka};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use kafka_wire::ErrorCode;
use log::BatchHeader;
use net::Address;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long a partition is retried, as during a leader election.
const RETRY_TIME: Duration = Duration::from_secs(10);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The number of partitions in one fetch.
const FETCH_PARTITIONS_MAX: usize = 256;

/// A partition, an offset, a timestamp or a leader epoch, and the expected size of the batch.
pub(super) type Query = (Target, i64, usize);
type Request<T> = for<'a> fn(&'a Connection, &'a [Query]) -> BoxFuture<'a, Result<Results<T>, Error>>;

/// One of the two clusters.
pub(crate) struct Side {
    pub(super) kafka: Kafka,
    /// Its metadata. A retry replaces it.
    pub(crate) cluster: Cluster,
}

impl Side {
    pub(crate) async fn open(kafka: &Kafka) -> Result<Side, Error> {
        Ok(Side { kafka: kafka.clone(), cluster: kafka.cluster().await? })
    }

    /// The log start offsets or the high watermarks.
    pub(crate) async fn offsets(&mut self, all: &[Target], timestamp: i64) -> Vec<Result<i64, Error>> {
        let queries: Vec<Query> = all.iter().map(|it| (it.clone(), timestamp, 0)).collect();
        self.send(&queries, |connection, queries| {
            let targets: Vec<Target> = queries.iter().map(|it| it.0.clone()).collect();
            async move { connection.offsets(&targets, queries[0].1).await }.boxed()
        })
        .await
    }

    /// The first offset with at least the timestamp of each query; `None` if all records are older.
    pub(super) async fn first_offsets(&mut self, queries: &[Query]) -> Vec<Result<Option<i64>, Error>> {
        self.send(queries, |connection, queries| {
            let targets: Vec<Target> = queries.iter().map(|it| it.0.clone()).collect();
            let timestamps: Vec<i64> = queries.iter().map(|it| it.1).collect();
            async move { connection.first_offsets(&targets, &timestamps).await }.boxed()
        })
        .await
    }

    /// The latest leader epoch up to that of each query, and its end offset; `None` if the leader does not know.
    pub(super) async fn epoch_ends(&mut self, queries: &[Query]) -> Vec<Result<Option<(i32, i64)>, Error>> {
        self.send(queries, |connection, queries| {
            let targets: Vec<Target> = queries.iter().map(|it| it.0.clone()).collect();
            let epochs: Vec<i32> = queries.iter().map(|it| i32::try_from(it.1).unwrap_or(-1)).collect();
            async move { connection.epoch_ends(&targets, &epochs).await }.boxed()
        })
        .await
    }

    /// The header of the first batch that ends at or after each offset; `None` if there is none, or the offset has been deleted.
    pub(super) async fn next_headers(
        &mut self,
        queries: &[Query],
    ) -> Vec<Result<Option<BatchHeader>, Error>> {
        self.send(queries, |connection, queries| {
            let headers = async move {
                let mut headers = Vec::new();
                for chunk in queries.chunks(FETCH_PARTITIONS_MAX) {
                    headers.extend(connection.next_headers(chunk).await?);
                }
                let deleted = headers.iter_mut().filter(|it| **it == Err(ErrorCode::OFFSET_OUT_OF_RANGE));
                deleted.for_each(|it| *it = Ok(None));
                Ok(headers)
            };
            headers.boxed()
        })
        .await
    }

    async fn send<T>(&mut self, queries: &[Query], request: Request<T>) -> Vec<Result<T, Error>> {
        let (mut results, mut pending) = (BTreeMap::new(), Vec::from_iter(0..queries.len()));
        let mut deadline = None;
        loop {
            let mut shares: BTreeMap<Address, Vec<usize>> = BTreeMap::new();
            for &index in &pending {
                match self.cluster.leader(&queries[index].0.topic, queries[index].0.index) {
                    Ok(leader) => shares.entry(leader.clone()).or_default().push(index),
                    Err(error) => drop(results.insert(index, Err(error))),
                }
            }
            let mut calls = Vec::new();
            for (leader, indexes) in shares {
                let connection = Connection::of(&self.kafka, leader);
                let share: Vec<Query> = indexes.iter().map(|index| queries[*index].clone()).collect();
                calls.push(async move { (request(&connection, &share).await, indexes) });
            }
            for (response, indexes) in join_all(calls).await {
                match response {
                    Ok(found) => results.extend(indexes.into_iter().zip(found).map(|(index, result)| {
                        let error =
                            |code| Error::Kafka { subject: "its leader".to_owned(), code, message: None };
                        (index, result.map_err(error))
                    })),
                    Err(error) => {
                        results.extend(indexes.into_iter().map(|index| (index, Err(error.clone()))))
                    }
                }
            }
            pending.retain(|index| results[index].as_ref().is_err_and(Error::is_retriable));
            if pending.is_empty()
                || Instant::now() >= *deadline.get_or_insert_with(|| Instant::now() + RETRY_TIME)
            {
                return results.into_values().collect();
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
            if let Ok(cluster) = self.kafka.cluster().await {
                self.cluster = cluster;
            }
        }
    }
}
