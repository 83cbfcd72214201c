//! A foreign Kafka broker that keeps its metadata in this tree, under the same chroot as this cluster.
use controller::admin::NewTopic;
use testkit::node::start;
use testkit::{until, within};
use zookeeper_client::{Acls, CreateMode};

/// The registration that Kafka 3.9 writes.
const REGISTRATION: &[u8] = br#"{"features":{},"listener_security_protocol_map":{"PLAINTEXT":"PLAINTEXT"},"endpoints":["PLAINTEXT://other:9092"],"jmx_port":-1,"port":9092,"host":"other","version":5,"timestamp":"1700000000000"}"#;
const CONTROLLER: &[u8] =
    br#"{"version":2,"brokerid":7,"timestamp":"1700000000000","kraftControllerEpoch":-1}"#;
const PARTITIONS: i32 = 6;

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_broker_gets_no_partitions_and_does_not_lead_the_cluster() {
    let running = start(|_| {}).await;
    let foreign = running.client().await;
    let ephemeral = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
    within(foreign.create("/brokers/ids/7", REGISTRATION, &ephemeral)).await.expect("it registers");
    let controller = running.node.controller().expect("a broker");
    let topic = NewTopic {
        name: "t".to_owned(),
        partitions: PARTITIONS,
        replication_factor: 1,
        assignments: Vec::new(),
        configs: Vec::new(),
    };
    within(controller.create_topic(&topic, false, 20_000)).await.expect("the topic is created");
    let view = controller.view();
    assert_eq!(view.brokers.keys().copied().collect::<Vec<_>>(), [0]);
    assert!((0..PARTITIONS).all(|index| view.partition("t", index).is_some_and(|it| it.leader == 0)));
    // It takes `/controller` during a moment without a controller.
    let mut take = foreign.new_multi_writer();
    take.add_delete("/controller", None).expect("added");
    take.add_create("/controller", CONTROLLER, &ephemeral).expect("added");
    within(take.commit()).await.expect("it is elected");
    until(|| async {
        let (data, _) = foreign.get_data("/controller").await.expect("there is a controller");
        String::from_utf8_lossy(&data).contains("\"brokerid\":0,")
    })
    .await;
    until(|| async { controller.active_controller() == Some(0) }).await;
    drop(foreign);
    running.stop().await;
}
