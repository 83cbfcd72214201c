//! What compaction means for a query: a compacted topic still has old versions of its keys, and keeps tombstones only for a while.
use crate::catalog::Catalog;
use crate::table::Keeps;
use anyhow::{Result, bail};
use client::kafka::{Kafka, Resource};
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::LogicalPlan;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// Kafka's default of `delete.retention.ms`.
const RETENTION_MS_DEFAULT: i64 = 86_400_000;
/// How long a topic's settings are cached.
const SETTINGS_AGE_MAX: Duration = Duration::from_secs(60);

/// The `delete.retention.ms` of a topic, or `None` if it is not compacted.
async fn retention_ms(kafka: &Kafka, topic: &str) -> Result<Option<i64>, client::Error> {
    let settings = kafka.settings(Resource::Topic(topic)).await?;
    let value = |key: &str| settings.iter().find(|it| it.key == key)?.value.as_deref();
    let ms = value("delete.retention.ms").and_then(|it| it.parse().ok()).unwrap_or(RETENTION_MS_DEFAULT);
    Ok(value("cleanup.policy").is_some_and(|it| it.contains("compact")).then_some(ms))
}

/// How long a topic keeps its tombstones.
pub(crate) struct TombstoneRetention {
    ms: Option<i64>,
    fetched: Option<Instant>,
}

impl TombstoneRetention {
    /// If the client may not read the settings, a table is taken to be compacted with the defaults, and a stream not to be.
    pub(crate) fn new(keeps: Keeps) -> TombstoneRetention {
        TombstoneRetention { ms: (keeps == Keeps::Table).then_some(RETENTION_MS_DEFAULT), fetched: None }
    }

    /// The retention in milliseconds, or `None` if compaction removes nothing.
    pub(crate) async fn get(&mut self, kafka: &Kafka, topic: &str) -> Option<i64> {
        if self.fetched.is_none_or(|it| it.elapsed() > SETTINGS_AGE_MAX) {
            (self.ms, self.fetched) =
                (retention_ms(kafka, topic).await.unwrap_or(self.ms), Some(Instant::now()));
        }
        self.ms
    }
}

/// Refuses a join with a compacted topic that has no declaration, because its result would depend on when the topic was compacted.
pub(crate) async fn check_joins(plan: &LogicalPlan, catalog: &Catalog) -> Result<()> {
    let mut joined = BTreeSet::new();
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::Join(_) = node {
            node.apply(|input| {
                Ok(match input {
                    // The query itself reduces the versions of a key.
                    LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) | LogicalPlan::Distinct(_) => {
                        TreeNodeRecursion::Jump
                    }
                    LogicalPlan::TableScan(scan) => {
                        joined.insert(scan.table_name.table().to_owned());
                        TreeNodeRecursion::Continue
                    }
                    _ => TreeNodeRecursion::Continue,
                })
            })?;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    // Without ZooKeeper the user cannot declare anything.
    let can_declare = catalog.tree.demand().is_ok();
    for name in joined.intersection(&catalog.undeclared) {
        match retention_ms(&catalog.kafka, name).await {
            Ok(None) => {}
            Ok(Some(_)) => bail!(
                "the topic {name} is compacted, so a join would also match old versions of its keys; declare it with \
                 CREATE TABLE \"{name}\" to join the latest record of each key, or with CREATE STREAM \"{name}\" to join all records{}",
                if can_declare { "" } else { "; declarations need --zk" }
            ),
            Err(error) => rows::warnings::warn("compacted", name, || {
                format!(
                    "if {name} is compacted, the join also matches old versions; declare it as a table or a stream ({error})"
                )
            }),
        }
    }
    Ok(())
}
