//! `balance`: starts, previews and follows the moves of the balancer.
use crate::diagnosis;
use crate::failure::Failure;
use crate::output::{Output, note};
use crate::progress::Progress;
use crate::target::Context;
use client::kafka::{BalancerAction, BalancerQuery, Kafka};
use serde_json::{Value, json};
use std::io::IsTerminal as _;
use std::time::Duration;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often progress is printed if stderr is not a terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The arguments of `balance`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Balance {
    /// Shows the moves that a run would make, and changes nothing
    #[arg(long, conflicts_with_all = ["status", "cancel", "wait"])]
    dry_run: bool,
    /// Shows the node states and the progress of all moves, including drains
    #[arg(long, conflicts_with_all = ["cancel", "wait"])]
    status: bool,
    /// Cancels the run and reverts its unfinished moves
    #[arg(long, conflicts_with = "wait")]
    cancel: bool,
    #[command(flatten)]
    waiting: Waiting,
}

impl Balance {
    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = diagnosis::client(context, self.dry_run || self.status).await?;
        if self.dry_run || self.status {
            let kind = if self.dry_run { BalancerQuery::DryRun } else { BalancerQuery::Status };
            return show(out, query(&kafka, kind).await?);
        }
        if self.cancel {
            kafka.alter_balancer(BalancerAction::CancelBalance).await?;
            if query(&kafka, BalancerQuery::Status).await?["continuous"] == true {
                note("warning: moves continue until you set balancer.enable=false");
            }
            return out.done("Cancelled the balancing run.", &json!({"requested": false}));
        }
        kafka.alter_balancer(BalancerAction::Balance).await?;
        if !self.waiting.is_requested() {
            // A run that can move nothing ends at once, and `--status` then no longer has the reason.
            query(&kafka, BalancerQuery::DryRun).await.iter().for_each(print_warnings);
            return out.done(
                "Balancing started. Follow it with `zoolog balance --status`.",
                &json!({"requested": true}),
            );
        }
        let finished = self.waiting.until(async || {
            let report = query(&kafka, BalancerQuery::Status).await?;
            Ok((report["requested"] == true).then(|| Pending::of(&report)))
        });
        finished.await?;
        let remaining = query(&kafka, BalancerQuery::DryRun).await?;
        print_warnings(&remaining);
        match Pending::of(&remaining).obstacle {
            Some(obstacle) => Err(Failure::Failed(obstacle)),
            None => out.done("The balancing run has ended.", &json!({"requested": false})),
        }
    }
}

pub(crate) async fn query(kafka: &Kafka, query: BalancerQuery) -> Result<Value, Failure> {
    let report = serde_json::from_slice(&kafka.query_balancer(query).await?).map(Value::Object);
    report.map_err(|error| Failure::Failed(format!("the server's report is invalid: {error}")))
}

/// The elements of an array field.
pub(crate) fn items<'a>(report: &'a Value, field: &str) -> &'a [Value] {
    report[field].as_array().map_or(&[], Vec::as_slice)
}

fn print_warnings(report: &Value) {
    items(report, "warnings")
        .iter()
        .filter_map(Value::as_str)
        .for_each(|text| note(&format!("warning: {text}")));
}

fn show(out: &mut Output, mut report: Value) -> Result<(), Failure> {
    if !out.is_json {
        print_warnings(&report);
        report["warnings"] = json!([]);
    }
    out.show(&report)
}

/// What a command is still waiting for.
pub(crate) struct Pending {
    pub(crate) progress: String,
    /// A condition that may need the operator.
    pub(crate) obstacle: Option<String>,
    /// Set if only the operator can end the wait. The command fails once that has been so for this long.
    pub(crate) gives_up_after: Option<Duration>,
}

impl Pending {
    pub(crate) fn of(report: &Value) -> Pending {
        let mib = |field: &str| report[field].as_f64().unwrap_or(0.0) / f64::from(1 << 20);
        let mut progress = format!(
            "{} moving, {} pending, {:.1} MiB left",
            report["running_moves"],
            report["pending_moves"],
            mib("bytes_left")
        );
        if let Some(seconds) = report["seconds_left"].as_u64() {
            progress += &format!(
                ", {:.1} MiB/s, about {} min {} s",
                mib("bytes_per_second"),
                seconds / 60,
                seconds % 60
            );
        }
        let stuck = items(report, "stuck").first().map(|first| {
            let (topic, reason) =
                (first["topic"].as_str().unwrap_or_default(), first["reason"].as_str().unwrap_or_default());
            format!(
                "{} replica(s) cannot move; {topic}-{}: {reason}",
                report["stuck_replicas"], first["partition"]
            )
        });
        Pending {
            progress,
            obstacle: stuck.or(report["paused"].as_str().map(str::to_owned)),
            gives_up_after: None,
        }
    }
}

// The flag `--wait`. A doc comment here would replace the help text of the commands that include it.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Waiting {
    /// Waits for the result, and exits with 1 if that takes longer than SECONDS [default: no limit]
    #[arg(long, value_name = "SECONDS", value_parser = crate::units::seconds(0..=u64::MAX))]
    wait: Option<Option<u64>>,
}

impl Waiting {
    pub(crate) fn is_requested(self) -> bool {
        self.wait.is_some()
    }

    /// Polls until nothing is pending, and shows the progress on stderr. Returns at once without `--wait`.
    pub(crate) async fn until(
        self,
        poll: impl AsyncFn() -> Result<Option<Pending>, Failure>,
    ) -> Result<(), Failure> {
        let Some(limit) = self.wait else { return Ok(()) };
        let (started, mut logged) = (Instant::now(), Instant::now());
        let (mut line, mut last_obstacle) = (Progress::new(true), None);
        let mut blocked_since = None;
        while let Some(Pending { progress, obstacle, gives_up_after }) = poll().await? {
            blocked_since = gives_up_after.and(blocked_since.or(Some(Instant::now())));
            if blocked_since.zip(gives_up_after).is_some_and(|(since, limit)| since.elapsed() >= limit) {
                return Err(Failure::Failed(obstacle.unwrap_or(progress)));
            }
            if let Some(seconds) = limit.filter(|seconds| started.elapsed().as_secs() >= *seconds) {
                return Err(Failure::Failed(format!(
                    "stopped waiting after {seconds} s: {}",
                    obstacle.unwrap_or(progress)
                )));
            }
            if obstacle != last_obstacle {
                // Dropping the old line erases it.
                line = Progress::new(true);
                obstacle.iter().for_each(|text| note(text));
                last_obstacle = obstacle;
            }
            if !std::io::stderr().is_terminal() && logged.elapsed() >= LOG_INTERVAL {
                note(&progress);
                logged = Instant::now();
            }
            line.show(|| progress);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
