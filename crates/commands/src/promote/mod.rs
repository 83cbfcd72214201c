//! `migration promote`: makes the nodes that follow an Apache ZooKeeper ensemble take it over.
//!
//! The command drives the nodes through a znode in the old ensemble, and reads their state with `srvr`
//! (`client::zookeeper::promotion`). If it is killed, the znode expires with its session and the nodes relay again.
//!
//! `checks` decides whether a promotion can finish, `attempt` executes it, and `servers` queries the nodes and the old servers.
//!
//! Invariant: without `--force`, the command stops no server unless every node can receive enough fence reports, or the stop command
//! itself starts `zoolog fence`.
mod attempt;
mod checks;
mod servers;
mod stop_command;

use crate::failure::Failure;
use crate::output::{Output, note, warn};
use crate::target::{Context, SECONDS_MAX};
use attempt::{FenceCheck, Session};
use client::zookeeper::Ensemble;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::json;
use servers::{NodeState, Servers};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const SRVR_TIMEOUT: Duration = Duration::from_secs(2);
/// The default of `--max-pause` if there are no sessions, and its upper limit otherwise.
const MAX_PAUSE_DEFAULT: Duration = Duration::from_secs(15);
const RESTART_ADVICE: &str = "To complete the promotion, keep the new nodes running and run `zoolog fence` on each stopped old \
    server. To cancel it, run `zoolog fence --remove` there and start the old servers again";

/// The arguments of `migration promote`.
#[derive(Clone, Debug, clap::Args)]
#[command(
    after_help = "Start `zoolog fence` on each old host first. --zk must list the plaintext client port of every new voter. The TLS and authentication options apply to the old servers."
)]
pub(crate) struct Promote {
    /// A shell command that stops the old servers; without it, stop them when prompted
    #[arg(long, value_name = "COMMAND")]
    stop_command: Option<String>,
    /// Aborts if a majority of the old voters is not stopped and fenced after this time [default: half of the shortest session timeout, at most 15]
    #[arg(long, value_name = "SECONDS", value_parser = crate::units::seconds(1..=SECONDS_MAX))]
    max_pause: Option<u64>,
    /// Stops the old servers although `zoolog fence` is not running on enough hosts yet, or quorum ports seem unreachable
    #[arg(long)]
    force: bool,
}

impl Promote {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let (nodes, mut access) = context.entry()?;
        access.timeout = access.timeout.min(SRVR_TIMEOUT);
        let old = Ensemble { servers: Vec::new(), chroot: String::new() };
        let mut servers = Servers { nodes: nodes.servers, old, access };
        let states = servers.node_states().await;
        if states.iter().all(NodeState::serves_converted_tree) {
            return out.done("The nodes already serve their clients themselves", &json!({"promoted": true}));
        }
        let reports = checks::require_relaying(&servers.nodes, states)?;
        if !self.force {
            checks::require_connected_voters(&reports).map_err(|reason| refusal(&reason))?;
        }
        let old = reports
            .iter()
            .flat_map(|it| if servers.access.tls.is_some() { &it.secure_servers } else { &it.servers });
        servers.old.servers = old.cloned().collect::<std::collections::BTreeSet<_>>().into_iter().collect();
        if servers.old.servers.is_empty() {
            return Err(Failure::Usage("the nodes relay no TLS port; omit the TLS options".to_owned()));
        }
        checks::require_supported_release(servers.oldest_release().await)
            .map_err(|reason| refusal(&reason))?;
        servers.require_no_direct_clients(0).await.map_err(|reason| refusal(&reason))?;

        let shortest = reports.iter().map(|it| it.shortest_session_ms).filter(|ms| *ms > 0).min();
        let shortest = shortest.map(|ms| Duration::from_millis(ms.into()));
        let default = shortest.map_or(MAX_PAUSE_DEFAULT, |shortest| MAX_PAUSE_DEFAULT.min(shortest / 2));
        let max_pause = self.max_pause.map_or(default, Duration::from_secs);
        if let Some(shortest) = shortest.filter(|shortest| max_pause >= *shortest) {
            warn(format!(
                "clients may abandon their sessions after {shortest:?}, which is within --max-pause"
            ));
        }
        let session = Session::open(&servers, max_pause).await?;
        let fence_check = match &self.stop_command {
            _ if self.force => FenceCheck::Skip,
            Some(command) if stop_command::starts_fence(command) => FenceCheck::Skip,
            Some(_) => FenceCheck::Require,
            None => FenceCheck::Warn,
        };
        let mut attempt = session.begin(&reports, fence_check).await?;
        let mut stopping = None;
        let outcome = attempt.drive(self.stop_command.as_deref(), &mut stopping).await;
        if let Err(reason) = outcome {
            // The command must not stop the old servers after the relays have opened again.
            let has_started = stopping.is_some();
            if let Some(mut child) = stopping.take() {
                let _may_have_exited = kill_process_group(Pid::from_child(&child), Signal::KILL);
                let _reaped = child.wait();
            }
            attempt = attempt.abort(&reason, has_started).await?;
            warn(format!("it was too late to abort the promotion, although {reason}"));
        }
        note("a majority of the old voters is fenced; waiting for the new nodes");
        servers.until_serving(reports[0].voters.len()).await?;
        let pause_ms = attempt.started.elapsed().as_millis() as u64;
        attempt.finish().await;
        if let Some(status) =
            stopping.and_then(|mut child| child.wait().ok()).filter(|status| !status.success())
        {
            warn(format!("the stop command has failed ({status})"));
        }
        note(
            "stop the remaining old servers and `zoolog fence`; uninstall Apache ZooKeeper before you delete its directories",
        );
        out.done(
            &format!("Promoted the new nodes after a pause of {pause_ms} ms"),
            &json!({"promoted": true, "pause_ms": pause_ms}),
        )
    }
}

fn refusal(reason: &str) -> Failure {
    Failure::Failed(format!("{reason}. Nothing was changed"))
}
