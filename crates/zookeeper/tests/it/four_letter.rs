//! Four-letter commands over a socket.
use ensemble::{Coordinator, EmbeddedClient, EnsembleConfig, RunningEnsemble};
use std::collections::BTreeMap;
use testkit::zookeeper::{
    Client, add, connect_request, create, exists, get_children, listen, node, node_with, send_raw,
};
use zookeeper::{Whitelist, ZooKeeperConfig};

#[tokio::test]
async fn zk_3_23_a_command_is_served_on_the_client_port_and_the_connection_closes() {
    let node = node().await;
    assert_eq!(send_raw(node.address, b"ruok").await, "imok");
    // The line ending that nc and telnet send is ignored.
    assert_eq!(send_raw(node.address, b"ruok\r\n").await, "imok");
    assert_eq!(send_raw(node.address, b"isro").await, "rw");
    assert_eq!(send_raw(node.address, b"gtmk").await, "306");
    assert_eq!(send_raw(node.address, b"stmk\0\0\0\0\0\0\x01\x32").await, "306");
    assert_eq!(send_raw(node.address, b"crst").await, "Connection stats reset.\n");
    assert_eq!(send_raw(node.address, b"srst").await, "Server stats reset.\n");
    assert_eq!(send_raw(node.address, b"hash").await, "");
    node.stop().await;
}

#[tokio::test]
async fn commands_that_are_not_whitelisted_report_that() {
    let node = node_with(|config, _| config.four_letter_commands = zookeeper::Whitelist::parse("ruok")).await;
    assert_eq!(send_raw(node.address, b"ruok").await, "imok");
    assert_eq!(
        send_raw(node.address, b"mntr").await,
        "mntr is not executed because it is not in the whitelist.\n"
    );
    assert_eq!(
        send_raw(node.address, b"stmk").await,
        "stmk is not executed because it is not in the whitelist.\n"
    );
    assert!(send_raw(node.address, b"srvr").await.starts_with("Zookeeper version: 3.9.5-"));
    node.stop().await;
}

/// The output of most commands while the server is not serving.
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

#[tokio::test]
async fn zk_3_40_the_port_is_open_before_there_is_a_server_and_before_it_serves() {
    let config = ZooKeeperConfig {
        client_port: 0,
        client_port_address: Some("127.0.0.1".to_owned()),
        four_letter_commands: Whitelist::parse("ruok,mntr,isro,envi"),
        ..ZooKeeperConfig::default()
    };
    let startup_listener = listen(&config).await;
    let address = startup_listener.local_addr().expect("a port");
    let check = async || {
        assert_eq!(send_raw(address, b"ruok\n").await, "imok");
        assert_eq!(send_raw(address, b"srvr").await, NOT_SERVING);
        assert_eq!(send_raw(address, b"mntr").await, NOT_SERVING);
        assert_eq!(send_raw(address, b"isro").await, "null");
        assert!(send_raw(address, b"envi").await.starts_with("Environment:\n"));
        assert_eq!(
            send_raw(address, b"cons").await,
            "cons is not executed because it is not in the whitelist.\n"
        );
        assert!(
            Client::connect_with(address, &connect_request()).await.is_none(),
            "no session and no response"
        );
    };
    check().await;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let settings = EnsembleConfig::new(dir.path().to_owned(), 1, uuid::Uuid::from_u128(1));
    let running = RunningEnsemble::start(base::World::system(), settings, None).expect("the ensemble starts");
    running.ensemble().serving().await.expect("the ensemble serves");
    let frontend = zookeeper::open(startup_listener, config, running.ensemble().clone())
        .await
        .expect("the front end opens");
    check().await;
    frontend.serve();
    assert!(send_raw(address, b"srvr").await.contains("Mode: standalone"));
    Client::connect(address).await;
    frontend.stop().await;
    running.stop().await.expect("a clean stop");
}

#[tokio::test]
async fn srvr_and_stat_have_their_lines_in_order() {
    let node = node().await;
    let mut client = node.client().await;
    client.create("/a", 0).await;
    let srvr = send_raw(node.address, b"srvr").await;
    let keys: Vec<&str> = srvr.lines().filter_map(|line| line.split(':').next()).collect();
    let expected = [
        "Zookeeper version",
        "Latency min/avg/max",
        "Received",
        "Sent",
        "Connections",
        "Outstanding",
        "Zxid",
        "Mode",
        "Node count",
    ];
    assert_eq!(keys, expected);
    // Metricbeat and the Go client parse the date after the version.
    let (_, built) = srvr.lines().next().and_then(|line| line.split_once(", built on ")).expect("a date");
    assert_eq!(built.len(), "2026-12-20 00:00 UTC".len(), "{built}");
    assert!(srvr.contains("Mode: standalone\nNode count: 5\n"), "{srvr}");
    assert!(srvr.contains("Connections: 2\n"), "{srvr}");
    let stat = send_raw(node.address, b"stat").await;
    let local = client.stream.local_addr().expect("an address");
    assert!(stat.contains(&format!("Clients:\n /{local}[1](queued=0,recved=2,sent=2)\n")), "{stat}");
    assert!(stat.contains("[0](queued=0,recved=1,sent=0)\n\nLatency min/avg/max: "), "{stat}");
    node.stop().await;
}

#[tokio::test]
async fn mntr_has_the_keys_that_users_scrape() {
    let node = node().await;
    let mut client = node.client().await;
    client.create("/a", 0).await;
    client.create("/e", 1).await;
    client.call(exists("/a", true)).await.expect_ok();
    let text = send_raw(node.address, b"mntr").await;
    let metrics: BTreeMap<&str, &str> =
        text.lines().map(|line| line.split_once('\t').expect("a key and a value")).collect();
    assert!(metrics["zk_version"].starts_with("3.9.5-zoolog-"));
    for (key, value) in [
        ("zk_server_state", "standalone"),
        ("zk_num_alive_connections", "2"),
        ("zk_znode_count", "6"),
        ("zk_watch_count", "1"),
        ("zk_ephemerals_count", "1"),
        ("zk_outstanding_requests", "0"),
        ("zk_global_sessions", "1"),
        ("zk_op_count_create", "2"),
        ("zk_cnt_updatelatency", "2"),
        ("zk_cnt_readlatency", "1"),
    ] {
        assert_eq!(metrics[key], value, "{key}");
    }
    for key in [
        "zk_avg_latency",
        "zk_min_latency",
        "zk_max_latency",
        "zk_packets_received",
        "zk_packets_sent",
        "zk_approximate_data_size",
        "zk_open_file_descriptor_count",
        "zk_max_file_descriptor_count",
        "zk_p99_readlatency",
        "zk_uptime",
    ] {
        assert!(metrics[key].parse::<f64>().is_ok(), "{key}");
    }
    assert_ne!(metrics["zk_open_file_descriptor_count"], "0");
    send_raw(node.address, b"srst").await;
    assert!(send_raw(node.address, b"mntr").await.contains("zk_op_count_create\t0\n"));
    node.stop().await;
}

#[tokio::test]
async fn cons_shows_a_connections_session_and_last_operation() {
    let node = node().await;
    let mut client = node.client().await;
    let zxid = client.stat("/").await.czxid;
    let made = client.create("/a", 0).await;
    let zxid = client.stat(&made).await.czxid.max(zxid);
    let local = client.stream.local_addr().expect("an address");
    let text = send_raw(node.address, b"cons").await;
    let start =
        format!(" /{local}[1](queued=0,recved=4,sent=4,sid=0x{:x},lop=EXIS,est=", client.session.session_id);
    assert!(text.starts_with(&start), "{text}");
    assert!(text.contains(&format!(",to=10000,lcxid=0x3,lzxid=0x{zxid:x},lresp=")), "{text}");
    assert!(text.contains(",minlat=0,avglat=") && text.ends_with(")\n\n"), "{text}");
    send_raw(node.address, b"crst").await;
    assert!(send_raw(node.address, b"cons").await.contains("recved=0,sent=0,"));
    node.stop().await;
}

#[tokio::test]
async fn conf_dirs_and_envi_describe_the_environment() {
    let node = node().await;
    let conf = send_raw(node.address, b"conf").await;
    let keys: Vec<&str> = conf.lines().filter_map(|line| line.split('=').next()).collect();
    let expected = [
        "clientPort",
        "secureClientPort",
        "dataDir",
        "dataDirSize",
        "dataLogDir",
        "dataLogSize",
        "tickTime",
        "maxClientCnxns",
        "minSessionTimeout",
        "maxSessionTimeout",
        "clientPortListenBacklog",
        "serverId",
    ];
    assert_eq!(keys, expected);
    assert!(conf.starts_with(&format!("clientPort={}\n", node.address.port())));
    let dirs = send_raw(node.address, b"dirs").await;
    assert!(dirs.starts_with("datadir_size: ") && !dirs.starts_with("datadir_size: 0\n"), "{dirs}");
    let envi = send_raw(node.address, b"envi").await;
    assert!(envi.starts_with("Environment:\nzookeeper.version=3.9.5-zoolog-"), "{envi}");
    for key in ["host.name", "java.version", "os.name", "os.version", "user.dir"] {
        assert!(envi.contains(&format!("\n{key}=")), "{envi}");
    }
    node.stop().await;
}

#[tokio::test]
async fn dump_and_the_watch_commands_show_sessions_ephemerals_and_watches() {
    let node = node().await;
    let mut client = node.client().await;
    let session = format!("0x{:x}", client.session.session_id);
    client.create("/e", 1).await;
    client.call(exists("/e", true)).await.expect_ok();
    client.call(get_children("/", true)).await.expect_ok();
    client.call(add("/", 1)).await.expect_ok();
    let dump = send_raw(node.address, b"dump").await;
    assert!(dump.starts_with("SessionTracker dump:\nSession Sets (1)/(1):\n1 expire at "), "{dump}");
    assert!(
        dump.contains(&format!("\nephemeral nodes dump:\nSessions with Ephemerals (1):\n{session}:\n\t/e\n")),
        "{dump}"
    );
    let local = client.stream.local_addr().expect("an address");
    assert!(dump.contains(&format!("\tip: /{local} sessionId: {session}\n")), "{dump}");
    // A child watch alone is not shown, as in ZooKeeper.
    client.call(get_children("/e", true)).await.expect_ok();
    client.call(get_children("/zookeeper", true)).await.expect_ok();
    assert_eq!(send_raw(node.address, b"wchs").await, "1 connections watching 2 paths\nTotal watches:2\n");
    let by_session = send_raw(node.address, b"wchc").await;
    assert!(by_session.starts_with(&format!("{session}\n\t/")), "{by_session}");
    let by_path = send_raw(node.address, b"wchp").await;
    assert!(by_path.contains(&format!("/e\n\t{session}\n")), "{by_path}");
    node.stop().await;
}

#[tokio::test]
async fn the_servers_internal_session_and_watches_are_not_counted_as_clients() {
    let node = node().await;
    let own = EmbeddedClient::connect(node.running.ensemble(), 60_000).await.expect("a session");
    let _events = own.watch("/").await.expect("a watch");
    assert_eq!(send_raw(node.address, b"wchs").await, "0 connections watching 0 paths\nTotal watches:0\n");
    assert_eq!(
        (send_raw(node.address, b"wchc").await, send_raw(node.address, b"wchp").await),
        ("\n".into(), "\n".into())
    );
    let dump = send_raw(node.address, b"dump").await;
    assert!(
        dump.starts_with("SessionTracker dump:\nSession Sets (0)/(0):\nephemeral nodes dump:\n"),
        "{dump}"
    );
    let mntr = send_raw(node.address, b"mntr").await;
    assert!(mntr.contains("zk_watch_count\t0\n") && mntr.contains("zk_global_sessions\t0\n"), "{mntr}");
    own.close().await;
    node.stop().await;
}

#[tokio::test]
async fn mntr_shows_the_nodes_quorum_and_disk_metrics() {
    let node = node().await;
    let mut client = node.client().await;
    client.create("/a", 0).await;
    let mntr = send_raw(node.address, b"mntr").await;
    let value = |name: &str| {
        let line = mntr.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('\t'));
        line.unwrap_or_else(|| panic!("{name} is missing in {mntr}")).to_owned()
    };
    assert_ne!(value("zk_cnt_fsynctime"), "0");
    // A standalone server holds no elections and has no followers.
    for name in ["commit_count", "diff_count", "snap_count", "looking_count", "revalidate_count"] {
        assert_eq!(value(&format!("zk_{name}")), "0", "{name}");
    }
    for name in ["election_time", "snapshottime"] {
        assert_eq!(
            (value(&format!("zk_cnt_{name}")), value(&format!("zk_avg_{name}"))),
            ("0".into(), "0.0".into())
        );
    }
    assert!(!mntr.contains("zk_leader_uptime") && !mntr.contains("proposal_size"), "{mntr}");
    assert_eq!(send_raw(node.address, b"srst").await, "Server stats reset.\n");
    assert!(send_raw(node.address, b"mntr").await.contains("zk_cnt_fsynctime\t0\n"));
    node.stop().await;
}

#[tokio::test]
async fn zk_3_44_mntr_has_the_quotas_of_each_namespace() {
    let node = node().await;
    let mut client = node.client().await;
    assert!(!send_raw(node.address, b"mntr").await.contains("_per_namespace"));
    for path in ["/app", "/zookeeper/quota/app"] {
        client.create(path, 0).await;
    }
    for (name, data) in
        [("limits", &b"count=5,bytes=-1=;byteHardLimit=100"[..]), ("stats", b"count=0,bytes=0")]
    {
        let path = format!("/zookeeper/quota/app/zookeeper_{name}");
        client.call(create(&path, data, 0)).await.expect_ok();
    }
    client.create("/app/one", 0).await;
    let mntr = send_raw(node.address, b"mntr").await;
    for line in
        ["count_limit_per_namespace\t5", "bytes_limit_per_namespace\t100", "count_usage_per_namespace\t2"]
    {
        assert!(mntr.contains(&format!("\nzk_app_quota_{line}\n")), "{line}: {mntr}");
    }
    assert!(mntr.contains("\nzk_app_quota_bytes_usage_per_namespace\t8\n"), "twice `data`: {mntr}");
    node.stop().await;
}

#[tokio::test]
async fn triggered_watches_and_plaintext_connections_are_counted() {
    let node = node().await;
    let (mut one, mut two, mut writer) = (node.client().await, node.client().await, node.client().await);
    writer.create("/a", 0).await;
    for client in [&mut one, &mut two] {
        client.call(testkit::zookeeper::get_data("/a", true)).await.expect_ok();
    }
    writer.set("/a", b"new").await;
    let stats = node.frontend.commands().respond("srvr", "").await.expect("a response");
    assert_eq!(stats["server_stats"]["non_mtlslocal_conn_count"], 3);
    assert_eq!(stats["server_stats"]["non_mtlsremote_conn_count"], 0);
    let metrics = send_raw(node.address, b"mntr").await;
    for line in [
        "cnt_node_changed_watch_count\t1",
        "sum_node_changed_watch_count\t2",
        "cnt_node_created_watch_count\t0",
    ] {
        assert!(metrics.contains(line), "{metrics}");
    }
    node.stop().await;
}

#[tokio::test]
async fn a_starting_node_reports_its_migration_stage() {
    let address = Some("127.0.0.1".to_owned());
    let config =
        ZooKeeperConfig { client_port: 0, client_port_address: address, ..ZooKeeperConfig::default() };
    let listener = listen(&config).await;
    let status = ensemble::MigrationStatus {
        stage: "starting".to_owned(),
        is_safe: false,
        next_step: "wait".to_owned(),
        way_back: "unknown".to_owned(),
    };
    listener.report_migration(&status);
    let response = send_raw(listener.local_addr().expect("a port"), b"srvr").await;
    assert_eq!(response, format!("{NOT_SERVING}{}", status.lines()));
}
