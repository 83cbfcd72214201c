//! Groups whose log has lost its end after compaction had removed the records that the end replaced, as in a failover.
use super::Bench;
use super::consumer::Consumer;
use super::streams::Thread;
use kafka_wire::messages::ConsumerGroupHeartbeatRequest;

impl Bench {
    /// Compacts the whole log, and fails over to a copy of its first records.
    fn fail_over_to_copy(&mut self, copied: usize) {
        let lost = self.log.split_off(copied);
        self.log.retain(|record| lost.iter().all(|it| it.key != record.key));
        self.fail_over();
    }
}

#[test]
fn a_consumer_group_without_its_epoch_record_assigns_partitions() {
    let mut bench = Bench::new(&[]);
    bench.topic("t", 2);
    let mut first = Consumer::new("a", &["t"]);
    first.beat(&mut bench).unwrap();
    let copied = bench.log.len();
    bench.beat(&ConsumerGroupHeartbeatRequest { member_epoch: -1, ..first.request() }).unwrap();
    bench.fail_over_to_copy(copied);
    let mut second = Consumer::new("b", &["t"]);
    second.beat(&mut bench).unwrap();
    assert_eq!((second.epoch, second.assigned.len()), (first.epoch + 1, 2));
}

#[test]
fn a_streams_group_without_its_epoch_record_assigns_tasks() {
    let mut bench = Bench::new(&[]);
    bench.word_count_topics(2);
    let mut first = Thread::new("a", 1);
    first.beat(&mut bench).unwrap();
    let copied = bench.log.len();
    first.leave(&mut bench).unwrap();
    bench.fail_over_to_copy(copied);
    let mut second = Thread::new("b", 2);
    second.beat(&mut bench).unwrap();
    assert_eq!((second.epoch, second.assigned[0].len()), (first.epoch + 1, 4));
}

#[test]
fn a_consumer_without_its_member_record_keeps_no_partitions() {
    let mut bench = Bench::new(&[]);
    bench.topic("t", 2);
    let mut first = Consumer::new("a", &["t"]);
    first.beat(&mut bench).unwrap();
    let copied = bench.log.len();
    bench.beat(&ConsumerGroupHeartbeatRequest { rack_id: Some("r".into()), ..first.request() }).unwrap();
    assert_eq!(bench.log.len(), copied + 1, "only the member record is replaced");
    bench.fail_over_to_copy(copied);
    let mut second = Consumer::new("b", &["t"]);
    second.beat(&mut bench).unwrap();
    assert_eq!(second.assigned.len(), 2);
}
