//! A server without a quorum serves reads to clients that accept read-only mode (`readonlymode.enabled`).
use node::Settings;
use std::net::SocketAddr;
use testkit::node::{bind_ensemble, open_ensemble, serve_all};
use testkit::zookeeper::send_raw;
use testkit::{until, within};
use zookeeper_client::{Acls, Client, CreateMode, CreateOptions, Error, SessionState};

/// Configures a ZooKeeper-only server that quickly detects the loss of its quorum.
fn read_only_mode(settings: &mut Settings) {
    settings.is_broker = false;
    settings.ensemble.tick_ms = 500;
    if let Some(frontend) = &mut settings.zookeeper {
        frontend.read_only_mode = true;
    }
}

fn open_to_all() -> CreateOptions<'static> {
    CreateMode::Persistent.with_acls(Acls::anyone_all())
}

/// Asserts that a read-only client sees `/kept`, and that no client can write.
async fn only_reads(server: SocketAddr) {
    until(|| async { send_raw(server, "isro").await == "ro" }).await;
    assert!(send_raw(server, "srvr").await.contains("Mode: read-only\n"));
    let address = server.to_string();
    let reader = within(Client::connector().with_readonly(true).connect(&address)).await.expect("a session");
    assert_eq!(reader.state(), SessionState::ConnectedReadOnly);
    let (data, _) = within(reader.get_data("/kept")).await.expect("read");
    assert_eq!(data, b"value");
    let refused =
        within(reader.create("/new", b"", &open_to_all())).await.expect_err("nobody can agree to it");
    assert!(matches!(refused, Error::NotReadOnly), "{refused:?}");
    let eager = Client::connector().with_fail_eagerly().connect(&address);
    assert!(within(eager).await.is_err(), "a read-write client is rejected");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_clients_may_read() {
    let mut servers = serve_all(open_ensemble(3, read_only_mode).await).await;
    let last = servers.remove(0);
    let client = last.client().await;
    within(client.create("/kept", b"value", &open_to_all())).await.expect("created");
    drop(client);
    assert_eq!(send_raw(last.zookeeper(), "isro").await, "rw");
    let mut dirs = Vec::new();
    for server in servers {
        dirs.push(server.stop().await);
    }
    only_reads(last.zookeeper()).await;
    // Without the others there is no successor, but its data is still flushed.
    dirs.insert(0, last.stop().await);

    let mut stopped = bind_ensemble(dirs, read_only_mode).await;
    let others = stopped.split_off(1);
    let first = stopped.remove(0).open().await;
    only_reads(first.zookeeper()).await;
    let mut opened = vec![first];
    for other in others {
        opened.push(other.open().await);
    }
    let servers = serve_all(opened).await;
    until(|| async { send_raw(servers[0].zookeeper(), "isro").await == "rw" }).await;
    let client = servers[0].client().await;
    within(client.create("/new", b"", &open_to_all())).await.expect("created");
    drop(client);
    for server in servers {
        server.stop().await;
    }
}
