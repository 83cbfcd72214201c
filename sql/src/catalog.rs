//! Name resolution: a declaration, else the output of a job, else the topic of that name with an inferred layout.
//!
//! Invariant: if the user specifies a Kafka cluster but no ZooKeeper, declarations are never read from the default ZooKeeper.
use crate::jobs::job::Job;
use crate::registry::Registry;
use crate::relay::NodeSocket;
use crate::table::{Keeps, Table};
use crate::tree::{self, Tree};
use crate::{CLIENT_ID, topic, views};
use anyhow::{Context as _, Result, anyhow, ensure};
use client::kafka::{Fetched, Kafka};
use client::zookeeper::{ZooKeeper, child_of};
use commands::ClusterConnections;
use rows::Sample;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The maximum number of recent records, and of bytes, from which a layout is inferred.
const SAMPLE_RECORDS: i64 = 1000;
const SAMPLE_BYTES_MAX: usize = 16 << 20;
/// The topic of the znode tree, whose values are whatever clients store.
pub(crate) const ZNODES: &str = "__znodes";

pub(crate) struct Catalog {
    pub(crate) kafka: Kafka,
    pub(crate) tree: Tree,
    pub(crate) registry: Registry,
    /// The names that have been resolved without a declaration.
    pub(crate) undeclared: BTreeSet<String>,
}

/// Opens a ZooKeeper session.
pub(crate) async fn session(connections: &ClusterConnections) -> Result<Box<ZooKeeper>> {
    let (ensemble, access) = connections.zookeeper.as_ref().map_err(|reason| anyhow!("{reason}"))?;
    Ok(ZooKeeper::connect(ensemble, access).await?.into())
}

impl Catalog {
    pub(crate) fn new(kafka: Kafka, tree: Tree, registry: Registry) -> Catalog {
        Catalog { kafka, tree, registry, undeclared: BTreeSet::new() }
    }

    pub(crate) async fn open(connections: ClusterConnections, registry: Registry) -> Result<Catalog> {
        let tree = match (connections.names_zookeeper, connections.names_kafka) {
            (true, _) => Tree::Session(session(&connections).await?),
            (false, true) => Tree::Absent("--kafka is given without --zk; specify both".to_owned()),
            (false, false) => session(&connections).await.map_or_else(
                |error| {
                    crate::output::note(&format!("cannot load declarations: {error}"));
                    Tree::Absent(error.to_string())
                },
                Tree::Session,
            ),
        };
        Ok(Catalog::new(connections.kafka.with_own_connections(CLIENT_ID), tree, registry))
    }

    pub(crate) fn relayed(relay: NodeSocket, registry: Registry) -> Catalog {
        Catalog::new(
            Kafka::carried(NodeSocket::own(), Arc::new(relay.clone())),
            Tree::Relayed(relay),
            registry,
        )
    }

    pub(crate) async fn table(&mut self, name: &str) -> Result<Table> {
        if let Some(table) = self.declared(&tree::name(name)?).await? {
            return Ok(table);
        }
        self.undeclared.insert(name.to_owned());
        let layout = crate::declaration::infer(name, &self.sample(name).await?.0, &self.registry).await?;
        Ok(Table { topic: name.to_owned(), keeps: Keeps::Stream, layout })
    }

    /// The CREATE statement of a view.
    pub(crate) async fn view(&mut self, name: &str) -> Result<Option<String>> {
        Ok(self.tree.get(&child_of(tree::TABLES, name)).await?.and_then(|it| views::statement_in(&it.text)))
    }

    pub(crate) async fn declared(&mut self, name: &str) -> Result<Option<Table>> {
        let path = child_of(tree::TABLES, name);
        if let Some(znode) = self.tree.get(&path).await? {
            ensure!(views::statement_in(&znode.text).is_none(), "{name} is a view, and has no topic");
            return serde_json::from_str(&znode.text)
                .with_context(|| format!("{path} is not a valid declaration; correct or DROP it"));
        }
        let job = self.tree.get(&child_of(tree::JOBS, name)).await?;
        Ok(job.and_then(|znode| Job::read(&znode.text).ok()?.output().cloned()))
    }

    /// The newest records of a topic. Where those are markers and aborted ones, it looks further back.
    pub(crate) async fn sample(&self, name: &str) -> Result<(Sample, Vec<Fetched>)> {
        let extent = topic::extent(&self.kafka, name).await?;
        let filled = extent.values().filter(|span| !span.is_empty()).count().max(1) as i64;
        let (mut count, mut bytes) = ((SAMPLE_RECORDS + filled - 1) / filled, 0);
        loop {
            let (mut sample, tails) = (Sample::default(), topic::tails(&extent, count));
            let (mut reader, mut records) = (topic::reader(&self.kafka, name, &tails), Vec::new());
            while bytes < SAMPLE_BYTES_MAX
                && let Some(fetched) = reader.next().await?
            {
                bytes += fetched.batches.iter().map(log::Batch::size).sum::<usize>();
                sample.add(&fetched.batches, &fetched.offsets).map_err(|halt| topic::damaged(name, halt))?;
                records.push(fetched);
            }
            if sample.records > 0 || tails == extent || count > SAMPLE_RECORDS << 10 {
                return Ok((sample, records));
            }
            count *= 8;
        }
    }
}
