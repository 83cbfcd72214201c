//! The configuration as users write it.
use super::*;
use base::SystemDisk;
use std::fs;

/// A directory with configuration files.
struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Files {
        Files(tempfile::tempdir().expect("a directory"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, content: &str) -> PathBuf {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(&path, content).expect("a file");
        path
    }
}

fn overrides(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn loaded(files: &[PathBuf], pairs: &[(&str, &str)]) -> NodeConfig {
    load(&SystemDisk, files, &overrides(pairs), &[]).unwrap_or_else(|errors| panic!("{errors:?}"))
}

fn errors(files: &[PathBuf], pairs: &[(&str, &str)]) -> Vec<String> {
    let errors = load(&SystemDisk, files, &overrides(pairs), &[]).expect_err("it is refused");
    errors.iter().map(ToString::to_string).collect()
}

fn warnings(config: &NodeConfig) -> Vec<String> {
    config.warnings.iter().map(ToString::to_string).collect()
}

#[test]
fn without_configuration_there_is_one_node_with_its_data_in_the_working_directory() {
    let config = loaded(&[], &[]);
    assert_eq!(config.node_id, 0);
    assert_eq!(config.log_dirs, [PathBuf::from("./zoolog-data")]);
    assert_eq!(config.znodes_dir, PathBuf::from("./zoolog-data"));
    assert_eq!((config.zookeeper.client_port, config.broker.listeners[0].port), (2181, 9092));
    assert!(config.warnings.is_empty());
}

#[test]
fn both_files_in_either_order_mean_the_same() {
    let files = Files::new();
    let zoo = files.write("one", "clientPort=2191\ndataDir=/tmp/z\ntickTime=500\nmaxClientCnxns=7\n");
    let kafka = files
        .write("two", "listeners=PLAINTEXT://127.0.0.1:9192\nnum.partitions=3\nlog.dirs=/tmp/k1,/tmp/k2\n");
    for order in [[zoo.clone(), kafka.clone()], [kafka, zoo]] {
        let config = loaded(&order, &[]);
        assert_eq!((config.zookeeper.client_port, config.zookeeper.max_client_cnxns), (2191, 7));
        assert_eq!((config.broker.listeners[0].port, config.broker.topics.partitions), (9192, 3));
        assert_eq!(config.log_dirs, [PathBuf::from("/tmp/k1"), PathBuf::from("/tmp/k2")]);
        assert_eq!(config.znodes_dir, PathBuf::from("/tmp/z"));
        let ensemble = config.ensemble(uuid::Uuid::nil());
        assert_eq!((ensemble.tick_ms, ensemble.session_timeout_max_ms), (500, 10_000));
    }
}

#[test]
fn later_files_win_and_overrides_win_over_all() {
    let files = Files::new();
    let first = files.write("a", "clientPort=1\nnum.partitions=1\ntickTime=100\n");
    let second = files.write("b", "clientPort=2\nnum.partitions=2\n");
    let config = loaded(&[first, second], &[("num.partitions", "3"), ("num.partitions", "4")]);
    assert_eq!((config.zookeeper.client_port, config.broker.topics.partitions), (2, 4));
    assert_eq!(config.ensemble(uuid::Uuid::nil()).tick_ms, 100);
}

#[test]
fn each_directory_key_alone_is_enough() {
    let logs = loaded(&[], &[("log.dirs", "/a,/b")]);
    assert_eq!((logs.znodes_dir, logs.log_dirs.len()), (PathBuf::from("/a"), 2));
    let data = loaded(&[], &[("dataDir", "/nowhere/d")]);
    assert_eq!(
        (data.znodes_dir, data.log_dirs),
        (PathBuf::from("/nowhere/d"), vec![PathBuf::from("/nowhere/d")])
    );
    let metadata = loaded(&[], &[("log.dirs", "/a"), ("metadata.log.dir", "/m")]);
    assert_eq!(metadata.znodes_dir, PathBuf::from("/m"));
    let apart = loaded(&[], &[("dataDir", "/nowhere/d"), ("dataLogDir", "/fast")]);
    assert_eq!(
        (apart.znodes_dir, apart.log_dirs),
        (PathBuf::from("/fast"), vec![PathBuf::from("/nowhere/d")])
    );
    let refused = errors(&[], &[("dataDir", "/nowhere/d"), ("metadata.log.dir", "/m")]);
    assert!(refused[0].contains("dataDir is /nowhere/d and metadata.log.dir is /m"), "{refused:?}");
    let twice = errors(&[], &[("log.dirs", "/a,/a/.")]);
    assert!(twice[0].contains("twice"), "{twice:?}");
}

#[test]
fn every_error_is_listed_with_its_location() {
    let files = Files::new();
    let zoo = files.write("zoo.cfg", "# a comment\ntickTime=soon\nclientPort=70000\n");
    let kafka = files.write("server.properties", "\n\nnum.partitions=none\n");
    let found = errors(&[zoo.clone(), kafka.clone()], &[("peerType", "maybe")]);
    assert_eq!(
        found,
        [
            format!(
                "{}:2: Invalid value soon for configuration tickTime: Not a number of type INT",
                zoo.display()
            ),
            format!(
                "{}:3: Invalid value 70000 for configuration clientPort: Value must be no more than 65535",
                zoo.display()
            ),
            "--override: Invalid value maybe for configuration peerType: String must be one of (case insensitive): participant, observer".to_owned(),
            found[3].clone(),
        ]
    );
    assert!(found[3].starts_with(&format!("{}:3: Invalid value none for", kafka.display())), "{found:?}");
}

#[test]
fn unknown_keys_are_warned_about_once_each() {
    let files = Files::new();
    let zoo = files.write(
        "zoo.cfg",
        "clientPort=1\ntickTime=5\nnot.a.key=1\njvm.pause.monitor=true\nadmin.enableServer=false\n",
    );
    let kafka =
        files.write("server.properties", "num.partitions=1\nalso.no.key=2\nzookeeper.session.timeout.ms=5\n");
    let found = warnings(&loaded(&[zoo, kafka], &[("nor.this", "3")]));
    let about = |text: &str| found.iter().filter(|warning| warning.contains(text)).count();
    assert_eq!(
        (about("zoo.cfg:3: not.a.key is no"), about("server.properties:2: also.no.key is no")),
        (1, 1)
    );
    assert_eq!(
        (about("--override: nor.this is no"), about("zoo.cfg:4: jvm.pause.monitor has no effect")),
        (1, 1)
    );
    assert_eq!(about("admin.enableServer"), 0);
    assert_eq!(about("not.a.key"), 1);
}

#[test]
fn a_key_that_occurs_twice_in_a_file_is_warned_about() {
    let files = Files::new();
    let zoo = files.write("zoo.cfg", "tickTime=5\ntickTime=6\n");
    let config = loaded(&[zoo], &[]);
    assert_eq!(config.ensemble(uuid::Uuid::nil()).tick_ms, 6);
    assert!(warnings(&config)[0].contains("zoo.cfg:1: tickTime is set more than once"));
}

#[test]
fn all_sources_of_the_node_id_must_agree() {
    let files = Files::new();
    files.write("data/myid", "3\n");
    let data = files.path("data").display().to_string();
    assert_eq!(loaded(&[], &[("dataDir", &data)]).node_id, 3);
    assert_eq!(loaded(&[], &[("dataDir", &data), ("broker.id", "3")]).node_id, 3);
    assert_eq!(loaded(&[], &[("dataDir", &data), ("broker.id", "-1")]).node_id, 3);
    assert_eq!(loaded(&[], &[("server.5", "localhost:2888:3888")]).node_id, 5);
    let refused = errors(&[], &[("dataDir", &data), ("node.id", "0")]);
    assert!(refused[0].contains("0 (node.id in --override) and 3 ("), "{refused:?}");
    let both = errors(&[], &[("node.id", "1"), ("broker.id", "2")]);
    assert!(both[0].contains("conflicting node IDs"), "{both:?}");
    files.write("data/myid", "three\n");
    let broken = errors(&[], &[("dataDir", &data)]);
    assert!(broken[0].contains("contains \"three\""), "{broken:?}");
    // Debian's package prepares the file like this.
    files.write("data/myid", "replace this text with the cluster-unique zookeeper's instance id (1-255)\n");
    assert_eq!(loaded(&[], &[("dataDir", &data)]).node_id, 0);
}

#[test]
fn a_node_id_may_be_as_large_as_in_kafka() {
    let (files, largest) = (Files::new(), i32::MAX.to_string());
    for key in ["node.id", "broker.id"] {
        assert_eq!(loaded(&[], &[(key, &largest)]).node_id, i32::MAX);
    }
    files.write("data/myid", "1001\n");
    let data = files.path("data").display().to_string();
    assert_eq!(loaded(&[], &[("dataDir", &data)]).node_id, 1001);
    files.write("data/myid", "2147483648\n");
    let refused = errors(&[], &[("dataDir", &data)]);
    assert!(refused[0].contains("0 to 2147483647"), "{refused:?}");
}

#[test]
fn a_broker_without_an_id_keeps_that_of_its_directories() {
    let files = Files::new();
    files.write("b/meta.properties", "#\n#Tue Mar 05 10:00:00 UTC 2024\nbroker.id=1001\nversion=0\n");
    let dirs = format!("{},{}", files.path("a").display(), files.path("b").display());
    let kafka = files.write("server.properties", &format!("broker.id=-1\nlog.dirs={dirs}\n"));
    assert_eq!(loaded(std::slice::from_ref(&kafka), &[]).node_id, 1001);
    assert_eq!(loaded(&[kafka], &[("broker.id", "7")]).node_id, 7, "a configured ID takes precedence");
}

#[test]
fn the_node_id_is_read_from_the_data_directory() {
    let files = Files::new();
    files.write("data/meta.properties", "version=1\nnode.id=3\n");
    let data = files.path("data").display().to_string();
    for key in ["dataDir", "dataLogDir", "log.dirs", "metadata.log.dir"] {
        assert_eq!(loaded(&[], &[(key, &data)]).node_id, 3, "{key}");
    }
    assert_eq!(
        loaded(&[], &[("dataDir", &data), ("node.id", "4")]).node_id,
        4,
        "whoever is told one has that"
    );
    let members = |own: &str| {
        let others = [("server.1", "a:2888:3888"), ("server.2", "b:2888:3888"), (own, "c:2888:3888")];
        overrides(&[&others[..], &[("dataDir", &data)]].concat())
    };
    let member = load(&SystemDisk, &[], &members("server.3"), &[]).expect("it is one of them");
    assert_eq!(member.node_id, 3);
    let other = load(&SystemDisk, &[], &members("server.4"), &[]).expect_err("it may be any of them");
    assert!(other[0].to_string().contains("this node has no ID"), "{other:?}");
}

#[test]
fn an_external_zookeeper_is_rejected() {
    let outside = errors(&[], &[("zookeeper.connect", "zk1:2181,zk2:2181/kafka")]);
    assert!(outside[0].contains("zookeeper.connect"), "{outside:?}");
    loaded(&[], &[("zookeeper.connect", "localhost:2181")]);
    let members = [("server.1", "zk1:2888:3888"), ("server.2", "zk2:2888:3888;2191"), ("node.id", "1")];
    let with = |connect| [&members[..], &[("zookeeper.connect", connect)]].concat();
    loaded(&[], &with("zk1:2181,zk2:2191"));
    let other = errors(&[], &with("zk1:2181,zk2:2181"));
    assert!(other[0].contains("external ZooKeeper"), "{other:?}");
    loaded(&[], &[("zookeeper.connect", "localhost")]);
    if let Ok(name) = crate::host::canonical_host_name() {
        loaded(&[], &[("zookeeper.connect", &format!("{name}:2181"))]);
    }
}

#[test]
fn the_chroot_comes_from_zookeeper_connect() {
    let chroot = |connect| loaded(&[], &[("zookeeper.connect", connect)]).chroot.to_string();
    assert_eq!(chroot("localhost:2181/kafka"), "/kafka");
    assert_eq!(chroot("localhost:2181,127.0.0.1:2181/a/kafka/"), "/a/kafka");
    assert_eq!((chroot("localhost:2181"), chroot("localhost:2181/")), ("/".to_owned(), "/".to_owned()));
    let refused = errors(&[], &[("zookeeper.connect", "localhost:2181/a//b")]);
    assert!(refused[0].contains("has the chroot /a//b"), "{refused:?}");
}

#[test]
fn session_timeouts_must_make_a_range() {
    let refused = errors(&[], &[("minSessionTimeout", "70000")]);
    assert!(refused[0].contains("more than maxSessionTimeout"), "{refused:?}");
}

#[test]
fn a_missing_file_is_named() {
    let files = Files::new();
    let refused = errors(&[files.path("zoo.cfg")], &[]);
    assert!(refused[0].contains("zoo.cfg cannot be read"), "{refused:?}");
}

#[test]
fn a_file_may_hold_the_keys_of_both() {
    let files = Files::new();
    let one = files.write("node", "clientPort=2191\nlisteners=PLAINTEXT://:9192\nzookeeper.snapCount=50\n");
    let config = loaded(&[one], &[]);
    assert_eq!((config.zookeeper.client_port, config.broker.listeners[0].port), (2191, 9192));
    assert_eq!(config.ensemble(uuid::Uuid::nil()).snapshot_every, 50);
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
}

#[test]
fn files_in_utf_16_are_read() {
    let files = Files::new();
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let write = |name: &str, text: &str| {
        let path = files.path(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(&path, [vec![0xff, 0xfe], utf16(text)].concat()).expect("a file");
        path
    };
    write("data/myid", "7\r\n");
    let data = files.path("data").display().to_string().replace('\\', "/");
    let zoo = write("zoo.cfg", &format!("clientPort=2191\r\ndataDir={data}\r\n"));
    let config = loaded(&[zoo], &[]);
    assert_eq!((config.zookeeper.client_port, config.node_id), (2191, 7));
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
}

#[test]
fn a_misspelt_key_gets_a_suggestion() {
    let files = Files::new();
    let zoo = files.write("zoo.cfg", "ClientPort=2191\ndataDir=/nowhere/d\ntickTime=2000\n");
    let kafka = files.write("server.properties", "num.partitons=3\nlog.retention.hours=1\n");
    let found = warnings(&loaded(&[zoo, kafka], &[]));
    assert_eq!(found.len(), 2, "{found:?}");
    let has = |end: &str| found.iter().any(|warning| warning.ends_with(end));
    assert!(has("Did you mean clientPort?") && has("Did you mean num.partitions?"), "{found:?}");
}

#[test]
fn an_unmounted_volume_is_not_treated_as_an_empty_tree() {
    let files = Files::new();
    fs::create_dir_all(files.path("data")).expect("a directory");
    let data = files.path("data").display().to_string();
    let guarded = [("dataDir", data.as_str()), ("datadir.autocreate", "false")];
    let refused = errors(&[], &guarded);
    assert!(refused.len() == 1 && refused[0].contains("contains no data"), "{refused:?}");
    loaded(&[], &guarded[..1]);
    fs::create_dir_all(files.path("data/__znodes-0")).expect("a directory");
    loaded(&[], &guarded);
    // The same holds for partitions on a separate volume.
    fs::create_dir_all(files.path("partitions")).expect("a directory");
    let partitions = files.path("partitions").display().to_string();
    let apart = [&guarded[..], &[("log.dirs", partitions.as_str())]].concat();
    let refused = errors(&[], &apart);
    assert!(refused.len() == 1 && refused[0].starts_with(&partitions), "{refused:?}");
    loaded(&[], &[&apart[..], &[("listeners", "")]].concat());
    files.write("partitions/meta.properties", "version=1\n");
    loaded(&[], &apart);
}

#[test]
fn a_marker_file_lets_a_server_start_without_data() {
    let files = Files::new();
    let data = files.path("data").display().to_string();
    let begins = |pairs: &[(&str, &str)]| {
        let config = loaded(&[], &[&[("dataDir", data.as_str())], pairs].concat());
        (config.ensemble(uuid::Uuid::nil()).begins_empty, config.permissions)
    };
    assert_eq!(begins(&[]), (true, Vec::new()));
    assert_eq!(begins(&[("db.autocreate", "false")]), (false, Vec::new()));
    let file = files.write("data/initialize", "");
    assert_eq!(begins(&[("zookeeper.db.autocreate", "false")]), (true, vec![file]));
}

#[test]
fn keys_that_are_ignored_for_the_same_reason_share_one_warning() {
    let files = Files::new();
    let kafka = files.write(
        "server.properties",
        "num.network.threads=3\nnum.partitions=2\nnum.io.threads=8\nmetrics.num.samples=3\n",
    );
    let found = warnings(&loaded(std::slice::from_ref(&kafka), &[("background.threads", "4")]));
    let threads = found.iter().find(|warning| warning.contains("num.io.threads")).expect("it is reported");
    let start = format!("{}:1,3: num.io.threads and num.network.threads have no effect: ", kafka.display());
    assert!(threads.starts_with(&start), "{threads}");
    assert_eq!(found.len(), 3, "{found:?}");
}

#[test]
fn the_members_of_a_reconfigured_ensemble_are_in_a_file_of_their_own() {
    let files = Files::new();
    let dynamic = files.write(
        "zoo.cfg.dynamic.100000003",
        "server.1=a:2888:3888:participant;0.0.0.0:2191\nserver.2=b:2888:3888:participant;0.0.0.0:2181\nversion=100000003\n",
    );
    files.write("data/myid", "1\n");
    let data = files.path("data").display().to_string();
    let zoo = files.write("zoo.cfg", &format!("dataDir={data}\ndynamicConfigFile={}\n", dynamic.display()));
    let config = loaded(&[zoo], &[]);
    assert_eq!((config.cluster.voters.len(), config.zookeeper.client_port), (2, 2191));
    assert!(config.warnings.is_empty(), "{:?}", config.warnings);
    let missing = errors(&[], &[("dynamicConfigFile", "/nowhere/dynamic")]);
    assert!(missing[0].contains("/nowhere/dynamic cannot be read"), "{missing:?}");
}
