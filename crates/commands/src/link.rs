//! `link`: starts, inspects, switches and ends a cluster link. The controller's node does the work, so an interrupted command
//! leaves no step half done.
use crate::balance::items;
use crate::failure::Failure;
use crate::link_report::{print_failover, print_notices, print_status};
use crate::output::{Output, counted, note, warn};
use crate::quota::parse_byte_rate;
use crate::target::{Context, Target};
use crate::terminal::Confirmation;
use client::kafka::Kafka;
use serde_json::{Value, json};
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
        /// Starts the fail-back although the source has deleted records that this cluster still has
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
    /// Applies the source's deletion, recreation or truncation of a topic to the copy; deletes the copy of a deselected topic,
    /// and during a failover an offline topic
    Release {
        /// The topic, or __znodes for the tree
        topic: String,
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
        /// Does not write new records back to the source, so that the link cannot be demoted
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
    fn request(&self) -> Result<Value, Failure> {
        let path = self.source_config.as_ref().map(std::path::absolute).transpose()?;
        let path = path.or_else(|| self.no_source_config.then(PathBuf::new));
        Ok(json!({
            "action": "update",
            "source": self.from,
            "command_config": path.as_ref().map(|path| path.to_string_lossy()),
            "topic_filter": self.topics,
            "local_groups": self.local_groups,
            "delete_delay_ms": self.delete_delay,
        }))
    }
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
    /// Polls group offsets instead of copying the state of groups and transactions
    #[arg(long)]
    poll_offsets: bool,
    /// Lets the groups whose whole ID matches consume in this cluster, independently of the source's groups
    #[arg(long, value_name = "REGEX")]
    local_groups: Option<String>,
    /// Copies no znodes from a Zoolog source
    #[arg(long)]
    no_tree: bool,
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
    fn request(&self, action: &str, throttle: Option<u64>) -> Result<Value, Failure> {
        let path = self.source_config.as_ref().map(std::path::absolute).transpose()?;
        Ok(json!({
            "action": action,
            "source": self.from,
            "command_config": path.as_ref().map(|path| path.to_string_lossy()),
            "topic_filter": self.topics,
            "throttle_bytes_per_second": throttle,
            "delete_delay_ms": self.delete_delay,
            "poll_offsets": self.poll_offsets,
            "local_groups": self.local_groups,
            "no_tree": self.no_tree,
            "failback": self.failback,
        }))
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
            Action::Check(source) => return check(kafka, &source, out).await,
            Action::Verify(verify) => return verify.run(kafka, out).await,
            Action::Status { partitions, wait } => {
                return show_status(&context.kafka()?, partitions, wait, out).await;
            }
            Action::Failover { dry_run, confirmation } => {
                return fail_over(kafka, dry_run, confirmation, out).await;
            }
            Action::Start { source, throttle, accept_data_loss, confirmation } => {
                if source.failback {
                    confirmation
                        .to("make this cluster read-only and set aside the data that the source lacks")?;
                }
                let mut request = source.request("start", throttle)?;
                request["accept_data_loss"] = accept_data_loss.into();
                (request, "The link is started. `zoolog link status` shows the lag.")
            }
            Action::Update(changes) => (changes.request()?, "The link is updated."),
            Action::Pause => (json!({"action": "pause"}), "The link is paused."),
            Action::Resume => (json!({"action": "resume"}), "The link is resumed."),
            Action::Throttle { rate } => {
                let rate = (rate != "none")
                    .then(|| parse_byte_rate(&rate))
                    .transpose()
                    .map_err(|it| Failure::Usage(it.to_owned()))?;
                (json!({"action": "throttle", "bytes_per_second": rate}), "The throttle is changed.")
            }
            Action::Release { topic, confirmation } => {
                confirmation.to(&match status(kafka).await?["failover"].is_null() {
                    true => format!(
                        "remove the records of {topic} that the link no longer copies from the source"
                    ),
                    false => format!("delete the topic {topic} with all its partitions"),
                })?;
                (json!({"action": "release", "topic": topic}), "The topic is released.")
            }
            Action::Forward => {
                (json!({"action": "forward"}), "Writes to this cluster are forwarded to the source.")
            }
            Action::Follow => (json!({"action": "follow"}), "The linked topics are read-only."),
            Action::Promote { quiet_period, no_write_back, no_fence, switch } => {
                switch.confirmation.to("switch all writes from the source to this cluster")?;
                let request = json!({
                    "action": "promote",
                    "quiet_ms": quiet_period,
                    "pause_timeout_ms": switch.pause_timeout,
                    "no_write_back": no_write_back,
                    "no_fence": no_fence,
                    "accept_data_loss": switch.accept_data_loss,
                });
                (request, "This cluster is promoted and accepts writes.")
            }
            Action::Demote {
                passwords_updated,
                switch: Switch { pause_timeout, accept_data_loss, confirmation },
            } => {
                confirmation.to("abort open transactions and switch all writes back to the source")?;
                let outcome = "Writes are forwarded to the source again. Restart transactional producers.";
                let request = json!({
                    "action": "demote",
                    "passwords_updated": passwords_updated,
                    "pause_timeout_ms": pause_timeout,
                    "accept_data_loss": accept_data_loss,
                });
                (request, outcome)
            }
            Action::Finalize { accept_data_loss, confirmation } => {
                let status = status(kafka).await?;
                if let Some(error) = status["errors"][0].as_str().filter(|_| status["state"] == "promoted") {
                    warn(format!("a source that is unreachable is not checked for stray writes: {error}"));
                }
                confirmation.to("end the link permanently")?;
                (
                    json!({"action": "finalize", "accept_data_loss": accept_data_loss}),
                    "The link is finalized.",
                )
            }
        };
        let status = send(kafka, &request).await?;
        print_notices(&status);
        out.done(outcome, &status)
    }
}

/// Sends a request. The server's reason for a refusal is a complete message.
pub(crate) async fn send(kafka: &Kafka, request: &Value) -> Result<Value, Failure> {
    kafka.alter_link(request).await.map_err(|error| match error {
        client::Error::Kafka { message: Some(reason), .. } if !error.is_cluster_authorization_error() => {
            Failure::Failed(reason)
        }
        error => error.into(),
    })
}

pub(crate) async fn status(kafka: &Kafka) -> Result<Value, Failure> {
    let missing = || Failure::Missing("this cluster has no link; `zoolog link start` creates one".to_owned());
    Some(kafka.link_status().await?).filter(Value::is_object).ok_or_else(missing)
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
fn needs_operator(status: &Value) -> Option<&'static str> {
    let is_held = |it: &Value| {
        it["stopped"].is_string()
            && it["topic"].as_str().is_some_and(|topic| !status["held_topics"][topic].is_null())
    };
    // Other failures to create a topic can end by themselves, for example when a broker returns.
    let collides =
        |topic: &Value| topic["error"].as_str().is_some_and(|it| it.contains("collides with existing topic"));
    if status["is_paused"] == true {
        Some(", and cannot until you run `zoolog link resume`")
    } else if items(status, "partitions").iter().any(is_held) {
        Some(", and cannot until you run `zoolog link release` for the held topics")
    } else if status["missing_topics"].as_object().is_some_and(|topics| topics.values().any(collides)) {
        Some(
            ", and cannot while a topic name collides with one in this cluster; delete the topic here, or deselect the \
             source's topic with `zoolog link update --topics`",
        )
    } else {
        None
    }
}

/// Whether the copy has everything that the source had when the wait began.
fn has_caught_up(status: &Value, waited: Duration) -> bool {
    is_within(status["exact_metadata_lag_ms"].as_u64(), waited) && has_records(status, waited)
}

/// Whether the copy has the topics, records and znodes that the source had when the wait began.
fn has_records(status: &Value, waited: Duration) -> bool {
    shows_no_older_lag(status, waited) && is_within(status["exact_lag_ms"].as_u64(), waited)
}

/// Whether a lag is known and began after the wait, with a margin for changes that are still propagating within the source.
fn is_within(lag_ms: Option<u64>, waited: Duration) -> bool {
    lag_ms.is_some_and(|lag| Duration::from_millis(lag) + POLL_INTERVAL <= waited)
}

/// Whether the status shows no lag from before the wait. The copy can still be incomplete, because a short lag is shown as 0.
fn shows_no_older_lag(status: &Value, waited: Duration) -> bool {
    let is_recent = |part: &Value| is_within(part["lag_ms"].as_u64(), waited);
    let is_current =
        |part: &Value| part["lag_records"].is_number() && part["stopped"].is_null() && is_recent(part);
    status["state"] != "starting"
        && is_recent(status)
        && status["lag_records"].is_number()
        && items(status, "partitions").iter().all(is_current)
        && (status["tree"].is_null() || is_current(&status["tree"]))
}

async fn check(kafka: &Kafka, source: &Source, out: &mut Output) -> Result<(), Failure> {
    let findings = send(kafka, &source.request("check", None)?).await?;
    out.show(&findings)?;
    match findings.as_array().into_iter().flatten().filter(|it| it["severity"] == "error").count() {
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
        let status = status(kafka).await?;
        let behind = items(&status, "partitions").iter().filter(|it| it["lag_records"] != 0).count();
        note(&format!(
            "{} may be behind the source; --dry-run shows the details",
            counted(behind, "partition")
        ));
        confirmation.to("stop copying permanently and make this cluster writable")?;
    }
    print_failover(out, &send(kafka, &json!({"action": "failover", "dry_run": dry_run})).await?, dry_run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lag_of_zero_does_not_prove_that_the_copy_has_caught_up() {
        let partition = json!({"lag_records": 0, "lag_ms": 0});
        let mut status =
            json!({"state": "following", "lag_records": 0, "lag_ms": 0, "partitions": [partition]});
        let after = |status: &Value, ms| has_caught_up(status, Duration::from_millis(ms));
        assert!(shows_no_older_lag(&status, POLL_INTERVAL), "a short limit is extended");
        status["exact_metadata_lag_ms"] = 0.into();
        status["exact_lag_ms"] = Value::Null;
        assert!(!after(&status, 60_000));
        status["exact_lag_ms"] = 1_500.into();
        assert_eq!([1_000, 1_750].map(|ms| after(&status, ms)), [false, true]);
        status["partitions"][0]["stopped"] = "diverged".into();
        assert!(!after(&status, 60_000));
    }

    #[test]
    fn complete_records_do_not_prove_that_the_metadata_has_caught_up() {
        let has_caught_up_with = |key: &str, value: Value| {
            let mut status = json!({"state": "promoted", "lag_records": 0, "lag_ms": 0, "exact_lag_ms": 0});
            status[key] = value;
            has_caught_up(&status, Duration::from_secs(5))
        };
        assert!(has_caught_up_with("exact_metadata_lag_ms", json!(4_000)));
        assert!(!has_caught_up_with("exact_metadata_lag_ms", json!(6_000)));
        assert!(!has_caught_up_with("exact_metadata_lag_ms", Value::Null));
    }
}
