//! The setup and the steps of a run, and their text form: one line each, with a name and `key=value` or `flag` words.
//!
//! Invariants: a list runs the same whether it was drawn or parsed. Every sublist is valid, because a step that does not apply is skipped.
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::fmt;
use std::str::FromStr;

/// The flag of [`Step::is_at_other_cluster`].
const OTHER_CLUSTER: &str = "other-cluster";
/// The flag of [`Step::is_repeated`].
const UNTIL_DONE: &str = "until-done";
/// Begins a line with one of [`StepList::marks`].
const REACHES: &str = "reaches ";

/// The features of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Setup {
    /// The source of network delays, random faults and the nodes' random numbers.
    pub(super) seed: u64,
    /// The size of each cluster.
    pub(super) nodes: usize,
    pub(super) two_clusters: bool,
    /// The cluster level of the nodes until they are upgraded: that of the previous release, or by default the current one.
    pub(super) level: Option<i16>,
    pub(super) bucket: bool,
    /// Whether the flush settings are the defaults. A killed node may then also lose its power.
    pub(super) fsync: bool,
    /// Whether replication factors and `min.insync.replicas` are left at their defaults.
    pub(super) default_replication: bool,
    pub(super) two_log_dirs: bool,
    pub(super) small_segments: bool,
    /// Whether the bucket is swept twice a second instead of daily.
    pub(super) frequent_sweeps: bool,
    /// Whether each node's clock runs up to 3 % too fast or too slow.
    pub(super) drift: bool,
    /// How far the clocks of the second cluster are ahead of the first one's.
    pub(super) skew_ms: Option<i64>,
    /// Whether the sessions of KIP-848 members last a minute instead of a second. Long-running applications need that.
    pub(super) long_sessions: bool,
    /// Options of every link.
    pub(super) no_tree: bool,
    /// The links treat their sources as Apache Kafka: they copy no znodes and write back, and there is no fail-back.
    pub(super) foreign: bool,
    /// It applies only to a foreign source.
    pub(super) poll_offsets: bool,
}

impl Setup {
    pub(super) fn polls_offsets(&self) -> bool {
        self.foreign && self.poll_offsets
    }

    pub(super) fn copies_tree(&self) -> bool {
        !self.no_tree && !self.foreign
    }
}

/// The name of a topic, which also determines its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum TopicName {
    Orders,
    Invoices,
    Expiring,
    Compacted,
    Tiered,
    /// It uses `LogAppendTime`.
    Stamped,
}

impl TopicName {
    pub(super) const ALL: [TopicName; 6] =
        [Self::Orders, Self::Invoices, Self::Expiring, Self::Compacted, Self::Tiered, Self::Stamped];

    pub(super) fn as_str(self) -> &'static str {
        ["orders", "invoices", "expiring", "compacted", "tiered", "stamped"][self as usize]
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A group, whose name also determines how it commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Group {
    /// Without a member.
    Manual,
    Classic,
    Kip848,
    /// In the transactions of the exactly-once pipeline.
    Copier,
    /// The KIP-848 member among the long-running applications.
    Member,
    Share,
    /// These only ever use one cluster, whose link names them in `--local-groups`.
    LocalEast,
    LocalWest,
}

impl Group {
    /// The local group of each cluster.
    pub(super) const LOCAL: [Group; 2] = [Group::LocalEast, Group::LocalWest];

    pub(super) fn as_str(self) -> &'static str {
        ["manual", "classic", "kip848", "copier", "member", "sharers", "local-east", "local-west"]
            [self as usize]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum ResetTarget {
    Start,
    End,
    BeyondEnd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum TransactionEnd {
    Commit,
    Abort,
    LeaveOpen,
}

/// The compatibility level of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Compatibility {
    None,
    Full,
}

impl Compatibility {
    pub(super) const ALL: [Compatibility; 2] = [Self::None, Self::Full];

    pub(super) fn as_str(self) -> &'static str {
        ["NONE", "FULL"][self as usize]
    }
}

/// The `cleanup.policy` of [`TopicName::Compacted`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum CleanupPolicy {
    Compact,
    Delete,
    Both,
}

impl CleanupPolicy {
    pub(super) fn as_str(self) -> &'static str {
        ["compact", "delete", "compact,delete"][self as usize]
    }
}

/// The path of a `zoolog restore`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Subtree {
    Locks,
    Config,
    Root,
}

/// Where the operator confirms `zoolog recover`. The manual says: on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum RecoveredNodes {
    None,
    One,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum BucketFault {
    Slow,
    Unreliable,
    Down,
    Hanging,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum DiskFault {
    /// The next write fails.
    Write,
    /// The next fsync fails, and loses the file's unflushed pages.
    Fsync,
    /// The node loses its power, and with it unflushed pages.
    Power,
    /// Each call on a partition's file is slow.
    Slow,
    /// The next such call takes seconds.
    Hanging,
}

/// Where the long-running applications send their requests while a link forwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Placement {
    Source,
    Standby,
    /// Each request goes to either.
    Both,
}

/// What an application or an operator does, or a fault. `node` counts within a cluster. README.md describes each.
///
/// A field that is added to a variant must be optional, so that the stored lists stay valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", rename_all_fields = "kebab-case", deny_unknown_fields)]
pub(super) enum Action {
    CreateTopic {
        topic: TopicName,
        partitions: i32,
    },
    GrowTopic {
        topic: TopicName,
    },
    DeleteTopic {
        topic: TopicName,
    },
    RecreateTopic {
        topic: TopicName,
    },
    DeleteRecords {
        topic: TopicName,
        percent: i64,
    },
    SetRetention {
        topic: TopicName,
        ms: u64,
    },
    SetLocalRetention {
        ms: u64,
    },
    SetCleanupPolicy {
        policy: CleanupPolicy,
    },
    SetMinIsr {
        topic: TopicName,
        replicas: u64,
    },
    Produce {
        topic: TopicName,
        records: u64,
    },
    DeleteKeys {
        keys: u64,
    },
    StartProducer {
        topic: TopicName,
    },
    Consume {
        topic: TopicName,
        group: Group,
        records: usize,
    },
    ResetOffsets {
        topic: TopicName,
        group: Group,
        to: ResetTarget,
    },
    Transact {
        topic: TopicName,
        and: TopicName,
        end: TransactionEnd,
        version: u8,
    },
    RunPipeline {
        input: TopicName,
        output: TopicName,
        transactions: u64,
        version: u8,
    },
    CompareAndSet {
        node: usize,
    },
    TakeLock {
        node: usize,
    },
    OpenSession {
        node: usize,
        abandon: bool,
    },
    ReadHistory {
        node: usize,
        age: usize,
    },
    DeleteAndUndo {
        node: usize,
        undo_at: usize,
    },
    RegisterSchema {
        node: usize,
    },
    ConsumeShared {
        topic: TopicName,
        records: i32,
        release_first: bool,
    },
    ConsumeLocally {
        topic: TopicName,
        records: usize,
    },
    StartApplications {
        topic: TopicName,
    },
    MoveApplications {
        to: Placement,
    },
    StopApplications {},

    LinkStart {
        delete_delay_ms: u64,
        throttle: Option<u64>,
        except: Option<TopicName>,
        local_groups: Option<bool>,
    },
    LinkUpdate {
        delete_delay_ms: Option<u64>,
        from: Option<usize>,
        except: Option<TopicName>,
        all_topics: Option<bool>,
        local_groups: Option<bool>,
    },
    LinkVerify {
        full: bool,
    },
    LinkStatus {
        /// Asks for the status at once, as the command does. Otherwise the step first waits until the last change is 4.5 s old.
        at_once: Option<bool>,
    },
    LinkPause {},
    LinkResume {},
    LinkThrottle {
        bytes_per_second: Option<u64>,
    },
    LinkRelease {
        topic: TopicName,
    },
    LinkForward {},
    LinkFollow {},
    LinkPromote {
        write_back: bool,
        accept_data_loss: Option<bool>,
    },
    LinkDemote {
        accept_data_loss: Option<bool>,
    },
    LinkFailover {
        dry_run: Option<bool>,
    },
    LinkFinalize {
        accept_data_loss: Option<bool>,
    },
    Status {},
    Reassign {
        topic: TopicName,
        first: usize,
        replicas: usize,
        /// When the operator interrupts the move.
        cancel_after_ms: Option<u64>,
    },
    CancelMoves {
        topic: TopicName,
    },
    SetReplicationFactor {
        topic: TopicName,
        factor: usize,
    },
    DeleteGroup {
        group: Group,
        /// Whether the operator waits for the link before and after the command.
        wait: bool,
    },
    DeleteOffsets {
        topic: TopicName,
        group: Group,
        wait: bool,
    },
    SeekShared {
        topic: TopicName,
        to: ResetTarget,
        wait: bool,
    },
    AbortTransaction {},
    AbortHanging {
        topic: TopicName,
    },
    DeleteSchema {
        node: usize,
        age: usize,
        permanent: bool,
        /// Whether the command names the version instead of the whole subject.
        version: bool,
    },
    SetCompatibility {
        node: usize,
        age: usize,
        level: Compatibility,
    },
    ElectLeaders {
        topic: TopicName,
    },
    ElectUnclean {
        topic: TopicName,
    },
    Drain {
        node: usize,
        wait: bool,
    },
    EndDrain {
        node: usize,
    },
    Balance {
        wait: bool,
    },
    CancelBalance {},
    BalanceContinuously {
        enable: bool,
        wait: bool,
    },
    ThrottleMoves {},
    Maintain {
        node: usize,
        wait: bool,
    },
    StopIfSafe {
        node: usize,
        clean: bool,
    },
    RemoveNode {
        node: usize,
        /// Whether the operator stops the node first.
        stop: bool,
        /// Whether the stopped node is replaced by an empty one with its ID.
        #[serde(default)]
        new_disk: bool,
    },
    ChangeVoter {
        node: usize,
    },
    BackUp {},
    Restore {
        only_znodes: bool,
        recover: RecoveredNodes,
        nodes: Option<usize>,
        /// Skips the check before the restore, so that replicas that are down stay behind. The generator never draws it.
        skip_check: Option<bool>,
    },
    RestoreTopic {
        topic: TopicName,
    },
    Recover {
        on: RecoveredNodes,
    },
    StartClone {
        same_address: bool,
    },
    DeleteTopicOnClone {
        topic: TopicName,
    },
    BackUpBucket {},
    RestoreBucket {},
    ImportFromBucket {
        late_writes_ms: Option<u64>,
    },
    SaveSnapshot {
        node: usize,
    },
    RestoreSnapshot {
        node: usize,
    },
    RestoreSubtree {
        node: usize,
        subtree: Subtree,
    },
    Upgrade {
        node: usize,
    },
    ReplaceDisk {
        node: usize,
        /// Whether the znode snapshots of the other nodes are corrupt until this one has joined.
        #[serde(default)]
        corrupt_snapshots: bool,
    },

    Kill {
        node: usize,
    },
    Stop {
        node: usize,
    },
    Start {
        node: usize,
    },
    KillCluster {},
    KillIsr {
        topic: TopicName,
        /// The index, in the order of the node IDs, of the replica that misses the records.
        replica: usize,
        records: u64,
    },
    RestartCluster {
        clean: bool,
        except: Option<usize>,
    },
    Pause {
        node: usize,
        ms: u64,
    },
    Isolate {
        node: usize,
    },
    CutLink {
        node: Option<usize>,
    },
    FillDisk {
        node: usize,
    },
    BreakDisk {
        node: usize,
        fault: DiskFault,
    },
    FlipBits {
        node: usize,
        running: bool,
    },
    SetClock {
        node: usize,
        days: i64,
    },
    BreakBucket {
        fault: BucketFault,
    },
    LoseSegment {
        age: usize,
        /// Whether the `.log` object remains.
        #[serde(default)]
        only_meta: bool,
    },
    RandomFaults {
        ms: u64,
    },
    Heal {},

    Wait {
        ms: u64,
    },
    Downtime {
        hours: u64,
    },
    Check {},
}

/// An action and its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) action: Action,
    /// Applications and faults usually meet the cluster that orders the writes, and a link command the cluster for which it is meant.
    pub(super) is_at_other_cluster: bool,
    /// The operator repeats a link command or a move of the applications, and ends the faults if necessary. It must then take effect.
    pub(super) is_repeated: bool,
}

impl From<Action> for Step {
    fn from(action: Action) -> Step {
        Step { action, is_at_other_cluster: false, is_repeated: false }
    }
}

/// A whole run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepList {
    pub(super) setup: Setup,
    pub(super) steps: Vec<Step>,
    /// The coverage marks that a replay must reach. After a change of timing, a list could otherwise pass without testing its branch.
    pub(super) marks: Vec<String>,
}

impl StepList {
    /// The seed of everything that the steps leave open.
    pub fn seed(&self) -> u64 {
        self.setup.seed
    }
}

/// The words of a value's JSON, which has the fields in their declared order.
fn words_of(value: &impl Serialize) -> Vec<String> {
    let json = serde_json::to_string(value).expect("the value has only names and numbers");
    let text = json.replace(":{", ",").replace(['{', '}', '"'], "").replace(':', "=");
    text.split(',').filter(|word| !word.is_empty() && !word.ends_with("=null")).map(str::to_owned).collect()
}

fn fields_of<'a>(words: impl Iterator<Item = &'a str>) -> Value {
    let field = |word: &str| {
        let (key, value) = word.split_once('=').unwrap_or((word, "true"));
        (key.to_owned(), serde_json::from_str(value).unwrap_or_else(|_| value.into()))
    };
    Value::Object(words.map(field).collect())
}

fn parsed<T: DeserializeOwned>(line: &str, value: Value) -> Result<T, String> {
    serde_json::from_value(value).map_err(|error| format!("cannot parse `{line}`: {error}"))
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut words = words_of(self);
        words.retain(|word| !word.ends_with("=false"));
        write!(f, "setup {}", words.join(" ").replace("=true", ""))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut words = words_of(&self.action);
        words.extend(self.is_at_other_cluster.then(|| OTHER_CLUSTER.to_owned()));
        words.extend(self.is_repeated.then(|| UNTIL_DONE.to_owned()));
        f.pad(&words.join(" "))
    }
}

impl fmt::Display for StepList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.setup)?;
        self.marks.iter().try_for_each(|mark| writeln!(f, "{REACHES}{mark}"))?;
        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))
    }
}

impl FromStr for Step {
    type Err = String;

    fn from_str(line: &str) -> Result<Step, String> {
        let mut words = line.split_whitespace().filter(|word| ![OTHER_CLUSTER, UNTIL_DONE].contains(word));
        let name = words.next().unwrap_or_default().to_owned();
        let action = parsed(line, Value::Object(Map::from_iter([(name, fields_of(words))])))?;
        Ok(Step {
            action,
            is_at_other_cluster: line.contains(OTHER_CLUSTER),
            is_repeated: line.contains(UNTIL_DONE),
        })
    }
}

impl FromStr for StepList {
    type Err = String;

    fn from_str(text: &str) -> Result<StepList, String> {
        let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
        let mut lines = lines.filter(|line| !line.is_empty());
        let first = lines.next().and_then(|line| line.strip_prefix("setup "));
        let first = first.ok_or("the first line must begin with `setup`")?;
        let setup: Setup = parsed(first, fields_of(first.split_whitespace()))?;
        if setup.nodes == 0 {
            return Err("the setup needs `nodes=1` or more".to_owned());
        }
        let (mut steps, mut marks) = (Vec::new(), Vec::new());
        for line in lines {
            match line.strip_prefix(REACHES) {
                Some(mark) => marks.push(mark.trim().to_owned()),
                None => steps.push(line.parse()?),
            }
        }
        Ok(StepList { setup, steps, marks })
    }
}
