//! Opens a node's ports, and retries while an address is not available yet (`electionPortBindRetry`).
//!
//! Invariant: the client port serves `ruok` meanwhile, because Kubernetes may publish a pod's name only once its probe succeeds.
use crate::ports::{Ports, bind_kafka, of_port};
use crate::settings::Settings;
use crate::start_error::StartError;
use base::World;
use std::io::ErrorKind;
use std::time::Duration;
use zookeeper::StartupListener;

/// The pause between two attempts, as in ZooKeeper.
const RETRY: Duration = Duration::from_secs(1);
/// One in this many failed attempts is logged.
const LOG_EVERY: u64 = 10;

/// Opens all ports, or returns the error of the last attempt.
pub(crate) async fn open_ports(world: &World, settings: &Settings) -> Result<Ports, StartError> {
    let (mut health_checks, mut attempts) = (None, 0_u64);
    loop {
        attempts += 1;
        let error = match attempt(settings, &mut health_checks).await {
            Err(error) if is_transient(&error) && attempts != u64::from(settings.bind_attempts) => error,
            result => return result,
        };
        if attempts % LOG_EVERY == 1 {
            tracing::warn!(
                %error,
                limit = settings.bind_attempts,
                "an address is not available yet; retrying up to electionPortBindRetry times (0 is unlimited)"
            );
        }
        if health_checks.is_none() {
            health_checks = serve_health_checks(world, settings).await;
        }
        tokio::time::sleep(RETRY).await;
    }
}

async fn attempt(
    settings: &Settings,
    health_checks: &mut Option<StartupListener>,
) -> Result<Ports, StartError> {
    if health_checks.is_some() {
        // A lookup can take seconds, so the client port stays open until the others can be bound.
        bind_kafka(settings).await.map_err(|error| of_port(settings, error))?;
    }
    if let Some(listener) = health_checks.take() {
        listener.close().await;
    }
    Ports::open(settings).await
}

/// A failure is reported by a later attempt.
async fn serve_health_checks(world: &World, settings: &Settings) -> Option<StartupListener> {
    let config = settings.zookeeper.as_ref()?;
    zookeeper::listen(zookeeper::bind(config).await.ok()?, config, world).ok()
}

/// Whether a host name does not resolve, or does not resolve to this host, or the quorum port is still in use.
fn is_transient(error: &StartError) -> bool {
    let cause = match error {
        StartError::PeerPort { error, .. } if error.kind() == ErrorKind::AddrInUse => return true,
        StartError::PeerPort { error, .. } | StartError::AdminPort { error, .. } => error,
        StartError::ZooKeeperPort(failed) => &failed.error,
        StartError::KafkaPort(failed) => &failed.error,
        _ => return false,
    };
    // A failed lookup has neither an OS error code nor a stable kind. `Other` wraps an invalid TLS configuration.
    let is_lookup = cause.raw_os_error().is_none() && cause.kind() != ErrorKind::Other;
    is_lookup || cause.kind() == ErrorKind::AddrNotAvailable
}
