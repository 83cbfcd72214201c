//! Diagnoses the cluster when a command fails or stalls. A client error names only the request that failed, which is rarely the cause.
//!
//! Invariants: only the servers that the command was given are queried. The diagnosis changes neither stdout nor the exit code, and a
//! command prints each finding at most once.
use crate::failure::Failure;
use crate::output::warn;
use crate::status::{self, TIMEOUT};
use crate::zookeeper_servers;
use base::Mutex;
use client::kafka::Kafka;
use client::{Access, ZooKeeperLogin};
use health::{Facts, Finding, Severity, cause};
use net::Address;
use serde_json::json;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// How long a command may run before it counts as stalled.
const STALLED_AFTER: Duration = Duration::from_secs(3);
/// The time limit of a diagnosis. It uses the facts that it has by then.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(6);
/// The causes for which requests are retried until their timeout.
const STALLING_CAUSES: [&str; 4] = [
    cause::NO_QUORUM,
    cause::ADVERTISED_ADDRESS_WRONG,
    cause::PARTITIONS_OFFLINE,
    cause::PARTITIONS_UNDER_MIN_ISR,
];

/// The servers for which a command has created clients. Clones share them.
#[derive(Clone, Default)]
pub struct Contacted(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    kafka: Option<Kafka>,
    zookeeper: Option<(Vec<Address>, Access<ZooKeeperLogin>)>,
    /// The cause and the node of each finding that the command has printed.
    printed: Vec<(String, Option<i32>)>,
}

impl Contacted {
    /// For a command outside this crate that uses a Kafka cluster.
    pub fn of_kafka(kafka: &Kafka) -> Contacted {
        let contacted = Contacted::default();
        contacted.set_kafka(kafka);
        contacted
    }

    /// For a command outside this crate that uses a ZooKeeper ensemble.
    pub fn of_zookeeper(servers: &[Address], access: &Access<ZooKeeperLogin>) -> Contacted {
        let contacted = Contacted::default();
        contacted.set_zookeeper(servers, access);
        contacted
    }

    /// Prints the first problem of the cluster, after such a command has failed with this message.
    pub async fn explain(&self, message: String) {
        Box::pin(self.explain_failure(&Failure::Failed(message))).await;
    }

    pub(crate) fn set_kafka(&self, kafka: &Kafka) {
        self.0.lock().kafka = Some(kafka.clone());
    }

    pub(crate) fn set_zookeeper(&self, servers: &[Address], access: &Access<ZooKeeperLogin>) {
        self.0.lock().zookeeper = Some((servers.to_vec(), Access { timeout: TIMEOUT, ..access.clone() }));
    }

    /// Begins the next command of a shell.
    pub(crate) fn forget_printed(&self) {
        self.0.lock().printed.clear();
    }

    pub(crate) fn print_once(&self, finding: &Finding) {
        let (key, mut state) = ((finding.cause.clone(), finding.node), self.0.lock());
        if !state.printed.contains(&key) {
            state.printed.push(key);
            warn(finding);
        }
    }

    /// Runs beside a command, and prints why it is stalled. The command keeps its timeout, because the cluster may recover.
    pub(crate) async fn explain_stall(&self) -> Infallible {
        tokio::time::sleep(STALLED_AFTER).await;
        if let Some(finding) =
            self.findings().await.iter().find(|it| STALLING_CAUSES.contains(&it.cause.as_str()))
        {
            self.print_once(finding);
        }
        std::future::pending().await
    }

    /// Prints the first problem of the cluster, if it can be the cause of this kind of failure.
    pub(crate) async fn explain_failure(&self, failure: &Failure) {
        // Another attempt with the same credentials could lock the account.
        if !matches!(failure, Failure::Failed(reason) if !reason.contains("authentication failed")) {
            return;
        }
        // The failure itself names a server that cannot be reached.
        let is_new = |it: &&Finding| it.cause != cause::UNREACHABLE || it.node.is_some();
        if let Some(finding) =
            self.findings().await.iter().filter(is_new).find(|it| it.severity != Severity::Notice)
        {
            self.print_once(finding);
        }
    }

    async fn findings(&self) -> Vec<Finding> {
        let (kafka, zookeeper) = {
            let state = self.0.lock();
            (state.kafka.clone(), state.zookeeper.clone())
        };
        let (mut facts, mut fields) = (Facts::default(), json!({}));
        let collecting = Box::pin(async {
            if let Some(kafka) = kafka {
                let kafka = kafka.with_own_connections("zoolog").with_timeout(TIMEOUT);
                let _incomplete = status::check_kafka(&kafka, &mut facts, &mut fields).await;
            }
            if let Some((servers, access)) = zookeeper.filter(|_| facts.survey.is_none()) {
                zookeeper_servers::add(
                    zookeeper_servers::check(&servers, &access).await,
                    &mut facts,
                    &mut fields,
                );
            }
        });
        let _incomplete = tokio::time::timeout(DIAGNOSIS_TIMEOUT, collecting).await;
        facts.diagnose()
    }
}
