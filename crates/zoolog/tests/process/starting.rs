//! A node's startup output, its ports, and its data across restarts.
use testkit::process::{Home, Session, api_versions, exists, four_letter_command, run};

#[test]
fn version_and_help_describe_the_binary() {
    let home = Home::new();
    let with = |argument: &[&str]| {
        let mut command = home.command();
        command.args(argument);
        let ended = run(command);
        assert_eq!(ended.status.code(), Some(0), "{ended:#?}");
        ended.stdout.join("\n")
    };
    assert_eq!(with(&["--version"]), concat!("zoolog ", env!("CARGO_PKG_VERSION")));
    let help = with(&["--help"]);
    assert!(help.contains("serve") && help.contains("2181") && help.contains("zoolog-data"), "{help}");
    let help = with(&["serve", "--help"]);
    for word in
        ["zoo.cfg", "server.properties", "--override", "clientPort", "log.dirs", "Administrator's Guide"]
    {
        assert!(help.contains(word), "{word} is missing in {help}");
    }
}

#[test]
fn port_0_takes_free_ports_and_prints_them() {
    let home = Home::new();
    let server = home.start(&[]);
    assert_ne!((server.zookeeper().port(), server.kafka().port()), (0, 0));
    assert_eq!(server.all_output_after("data in "), [home.path("data").display().to_string()]);
    assert_eq!(server.all_output_after("try: ").len(), 3);
    assert!(server.all_output_after("try: ")[0].contains(&server.zookeeper().to_string()));
    assert_eq!(server.output().last().map(String::as_str), Some("ready"));
    assert!(four_letter_command(server.zookeeper(), "srvr").contains("Mode: standalone"));
    let (error, apis) = api_versions(server.kafka());
    assert!(error == 0 && apis > 20, "{error} {apis}");
    server.stop();
}

#[test]
fn an_empty_value_disables_a_front_end() {
    let home = Home::new();
    let zookeeper = home.start(&["listeners="]);
    assert!(zookeeper.all_output_after("kafka listening on ").is_empty(), "{:?}", zookeeper.output());
    let mut session = Session::open(zookeeper.zookeeper());
    assert!(session.get("/brokers").is_none() && session.create("/own", b"") == 0);
    zookeeper.stop();
    let kafka = home.start(&["clientPort="]);
    assert!(kafka.all_output_after("zookeeper listening on ").is_empty(), "{:?}", kafka.output());
    assert_eq!(api_versions(kafka.kafka()).0, 0);
    kafka.stop();
}

#[test]
fn without_a_data_directory_the_data_is_in_the_working_directory() {
    let home = Home::new();
    let mut command = home.command();
    command.arg("serve");
    for setting in ["clientPort=0", "listeners=PLAINTEXT://127.0.0.1:0"] {
        command.args(["--override", setting]);
    }
    let server = testkit::process::Server::start(command);
    assert!(exists(&home.path("zoolog-data"), "__znodes-0"));
    server.stop();
}

#[test]
fn a_restart_remembers_everything() {
    let home = Home::new();
    let server = home.start(&[]);
    assert_eq!(Session::open(server.zookeeper()).create("/kept", b"value"), 0);
    server.stop();
    let server = home.start(&[]);
    assert_eq!(Session::open(server.zookeeper()).get("/kept").as_deref(), Some(&b"value"[..]));
    server.stop();
}

#[test]
fn a_server_that_expects_data_starts_without_any_only_once_and_only_if_allowed() {
    let home = Home::new();
    let expects = ["db.autocreate=false"];
    run(home.serve(&expects)).assert_refused(1, &["contains no znodes", "db.autocreate", "initialize"]);
    let permission = home.write("data/initialize", "");
    home.start(&expects).stop();
    assert!(!permission.exists(), "it counts once");
    home.start(&expects).stop();
    std::fs::remove_dir_all(home.path("data/__znodes-0")).expect("the data is lost");
    run(home.serve(&expects)).assert_refused(1, &["contains no znodes"]);
}

/// This is how users test a backup: one node's directory on another host.
#[test]
fn a_copy_of_a_directory_starts_under_any_node_id() {
    let home = Home::new();
    let server = home.start(&["node.id=3"]);
    assert_eq!(Session::open(server.zookeeper()).create("/kept", b"value"), 0);
    server.stop();
    for (id, number) in [("node.id=7", 7), ("", 7), ("node.id=0", 0)] {
        let server = home.start(&[id].into_iter().filter(|id| !id.is_empty()).collect::<Vec<_>>());
        let mut session = Session::open(server.zookeeper());
        assert_eq!(session.get("/kept").as_deref(), Some(&b"value"[..]));
        assert!(session.get(&format!("/brokers/ids/{number}")).is_some(), "{id:?}");
        server.stop();
    }
}

#[test]
fn what_was_acknowledged_survives_a_kill() {
    let home = Home::new();
    for round in 0..3 {
        let server = home.start(&[]);
        let mut session = Session::open(server.zookeeper());
        for earlier in 0..round {
            assert!(
                session.get(&format!("/round-{earlier}")).is_some(),
                "round {earlier} is lost in {round}"
            );
        }
        assert_eq!(session.create(&format!("/round-{round}"), b"value"), 0);
        assert!(!exists(&home.path("data"), ".kafka_cleanshutdown"));
        server.end(libc::SIGKILL);
        assert!(!exists(&home.path("data"), ".kafka_cleanshutdown"));
    }
}

#[test]
fn the_cluster_keeps_its_id_in_the_tree_and_in_every_directory() {
    let home = Home::new();
    let (one, two, znodes) = (home.path("one"), home.path("two"), home.path("znodes"));
    let dirs = format!("log.dirs={},{}", one.display(), two.display());
    let data = format!("dataDir={}", znodes.display());
    let mut ids = Vec::new();
    for _ in 0..2 {
        let server = home.start(&[&dirs, &data]);
        let payload = Session::open(server.zookeeper()).get("/cluster/id").expect("the cluster has an id");
        let payload = String::from_utf8(payload).expect("text");
        server.stop();
        for dir in [&one, &two, &znodes] {
            let meta = std::fs::read_to_string(dir.join("meta.properties")).expect("meta.properties");
            let id =
                meta.lines().find_map(|line| line.strip_prefix("cluster.id=")).expect("an id").to_owned();
            assert!(payload.contains(&format!("\"{id}\"")), "{payload} {meta}");
            assert!(meta.contains("directory.id=") && meta.contains("node.id=0"), "{meta}");
            ids.push(id);
        }
    }
    ids.dedup();
    assert_eq!(ids.len(), 1);
    assert!(exists(&znodes, "__znodes-0") && !exists(&one, "__znodes-0"));
}
