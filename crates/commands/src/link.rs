//! `link`: starts, inspects, switches and ends a cluster link. The controller's node does the work, so an interrupted command
//! leaves no step half done.

use crate::failure::Failure;
use crate::link_report::{print_failover, print_notices, print_status, to_json};
use crate::output::{Output, counted, note, warn};
use crate::quota::parse_byte_rate;
use crate::target::{Context, Target};
use crate::terminal::Confirmation;
use client::kafka::Kafka;
use link_api::{
    FailoverReport, Finding, LinkRequest, LinkState, LinkStatus, PartitionStatus, PromoteOptions, Severity,
    StartOptions, UpdateOptions,
};
use serde::de::DeserializeOwned;
use std::path::PathBuf;
use std::time::Duration;

/// The default of `--timeout` for changes, which wait for all nodes and the source.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) const EXAMPLES: &str = "\
Examples:
  zoolog link start --from primary:9092     make this cluster a standby
  zoolog link failover --dry-run            show what a failover would lose
  zoolog link forward                       let clients move here one at a time
  zoolog link promote                       switch to this cluster without loss";

/// The arguments of `link`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct LinkArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Action {
    /// Reports what would prevent or limit a link, and changes nothing
    Check(Source),
    /// Makes this cluster a read-only copy of a Kafka or Zoolog cluster
    Start {
        #[command(flatten)]
        source: Source,
        /// Limits the copying to this many bytes per second and node, such as 50MB
        #[arg(long, value_name = "RATE", value_parser = parse_byte_rate)]
        throttle: Option<u64>,
        /// Starts the fail-back although it removes data that the source has not superseded by a failover
        #[arg(long, requires = "failback")]
        accept_data_loss: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Changes the addresses, credentials, topics or delete delay of the link
    Update(Changes),
    /// Shows the state, the lag, stopped partitions and the source's direct clients
    Status {
        /// Lists every partition instead of every topic
        #[arg(long)]
        partitions: bool,
        /// First waits until the copy has caught up, for at most this long, plus up to 10 s to confirm it [default: 300]
        #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "300")]
        #[arg(value_parser = crate::units::seconds(0..=u64::MAX))]
        wait: Option<u64>,
    },
    /// Compares this cluster with the source, and exits with 1 if they differ
    Verify(crate::link_verify::Verify),
    /// Stops copying
    Pause,
    /// Continues copying
    Resume,
    /// Changes the limit of the copying
    Throttle {
        /// Bytes per second and node, such as 50MB, or `none`
        rate: String,
    },
    /// Makes a held or stopped topic follow the source again, and sets aside what differs; deletes the copy of a deselected topic,
    /// and during a failover an offline topic
    Release {
        /// The topic, or __znodes for the tree
        topic: String,
        /// Sets every partition aside and copies it again, even if it has not stopped
        #[arg(long)]
        recopy: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Lets clients write through this cluster to the source
    Forward,
    /// Stops forwarding, so that clients can only read
    Follow,
    /// Switches writes from the source to this cluster, without loss
    Promote {
        /// Refuses if a direct client has written to the source within this time
        #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = parse_ms)]
        quiet_period: i64,
        /// Does not write new records back to a foreign source, so that the link cannot be demoted
        #[arg(long)]
        no_write_back: bool,
        /// Does not change ACLs or topic settings at the source to stop its clients
        #[arg(long)]
        no_fence: bool,
        #[command(flatten)]
        switch: Switch,
    },
    /// Switches writes back to the source, and returns to forwarding
    Demote {
        /// Confirms that the SCRAM passwords that have changed since the promotion were changed at the source too
        #[arg(long)]
        passwords_updated: bool,
        #[command(flatten)]
        switch: Switch,
    },
    /// Makes this cluster writable without the source; records that were not copied are missing
    Failover {
        /// Reports what would be missing, and changes nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Ends the link after a promotion or a failover
    Finalize {
        /// Continues although the source has records that this cluster lacks
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Clone, Debug, clap::Args)]
#[group(required = true, multiple = true)]
struct Changes {
    /// Other bootstrap servers of the same source
    #[arg(long, value_name = "HOST:PORT")]
    from: Option<String>,
    /// The client properties for the source, at the same path on every node
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Connects to the source without client properties
    #[arg(long, conflicts_with = "source_config")]
    no_source_config: bool,
    /// Copies the topics whose whole name matches, or with '' all. Copies of other topics are held until they are released
    #[arg(long, value_name = "REGEX")]
    topics: Option<String>,
    /// Lets the groups whose whole name matches consume on the standby, or with '' none
    #[arg(long, value_name = "REGEX")]
    local_groups: Option<String>,
    /// Keeps records for this long after the source has deleted them
    #[arg(long, value_name = "DURATION", value_parser = parse_ms)]
    delete_delay: Option<i64>,
}

impl Changes {
    fn options(self) -> Result<UpdateOptions, Failure> {
        Ok(UpdateOptions {
            command_config: absolute(self.source_config.as_ref())?
                .or_else(|| self.no_source_config.then(String::new)),
            source: self.from,
            topic_filter: self.topics,
            local_groups: self.local_groups,
            delete_delay_ms: self.delete_delay.map(unsigned).transpose()?,
        })
    }
}

fn absolute(path: Option<&PathBuf>) -> Result<Option<String>, Failure> {
    Ok(path.map(std::path::absolute).transpose()?.map(|path| path.to_string_lossy().into_owned()))
}

pub(crate) fn unsigned(ms: i64) -> Result<u64, Failure> {
    u64::try_from(ms).map_err(|_| Failure::Usage("a duration must not be negative".to_owned()))
}

#[derive(Clone, Debug, clap::Args)]
struct Source {
    /// The source's bootstrap servers
    #[arg(long, value_name = "HOST:PORT")]
    from: String,
    /// The client properties for the source, at the same path on every node. Without this flag, --command-config names that
    /// file and does not apply to this cluster
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Copies only the topics whose whole name matches
    #[arg(long, value_name = "REGEX")]
    topics: Option<String>,
    /// Keeps records for this long after the source has deleted them [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = parse_ms)]
    delete_delay: Option<i64>,
    /// Polls the group offsets of a foreign source instead of copying the state of groups and transactions
    #[arg(long)]
    poll_offsets: bool,
    /// Lets the groups whose whole ID matches consume in this cluster, independently of the source's groups
    #[arg(long, value_name = "REGEX")]
    local_groups: Option<String>,
    /// Copies no znodes from a Zoolog source
    #[arg(long)]
    no_tree: bool,
    /// Treats a Zoolog source as a foreign one, for tests
    #[arg(long, hide = true)]
    foreign: bool,
    /// Follows the cluster that replaced this one, and sets aside the records and znodes that only this one has
    #[arg(long, alias = "fail-back")]
    failback: bool,
}

#[derive(Clone, Copy, Debug, clap::Args)]
struct Switch {
    /// Cancels the switch if writes are paused for longer
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_ms)]
    pause_timeout: i64,
    /// Continues although the cluster that takes over lacks data of the other one
    #[arg(long)]
    accept_data_loss: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(crate) fn parse_ms(text: &str) -> Result<i64, String> {
    if text == "0" { Ok(0) } else { crate::units::milliseconds(text) }
}

impl Source {
    fn options(self) -> Result<StartOptions, Failure> {
        Ok(StartOptions {
            command_config: absolute(self.source_config.as_ref())?,
            source: self.from,
            topic_filter: self.topics,
            delete_delay_ms: self.delete_delay.map(unsigned).transpose()?,
            poll_offsets: self.poll_offsets,
            local_groups: self.local_groups,
            no_tree: self.no_tree,
            foreign: self.foreign,
            failback: self.failback,
            ..StartOptions::default()
        })
    }
}

impl LinkArgs {
    /// Beside `--from`, the flag `--command-config` describes the source, as it does for `import`.
    pub(crate) fn take_source_config(&mut self, target: &mut Target) {
        if let Action::Check(source) | Action::Start { source, .. } = &mut self.action
            && source.source_config.is_none()
        {
            source.source_config = target.command_config.take();
        }
    }

    pub(crate) async fn run(self, context: &mut Context, out: &mut Output) -> Result<(), Failure> {
        let kafka = &context.new_kafka(CHANGE_TIMEOUT)?;
        let (request, outcome) = match self.action {
            Action::Check(source) => return check(kafka, source.options()?, out).await,
            Action::Verify(verify) => return verify.run(kafka, out).await,
            Action::Status { partitions, wait } => {
                return show_status(&context.kafka()?, partitions, wait, out).await;
            }
            Action::Failover { dry_run, confirmation } => {
                return fail_over(kafka, dry_run, confirmation, out).await;
            }
            Action::Start { source, throttle, accept_data_loss, confirmation } => {
                let options = StartOptions {
                    throttle_bytes_per_second: throttle,
                    accept_data_loss,
                    ..source.options()?
                };
                if options.failback && !confirmation.yes {
                    confirm_failback(kafka, &options, confirmation).await?;
                }
                (LinkRequest::Start(options), "The link is started. `zoolog link status` shows the lag.")
            }
            Action::Update(changes) => (LinkRequest::Update(changes.options()?), "The link is updated."),
            Action::Pause => (LinkRequest::Pause, "The link is paused."),
            Action::Resume => (LinkRequest::Resume, "The link is resumed."),
            Action::Throttle { rate } => {
                let rate = (rate != "none").then(|| parse_byte_rate(&rate)).transpose();
                let bytes_per_second = rate.map_err(|it| Failure::Usage(it.to_owned()))?;
                (LinkRequest::Throttle { bytes_per_second }, "The throttle is changed.")
            }
            Action::Release { topic, recopy, confirmation } => {
                confirmation.to(&match status(kafka).await?.link.failover {
                    Some(_) => format!("delete the topic {topic} with all its partitions"),
                    None if recopy => format!("set all records of {topic} aside and copy them again"),
                    None => format!(
                        "remove the records of {topic} that the link no longer copies from the source"
                    ),
                })?;
                (LinkRequest::Release { topic, recopy }, "The topic is released.")
            }
            Action::Forward => (LinkRequest::Forward, "Writes to this cluster are forwarded to the source."),
            Action::Follow => (LinkRequest::Follow, "The linked topics are read-only."),
            Action::Promote { quiet_period, no_write_back, no_fence, switch } => {
                switch.confirmation.to("switch all writes from the source to this cluster")?;
                let options = PromoteOptions {
                    quiet_ms: unsigned(quiet_period)?,
                    pause_timeout_ms: unsigned(switch.pause_timeout)?,
                    no_write_back,
                    no_fence,
                    accept_data_loss: switch.accept_data_loss,
                };
                (LinkRequest::Promote(options), "This cluster is promoted and accepts writes.")
            }
            Action::Demote {
                passwords_updated,
                switch: Switch { pause_timeout, accept_data_loss, confirmation },
            } => {
                confirmation.to("abort open transactions and switch all writes back to the source")?;
                let pause_timeout_ms = unsigned(pause_timeout)?;
                (
                    LinkRequest::Demote { pause_timeout_ms, accept_data_loss, passwords_updated },
                    "Writes are forwarded to the source again. Restart transactional producers.",
                )
            }
            Action::Finalize { accept_data_loss, confirmation } => {
                let status = status(kafka).await?;
                if let Some(error) =
                    status.errors.first().filter(|_| status.link.state == LinkState::Promoted)
                {
                    warn(format!("a source that is unreachable is not checked for stray writes: {error}"));
                }
                confirmation.to("end the link permanently")?;
                (LinkRequest::Finalize { accept_data_loss }, "The link is finalized.")
            }
        };
        let status: Option<LinkStatus> = send(kafka, &request).await?;
        if let Some(status) = &status {
            print_notices(&status.errors, &status.warnings);
        }
        out.done(outcome, &to_json(&status))
    }
}

/// Says what a fail-back removes, and then asks.
async fn confirm_failback(
    kafka: &Kafka,
    options: &StartOptions,
    confirmation: Confirmation,
) -> Result<(), Failure> {
    // The start reports an existing link, and accepts a repetition.
    if kafka
        .link_status::<Option<LinkStatus>>()
        .await?
        .is_none_or(|it| it.link.state == LinkState::FailedOver)
    {
        let findings: Vec<Finding> = send(kafka, &LinkRequest::Check(options.clone())).await?;
        if let Some(error) = findings.iter().find(|it| it.severity == Severity::Error) {
            return Err(Failure::Failed(error.message.clone()));
        }
        findings.iter().filter(|it| it.severity == Severity::Warning).for_each(|it| warn(&it.message));
    }
    confirmation.to("make this cluster read-only and set aside the data that the source lacks")
}

/// Sends a request. The server's reason for a refusal is a complete message.
pub(crate) async fn send<T: DeserializeOwned>(kafka: &Kafka, request: &LinkRequest) -> Result<T, Failure> {
    kafka.alter_link(request).await.map_err(|error| match error {
        client::Error::Kafka { message: Some(reason), .. } if !error.is_cluster_authorization_error() => {
            Failure::Failed(reason)
        }
        error => error.into(),
    })
}

pub(crate) async fn status(kafka: &Kafka) -> Result<LinkStatus, Failure> {
    let missing = || Failure::Missing("this cluster has no link; `zoolog link start` creates one".to_owned());
    kafka.link_status::<Option<LinkStatus>>().await?.ok_or_else(missing)
}

async fn show_status(
    kafka: &Kafka,
    lists_partitions: bool,
    wait: Option<u64>,
    out: &mut Output,
) -> Result<(), Failure> {
    let (started, mut extension) = (tokio::time::Instant::now(), Duration::ZERO);
    loop {
        let (waited, status) = (started.elapsed(), status(kafka).await?);
        let is_done = wait.is_none() || has_caught_up(&status, waited);
        let obstacle = needs_operator(&status).filter(|_| waited >= STATUS_DELAY);
        if shows_no_older_lag(&status, waited) {
            extension = CONFIRMATION_TIMEOUT;
        }
        let is_late = wait.is_some_and(|limit| waited.saturating_sub(extension).as_secs() >= limit);
        if is_done || obstacle.is_some() || is_late {
            print_status(out, &status, lists_partitions)?;
            let cause = obstacle.or_else(|| has_records(&status, waited).then_some(LACKS_METADATA));
            let reason = format!("the copy has not caught up{}", cause.unwrap_or_default());
            return if is_done { Ok(()) } else { Err(Failure::Failed(reason)) };
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// How far a wait may exceed its limit if the copy appears complete. The confirmation needs the next poll of the source's metadata.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a status may still show what an operator has just changed.
const STATUS_DELAY: Duration = Duration::from_secs(3);

/// The end of the message if only the metadata is behind.
const LACKS_METADATA: &str = ": it may lack topic configuration or group offsets. Resolve the errors and warnings of the status. If \
                              there are none, wait longer: a standby polls the configuration of 200 topics every 2 s";

/// Why the copy cannot catch up by itself, as the end of a sentence.
fn needs_operator(status: &LinkStatus) -> Option<&'static str> {
    if status.link.is_paused {
        Some(", and cannot until you run `zoolog link resume`")
    } else if status
        .partitions
        .iter()
        .any(|it| it.stopped.is_some() && status.held_topics.contains_key(&it.topic))
    {
        Some(", and cannot until you run `zoolog link release` for the held topics")
    } else if status.partitions.iter().any(|it| it.doubt == Some(link_api::Doubt::MissedDeletions)) {
        Some(", and cannot until you run `zoolog link release` for the stopped topics")
    } else if status.link.missing_topics.values().any(|it| it.is_name_rejected) {
        Some(
            ", and cannot while a topic name collides with one in this cluster; delete the topic here, or deselect the \
             source's topic with `zoolog link update --topics`",
        )
    } else {
        None
    }
}

/// Whether the copy has everything that the source had when the wait began.
fn has_caught_up(status: &LinkStatus, waited: Duration) -> bool {
    is_within(status.exact_metadata_lag_ms, waited) && has_records(status, waited)
}

/// Whether the copy has the topics, records and znodes that the source had when the wait began.
fn has_records(status: &LinkStatus, waited: Duration) -> bool {
    shows_no_older_lag(status, waited) && is_within(status.exact_lag_ms, waited)
}

/// Whether a lag is known and began after the wait, with a margin for changes that are still propagating within the source.
fn is_within(lag_ms: Option<i64>, waited: Duration) -> bool {
    lag_ms.is_some_and(|lag| Duration::from_millis(lag.unsigned_abs()) + POLL_INTERVAL <= waited)
}

/// Whether the status shows no lag from before the wait. The copy can still be incomplete, because a short lag is shown as 0.
fn shows_no_older_lag(status: &LinkStatus, waited: Duration) -> bool {
    let is_recent = |records: Option<i64>, ms: i64| records.is_some() && is_within(Some(ms), waited);
    let is_current = |it: &PartitionStatus| it.stopped.is_none() && is_recent(it.lag_records, it.lag_ms);
    status.link.state != LinkState::Starting
        && is_recent(status.lag_records, status.lag_ms)
        && status.partitions.iter().all(is_current)
        && status.tree.as_ref().is_none_or(|it| it.stopped.is_none() && is_recent(it.lag_records, it.lag_ms))
}

async fn check(kafka: &Kafka, options: StartOptions, out: &mut Output) -> Result<(), Failure> {
    let mut findings: Vec<Finding> = send(kafka, &LinkRequest::Check(options)).await?;
    if !out.is_json {
        findings.iter_mut().for_each(|it| it.set_aside.clear());
    }
    out.show(&to_json(&findings))?;
    match findings.iter().filter(|it| it.severity == Severity::Error).count() {
        0 => Ok(()),
        errors => Err(Failure::Failed(format!("the link cannot start: {}", counted(errors, "error")))),
    }
}

async fn fail_over(
    kafka: &Kafka,
    dry_run: bool,
    confirmation: Confirmation,
    out: &mut Output,
) -> Result<(), Failure> {
    if !dry_run && !confirmation.yes {
        let behind = status(kafka).await?.partitions.iter().filter(|it| it.lag_records != Some(0)).count();
        note(&format!(
            "{} may be behind the source; --dry-run shows the details",
            counted(behind, "partition")
        ));
        confirmation.to("stop copying permanently and make this cluster writable")?;
    }
    let report: FailoverReport = send(kafka, &LinkRequest::Failover { dry_run }).await?;
    print_failover(out, &report, dry_run)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without_lag() -> LinkStatus {
        let partitions = vec![PartitionStatus { lag_records: Some(0), ..PartitionStatus::default() }];
        let mut status = LinkStatus { lag_records: Some(0), partitions, ..LinkStatus::default() };
        status.link.state = LinkState::Following;
        status
    }

    #[test]
    fn a_lag_of_zero_does_not_prove_that_the_copy_has_caught_up() {
        let mut status = LinkStatus { exact_metadata_lag_ms: Some(0), ..without_lag() };
        let after = |status: &LinkStatus, ms| has_caught_up(status, Duration::from_millis(ms));
        assert!(shows_no_older_lag(&status, POLL_INTERVAL), "a short limit is extended");
        assert!(!after(&status, 60_000));
        status.exact_lag_ms = Some(1_500);
        assert_eq!([1_000, 1_750].map(|ms| after(&status, ms)), [false, true]);
        status.partitions[0].stopped = Some("diverged".to_owned());
        assert!(!after(&status, 60_000));
    }

    #[test]
    fn complete_records_do_not_prove_that_the_metadata_has_caught_up() {
        let has_caught_up_with = |exact_metadata_lag_ms| {
            let status = LinkStatus { exact_lag_ms: Some(0), exact_metadata_lag_ms, ..without_lag() };
            has_caught_up(&status, Duration::from_secs(5))
        };
        assert_eq!([Some(4_000), Some(6_000), None].map(has_caught_up_with), [true, false, false]);
    }
}
