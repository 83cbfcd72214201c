//! Measures the planner on 100,000 partitions of three replicas: `cargo run --release -p controller --example plan_time`.
use base::{Clock, SystemClock};
use controller::config::{ConfigMap, TopicConfig};
use controller::placement::{BrokerUsage, DiskUsage, Goal, PlanInput, Usage, plan};
use controller::view::{BrokerView, ClusterView, PartitionView, TopicView};
use std::sync::Arc;

const PARTITIONS: i32 = 100_000;
const ROUNDS: usize = 5;

fn main() {
    let clock = SystemClock::new();
    println!("topics   nodes  racks   moves  ms");
    for topics in [10, 1_000, 100_000] {
        for (before, after, racks) in [(30, 30, 3), (3, 4, 0), (30, 31, 3), (15, 30, 0), (30, 29, 3)] {
            let input = input(topics, before, after, racks);
            let mut runs = [(); ROUNDS].map(|()| {
                let started = clock.monotonic_ms();
                let moves = plan(&input).moves.len();
                (clock.monotonic_ms() - started, moves)
            });
            runs.sort_unstable();
            let (ms, moves) = runs[ROUNDS / 2];
            println!("{topics:6}  {before:2}->{after:2}  {racks:5}  {moves:6}  {ms}");
        }
    }
}

/// A cluster that was balanced on `before` nodes and now has `after`.
fn input(topics: i32, before: i32, after: i32, racks: i32) -> PlanInput {
    let mut view = ClusterView::default();
    let config = Arc::new(TopicConfig::effective(&view.broker_config, &ConfigMap::new()).0);
    let mut add_topic = |name: Arc<str>, partitions| {
        let topic = TopicView {
            name: name.clone(),
            id: uuid::Uuid::max(),
            partitions,
            overrides: Arc::default(),
            config: config.clone(),
            failback_ms: None,
        };
        view.topics.insert(name, Arc::new(topic));
    };
    add_topic(ensemble::ZNODES_TOPIC.into(), vec![PartitionView::unelected((0..before).collect())]);
    let empty = BrokerUsage { disk: DiskUsage { total: 1 << 50, used: 0 }, ..BrokerUsage::default() };
    let mut reports = vec![empty; before.max(after) as usize];
    for topic in 0..topics {
        let name: Arc<str> = format!("topic-{topic}").into();
        let partition = |index| {
            let number = topic * (PARTITIONS / topics) + index;
            let replicas: Vec<i32> = (number..number + 3).map(|node| node % before).collect();
            let bytes = number as u64 * 2_654_435_761 % (1 << 30);
            replicas
                .iter()
                .for_each(|id| reports[*id as usize].replicas.push(((name.clone(), index), bytes)));
            PartitionView { leader: replicas[0], isr: replicas.clone(), ..PartitionView::unelected(replicas) }
        };
        add_topic(name.clone(), (0..PARTITIONS / topics).map(partition).collect());
    }
    let mut usage = Usage::default();
    for (id, report) in (0..after).zip(reports) {
        let rack = id.checked_rem(racks).map(|rack| rack.to_string());
        view.brokers.insert(
            id,
            Arc::new(BrokerView {
                id,
                epoch: 0,
                endpoints: Vec::new(),
                rack,
                offline: Default::default(),
                full: Default::default(),
            }),
        );
        usage.add(&view, id, report);
    }
    PlanInput {
        view: Arc::new(view),
        usage,
        goal: Goal::Balance,
        lost: (after..before).collect(),
        cooldowns: Default::default(),
    }
}
