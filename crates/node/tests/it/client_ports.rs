//! Each front end can be disabled, and an implicit default port is optional.
use base::World;
use node::{Network, Node, StartError};
use std::net::{SocketAddr, TcpListener};
use testkit::node::{open_ensemble, serve_all, settings, start};
use testkit::within;
use testkit::zookeeper::send_raw;

const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

#[tokio::test(flavor = "multi_thread")]
async fn without_a_broker_the_tree_is_as_empty_as_apaches() {
    let running = start(|settings| settings.is_broker = false).await;
    let client = running.client().await;
    assert_eq!(within(client.list_children("/")).await.expect("listed"), ["zookeeper"]);
    assert!(running.node.controller().is_none() && running.node.places().kafka.is_empty());
    drop(client);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_without_brokers_make_an_ensemble() {
    let opened = open_ensemble(3, |settings| settings.is_broker = false).await;
    // Health checks are served before there is a quorum.
    let lone = opened[0].zookeeper();
    assert_eq!(send_raw(lone, "ruok").await, "imok");
    assert_eq!(send_raw(lone, "srvr").await, NOT_SERVING);
    let servers = serve_all(opened).await;
    let client = servers[2].client().await;
    assert_eq!(within(client.list_children("/")).await.expect("listed"), ["zookeeper"]);
    drop(client);
    for server in servers {
        within(server.node.stop()).await.expect("a clean stop");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_needs_no_port_for_zookeeper_clients() {
    let running = start(|settings| settings.zookeeper = None).await;
    let places = running.node.places();
    assert!(places.zookeeper.is_none() && places.kafka.len() == 1);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_implicit_default_port_may_be_in_use() {
    let (first, second) = (taken(), taken());
    let (zookeeper, kafka) = (port(&first), port(&second));
    let running = start(|settings| {
        request_ports(settings, zookeeper, kafka);
        settings.zookeeper_port_is_default = true;
        settings.kafka_port_is_default = true;
        settings.for_clients[0].port = 0;
    })
    .await;
    let places = running.node.places();
    assert!(places.zookeeper.is_none(), "{places:?}");
    let view = running.node.controller().expect("a broker").view();
    let configured = view.brokers[&0].endpoints[0].port;
    assert_eq!(
        (configured, configured == kafka),
        (places.kafka[0].port(), false),
        "the bound port is advertised"
    );
    running.stop().await;
    // An explicitly configured port must be available.
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut settings = settings(&dir, 0);
    request_ports(&mut settings, zookeeper, kafka);
    let refused = Node::start(World::system(), Network::Sockets, settings).await.err();
    assert!(matches!(refused, Some(StartError::ZooKeeperPort(_))), "{refused:?}");
}

fn request_ports(settings: &mut node::Settings, zookeeper: u16, kafka: u16) {
    if let Some(frontend) = &mut settings.zookeeper {
        frontend.client_port = zookeeper;
    }
    settings.broker.listeners[0].port = kafka;
}

fn taken() -> TcpListener {
    TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a free port")
}

fn port(listener: &TcpListener) -> u16 {
    listener.local_addr().expect("an address").port()
}
