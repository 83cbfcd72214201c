//! The throughput of this node's partitions, and the replica state of those that it leads.
use super::exposition::{Exposition, Kind, Named};
use broker::{Broker, ErrorCode, PartitionMetrics, TrafficMetrics};
use controller::ClusterView;
use controller::view::PartitionView;
use std::borrow::Cow;

/// A partition that this node leads.
struct LedPartition<'a> {
    named: Cow<'a, Named>,
    state: &'a PartitionView,
    min_in_sync: usize,
    /// The bounds of the offsets that consumers can read.
    offsets: Option<(i64, i64)>,
}

impl LedPartition<'_> {
    fn is_under_replicated(&self) -> bool {
        let staying = self.state.replicas.iter().filter(|id| !self.state.removing.contains(id));
        self.state.isr.len() < staying.count()
    }
}

pub(super) fn put(
    out: &mut Exposition,
    view: &ClusterView,
    znodes: Option<&PartitionView>,
    numbers: &[PartitionMetrics],
    broker: &Broker,
    own: i32,
) {
    let names: Vec<Named> = numbers.iter().map(|one| Named::partition(&one.topic, one.partition)).collect();
    let led = led(view, znodes, numbers, &names, own);
    put_replicas(out, &led);
    let (online, offline) = broker.partition_counts();
    let under_replicated = led.iter().filter(|led| led.is_under_replicated()).count();
    let too_few = led.iter().filter(|led| led.state.isr.len() < led.min_in_sync).count();
    for (name, value) in [
        ("leadercount", led.len()),
        ("partitioncount", online + offline),
        ("underreplicatedpartitions", under_replicated),
        ("underminisrpartitioncount", too_few),
    ] {
        out.one(Kind::Gauge, &format!("kafka_server_replicamanager_{name}"), value);
    }
    let dirs = broker.describe_log_dirs(&|_, _| false);
    let failed = dirs.iter().filter(|dir| dir.error != ErrorCode::NONE).count();
    out.one(Kind::Gauge, "kafka_log_logmanager_offlinelogdirectorycount", failed);
    put_logs(out, numbers, &names);
    put_traffic(out, numbers);
}

/// The view and the numbers are both in the order of the names, and `names` are those of the numbers.
fn led<'a>(
    view: &'a ClusterView,
    znodes: Option<&'a PartitionView>,
    numbers: &[PartitionMetrics],
    names: &'a [Named],
    own: i32,
) -> Vec<LedPartition<'a>> {
    let mut open = numbers.iter().zip(names).peekable();
    let mut led = Vec::new();
    for topic in view.topics.values() {
        let listed = znodes.filter(|_| &*topic.name == ensemble::ZNODES_TOPIC);
        let partitions = listed.map_or(&topic.partitions[..], std::slice::from_ref);
        for (number, state) in (0..).zip(partitions).filter(|(_, state)| state.leader == own) {
            while open.next_if(|(one, _)| (&one.topic, one.partition) < (&topic.name, number)).is_some() {}
            let found = open.next_if(|(one, _)| one.partition == number && one.topic == topic.name);
            led.push(LedPartition {
                named: found.map_or_else(
                    || Cow::Owned(Named::partition(&topic.name, number)),
                    |(_, named)| Cow::Borrowed(named),
                ),
                state,
                min_in_sync: state.min_isr(topic.config.min_insync_replicas),
                offsets: found.map(|(one, _)| (one.high_watermark, one.log_start_offset)),
            });
        }
    }
    led
}

fn put_replicas(out: &mut Exposition, led: &[LedPartition<'_>]) {
    let mut put = |name: &str, value: &dyn Fn(&LedPartition<'_>) -> i64| {
        out.of_each(Kind::Gauge, name, led.iter().map(|led| (&*led.named, value(led))));
    };
    let count = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    let under_replicated = |led: &LedPartition<'_>| i64::from(led.is_under_replicated());
    let replicas = |led: &LedPartition<'_>| count(led.state.replicas.len());
    let is_preferred =
        |led: &LedPartition<'_>| i64::from(led.state.replicas.first() == Some(&led.state.leader));
    put("kafka_cluster_partition_underminisr", &|led| i64::from(led.state.isr.len() < led.min_in_sync));
    put("kafka_cluster_partition_atminisr", &|led| i64::from(led.state.isr.len() == led.min_in_sync));
    put("kafka_cluster_partition_underreplicated", &under_replicated);
    put("kafka_cluster_partition_replicascount", &replicas);
    put("kafka_topic_partition_under_replicated_partition", &under_replicated);
    put("kafka_topic_partition_replicas", &replicas);
    put("kafka_topic_partition_in_sync_replica", &|led| count(led.state.isr.len()));
    put("kafka_topic_partition_leader_is_preferred", &is_preferred);
    let offsets = || led.iter().filter_map(|led| Some((&*led.named, led.offsets?)));
    let (ends, starts) = (offsets().map(|(at, it)| (at, it.0)), offsets().map(|(at, it)| (at, it.1)));
    out.of_each(Kind::Gauge, "kafka_topic_partition_current_offset", ends);
    out.of_each(Kind::Gauge, "kafka_topic_partition_oldest_offset", starts);
}

/// The logs of all replicas on this node.
fn put_logs(out: &mut Exposition, numbers: &[PartitionMetrics], names: &[Named]) {
    let mut put = |name: &str, value: &dyn Fn(&PartitionMetrics) -> i64| {
        out.of_each(Kind::Gauge, name, names.iter().zip(numbers.iter().map(value)));
    };
    put("kafka_log_log_size", &|one| i64::try_from(one.size).unwrap_or(i64::MAX));
    put("kafka_log_log_logstartoffset", &|one| one.log_start_offset);
    put("kafka_log_log_logendoffset", &|one| one.log_end_offset);
}

fn put_traffic(out: &mut Exposition, numbers: &[PartitionMetrics]) {
    let (mut topics, mut all) = (Vec::new(), TrafficMetrics::default());
    for partitions in numbers.chunk_by(|one, next| one.topic == next.topic) {
        let mut traffic = TrafficMetrics::default();
        partitions.iter().for_each(|one| traffic += one.traffic);
        all += traffic;
        topics.push((Named::topic(&partitions[0].topic), traffic));
    }
    let mut put = |name: &str, value: &dyn Fn(&TrafficMetrics) -> u64| {
        let samples = topics.iter().map(|(named, traffic)| (named, value(traffic)));
        out.of_each(Kind::Counter, &format!("kafka_server_brokertopicmetrics_{name}"), samples);
    };
    // Some exporters call them by one name, some by the other.
    for ending in ["persec", "_total"] {
        put(&format!("messagesin{ending}"), &|traffic| traffic.messages_in);
        put(&format!("bytesin{ending}"), &|traffic| traffic.bytes_in);
        put(&format!("bytesout{ending}"), &|traffic| traffic.bytes_out);
        put(&format!("totalproducerequests{ending}"), &|traffic| traffic.produces);
        put(&format!("totalfetchrequests{ending}"), &|traffic| traffic.fetches);
    }
    put("failedproducerequests_total", &|traffic| traffic.failed_produces);
    put("failedfetchrequests_total", &|traffic| traffic.failed_fetches);
    // Only the latest record format is accepted and served, so there are never conversions.
    put("producemessageconversionspersec", &|_| 0);
    put("fetchmessageconversionspersec", &|_| 0);
    for (name, value) in [("isrshrinkspersec", all.isr_shrinks), ("isrexpandspersec", all.isr_expands)] {
        out.one(Kind::Counter, &format!("kafka_server_replicamanager_{name}"), value);
    }
}
