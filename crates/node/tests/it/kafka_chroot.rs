//! The chroot of Kafka's metadata, under different node configurations.
use base::World;
use controller::admin::NewTopic;
use ensemble::Chroot;
use node::{Network, Node};
use tempfile::TempDir;
use testkit::node::{open_ensemble, serve_all, settings};
use testkit::{until, within};
use zookeeper_client::Client;

fn path(text: &str) -> Chroot {
    Chroot::parse(text).expect("a path")
}

/// Starts the node of a directory with a configured chroot.
async fn start(dir: &TempDir, configured: &str) -> Node {
    let settings = node::Settings { chroot: path(configured), ..settings(dir, 0) };
    within(Node::start(World::system(), Network::Sockets, settings)).await.expect("the node starts")
}

async fn create_topic(node: &Node) {
    let topic = NewTopic {
        name: "t".to_owned(),
        partitions: 1,
        replication_factor: 1,
        assignments: Vec::new(),
        configs: Vec::new(),
    };
    let controller = node.controller().expect("a broker");
    within(controller.create_topic(&topic, false, 20_000)).await.expect("the topic is created");
}

fn has_topic(node: &Node) -> bool {
    node.controller().expect("a broker").view().topic("t").is_some()
}

/// The names of a znode's children, sorted.
fn children(node: &Node, path: &str) -> Vec<String> {
    let mut names: Vec<String> = node.ensemble().read(|view| {
        let found = view.tree().get(path).expect("it is there");
        found.children().map(str::to_owned).collect()
    });
    names.sort();
    names
}

async fn stop(node: Node) {
    within(node.stop()).await.expect("a clean stop");
}

#[tokio::test(flavor = "multi_thread")]
async fn kafkas_metadata_is_stored_under_the_chroot_and_stays_there() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let node = start(&dir, "/shop/kafka").await;
    create_topic(&node).await;
    assert_eq!(
        (children(&node, "/"), children(&node, "/shop")),
        (names(&["shop", "zookeeper"]), names(&["kafka"]))
    );
    assert_eq!(children(&node, "/shop/kafka/brokers/ids"), ["0"]);
    // What Kafka's older tools write there changes the cluster.
    let frontend = node.places().zookeeper.expect("a ZooKeeper port");
    let client = within(Client::connect(&frontend.to_string())).await.expect("a session");
    let more = br#"{"version":1,"partitions":{"0":[0],"1":[0]}}"#;
    within(client.set_data("/shop/kafka/brokers/topics/t", more, None)).await.expect("it is written");
    let controller = node.controller().expect("a broker");
    until(|| async { controller.view().partition("t", 1).is_some_and(|partition| partition.leader == 0) })
        .await;
    drop(client);
    stop(node).await;
    for configured in ["", "/elsewhere", "/shop/kafka"] {
        let node = start(&dir, configured).await;
        assert!(has_topic(&node), "{configured}");
        assert_eq!(children(&node, "/"), ["shop", "zookeeper"], "{configured}");
        stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_an_earlier_version_put_at_the_root_stays_there() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let node = start(&dir, "").await;
    create_topic(&node).await;
    assert_eq!(children(&node, "/zookeeper"), ["config", "quota"]);
    let at_root = children(&node, "/");
    stop(node).await;
    let node = start(&dir, "/kafka").await;
    assert!(has_topic(&node));
    assert_eq!(children(&node, "/"), at_root);
    stop(node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_different_configured_chroots_agree_on_one() {
    const CHROOTS: [&str; 3] = ["", "/a", "/b"];
    let opened = open_ensemble(3, |settings| {
        let index = usize::try_from(settings.broker.node_id).expect("a number") - 1;
        settings.chroot = path(CHROOTS[index]);
    });
    let nodes = serve_all(opened.await).await;
    for running in &nodes {
        let controller = running.node.controller().expect("a broker");
        until(|| async { controller.view().brokers.len() == CHROOTS.len() }).await;
    }
    let is_there = |configured: &&str| {
        let brokers = path(configured).full("/brokers").into_owned();
        nodes[0].node.ensemble().read(|view| view.tree().get(&brokers).is_some())
    };
    assert_eq!(CHROOTS.iter().copied().filter(|configured| is_there(configured)).count(), 1);
    for running in nodes {
        running.stop().await;
    }
}

fn names(all: &[&str]) -> Vec<String> {
    all.iter().map(|name| (*name).to_owned()).collect()
}
