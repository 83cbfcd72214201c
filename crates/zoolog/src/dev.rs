//! `zoolog dev`: runs a local cluster, with one child process per node.
//!
//! Invariants: no node outlives this process. A node that exits is reported and not restarted, so that the user can watch how the
//! cluster copes. Each node has a configuration file with which it can be restarted separately.
use crate::cli::Dev;
use crate::signals::Signals;
use crate::{FAILED, fail};
use base::properties::{Properties, Property};
use net::LOCAL_HOST;
use rustix::process::{Pid, Signal, kill_process};
use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, ExitStatus, Stdio};
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, watch};

/// The line that a node prints when it serves.
pub(crate) const READY: &str = "ready";
const REGISTRY_KEY: &str = "schema.registry.listeners";
/// The first node's schema registry port.
const REGISTRY_PORT: u16 = 8081;
/// The capacity of the event queue for all nodes.
const EVENTS_MAX: usize = 64;

/// One of the nodes.
#[derive(Clone, Debug)]
struct Member {
    id: u16,
    zookeeper_port: u16,
    kafka_port: u16,
    /// None if the registry is turned off or an override configures it.
    registry_port: Option<u16>,
    dir: PathBuf,
    config: PathBuf,
}

/// An event of a node.
enum Event {
    Ready(u16),
    Ended(u16, ExitStatus),
}

/// Starts the nodes and waits until all have exited. `log_level` is passed on to them.
pub(crate) async fn run(dev: &Dev, log_level: Option<&str>, signals: &mut Signals) -> ExitCode {
    let members = match prepare(dev) {
        Ok(members) => members,
        Err(reason) => return fail(&reason),
    };
    if members.iter().any(|member| member.registry_port == Some(REGISTRY_PORT)) {
        eprintln!(
            "zoolog: the schema registry uses port {REGISTRY_PORT}; --no-schema-registry leaves it free"
        );
    }
    let (events, mut received) = mpsc::channel(EVENTS_MAX);
    // The number of stop requests so far.
    let stop = watch::Sender::new(0_u32);
    let mut cluster = Cluster { members, ready: Vec::new(), running: Vec::new(), has_failed: false };
    for member in cluster.members.clone() {
        match start(&member, log_level) {
            Ok(child) => {
                cluster.running.push(member.id);
                base::spawn(supervise_child(member.id, child, stop.subscribe(), events.clone()));
            }
            Err(error) => {
                cluster.has_failed = true;
                stop.send_modify(|times| *times += 1);
                eprintln!("zoolog: node {} cannot be started: {error}", member.id);
                break;
            }
        }
    }
    drop(events);
    loop {
        tokio::select! {
            event = received.recv() => match event {
                Some(event) => {
                    let is_stopping = *stop.borrow() > 0;
                    if !cluster.note(&event, is_stopping) {
                        stop.send_modify(|times| *times += 1);
                    }
                }
                None if cluster.has_failed => return ExitCode::from(FAILED),
                None => return ExitCode::SUCCESS,
            },
            request = signals.next() => {
                tracing::info!("{}: stopping all nodes; a second signal terminates them immediately", request.name);
                stop.send_modify(|times| *times += 1);
            }
        }
    }
}

/// The state of the nodes.
struct Cluster {
    members: Vec<Member>,
    ready: Vec<u16>,
    running: Vec<u16>,
    has_failed: bool,
}

impl Cluster {
    /// Handles an event. Returns false if the other nodes must stop.
    fn note(&mut self, event: &Event, is_stopping: bool) -> bool {
        match *event {
            Event::Ready(id) => {
                let was_complete = self.is_complete();
                self.ready.push(id);
                if self.is_complete() && !was_complete {
                    self.print_addresses();
                }
                true
            }
            Event::Ended(id, status) => {
                self.running.retain(|running| *running != id);
                if is_stopping {
                    self.has_failed |= !status.success();
                    return true;
                }
                if !self.is_complete() {
                    self.has_failed = true;
                    eprintln!("zoolog: node {id} did not start ({status}); stopping the others");
                    return false;
                }
                self.has_failed |= self.running.is_empty();
                self.print_restart_hint(id, status);
                true
            }
        }
    }

    /// Whether every node has become ready.
    fn is_complete(&self) -> bool {
        self.members.iter().all(|member| self.ready.contains(&member.id))
    }

    /// Prints the nodes' client addresses. Write errors are ignored.
    fn print_addresses(&self) {
        let mut out = std::io::stdout();
        let _ignored = out.write_all(places(&self.members).as_bytes()).and_then(|()| out.flush());
    }

    fn print_restart_hint(&self, id: u16, status: ExitStatus) {
        let config = self.members.iter().find(|member| member.id == id).map(|member| member.config.display());
        if let Some(config) = config {
            eprintln!("zoolog: node {id} exited ({status}); to start it again: zoolog serve {config}");
        }
    }
}

/// The output for users, and for scripts that wait for `ready`.
fn places(members: &[Member]) -> String {
    let mut text = String::new();
    for Member { id, zookeeper_port, kafka_port, dir, .. } in members {
        let dir = dir.display();
        text += &format!(
            "node {id}: zookeeper localhost:{zookeeper_port}, kafka localhost:{kafka_port}, data in {dir}\n"
        );
    }
    let urls = Vec::from_iter(
        members.iter().filter_map(|it| Some(format!("http://localhost:{}", it.registry_port?))),
    );
    if !urls.is_empty() {
        text += &format!("schema registry: {}\n", urls.join(","));
    }
    let all = |port: fn(&Member) -> u16| {
        members.iter().map(|member| format!("localhost:{}", port(member))).collect::<Vec<_>>().join(",")
    };
    let (zookeeper, kafka) = (all(|member| member.zookeeper_port), all(|member| member.kafka_port));
    text += &format!("try: zoolog status --zk {zookeeper} --kafka {kafka}\n");
    text += &format!("try: zoolog topic create orders --kafka {kafka} --partitions 3\n");
    text + READY + "\n"
}

/// Writes the nodes' configuration files.
fn prepare(dev: &Dev) -> Result<Vec<Member>, String> {
    let dir = std::path::absolute(&dev.dir)
        .and_then(|dir| std::fs::create_dir_all(&dir).map(|()| dir))
        .map_err(|error| format!("cannot create the directory {}: {error}", dev.dir.display()))?;
    let mut members: Vec<Member> = (1..=u16::from(dev.nodes)).map(|id| member(dev, &dir, id)).collect();
    let mut ports: Vec<u16> =
        members.iter().flat_map(|member| [member.zookeeper_port, member.kafka_port]).collect();
    ports.sort_unstable();
    if ports.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(
            "the ZooKeeper and Kafka port ranges overlap; change --zookeeper-port or --kafka-port".to_owned()
        );
    }
    if !dev.no_schema_registry && dev.overrides.iter().all(|(key, _)| key != REGISTRY_KEY) {
        // An override may give any number in its value to another port.
        let numbers = dev.overrides.iter().flat_map(|(_, value)| value.split(|c: char| !c.is_ascii_digit()));
        ports.extend(numbers.filter_map(|number| number.parse::<u16>().ok()));
        assign_registry_ports(&mut members, &ports)
            .map_err(|error| format!("cannot find a port for the schema registry: {error}"))?;
    }
    for member in &members {
        std::fs::write(&member.config, configuration(dev, &members, member)).map_err(|error| {
            format!("the configuration file {} cannot be written: {error}", member.config.display())
        })?;
    }
    Ok(members)
}

/// The first node of a cluster on Kafka's default port gets the registry's default port if it is free. Other nodes get any free port.
fn assign_registry_ports(members: &mut [Member], reserved: &[u16]) -> io::Result<()> {
    let mut held = Vec::new();
    for member in members {
        let is_default = member.id == 1 && member.kafka_port == client::kafka::PORT_DEFAULT;
        member.registry_port = (is_default && is_free(REGISTRY_PORT)).then_some(REGISTRY_PORT);
        while member.registry_port.is_none_or(|port| reserved.contains(&port)) {
            let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            member.registry_port = Some(socket.local_addr()?.port());
            held.push(socket);
        }
    }
    Ok(())
}

/// Whether no program listens on the port, on any address of this host.
fn is_free(port: u16) -> bool {
    let is_in_use = |address: IpAddr| {
        TcpListener::bind((address, port)).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
    };
    !is_in_use(Ipv4Addr::UNSPECIFIED.into()) && !is_in_use(Ipv6Addr::UNSPECIFIED.into())
}

fn member(dev: &Dev, dir: &Path, id: u16) -> Member {
    Member {
        id,
        zookeeper_port: dev.zookeeper_port + id - 1,
        kafka_port: dev.kafka_port + id - 1,
        registry_port: None,
        // No dash, so that a single node with its data in `dir` does not mistake the directory for a partition.
        dir: dir.join(format!("node{id}")),
        config: dir.join(format!("node{id}.properties")),
    }
}

fn configuration(dev: &Dev, members: &[Member], member: &Member) -> String {
    let voters: Vec<String> =
        members.iter().map(|member| format!("{}@localhost:{}", member.id, member.kafka_port)).collect();
    let mut properties = Properties::new();
    properties.push("node.id", member.id.to_string());
    properties.push("clientPort", member.zookeeper_port.to_string());
    // Other hosts can reach a port only if an override says so.
    properties.push("clientPortAddress", LOCAL_HOST);
    // There is only one default HTTP port, which the first node gets if it is free.
    match member.id {
        1 => properties.push("admin.serverAddress", LOCAL_HOST),
        _ => properties.push("admin.enableServer", "false"),
    }
    properties.push("listeners", format!("PLAINTEXT://{LOCAL_HOST}:{}", member.kafka_port));
    properties.push("advertised.listeners", format!("PLAINTEXT://localhost:{}", member.kafka_port));
    properties.push("controller.quorum.voters", voters.join(","));
    properties.push("log.dirs", member.dir.display().to_string());
    if let Some(port) = member.registry_port {
        properties.push(REGISTRY_KEY, format!("http://{LOCAL_HOST}:{port}"));
    }
    for (key, value) in &dev.overrides {
        properties.push(key, value);
    }
    let (id, count) = (member.id, members.len());
    format!(
        "# Node {id} of {count}. `zoolog dev` overwrites this file at every start.\n{}",
        human_readable(&properties)
    )
}

/// Formats properties with `:` and `=` unescaped in values. Java escapes them, but only keys need that.
pub(crate) fn human_readable(properties: &Properties) -> String {
    let escaped = |key: &str, value: &str| Properties::from_iter([(key, value)]).to_text();
    let line = |entry: &Property| {
        let value = escaped("", &entry.value).replace("\\:", ":").replace("\\=", "=");
        format!("{}{}", escaped(&entry.key, "").trim_end_matches('\n'), &value[1..])
    };
    properties.entries().iter().map(line).collect()
}

fn start(member: &Member, log_level: Option<&str>) -> std::io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .arg("serve")
        .arg(&member.config)
        .args(log_level.into_iter().flat_map(|level| ["--log-level", level]));
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // Terminal signals go only to this process, which forwards each once.
    command.process_group(0).kill_on_drop(true);
    crate::machine::end_with_parent(&mut command);
    command.spawn()
}

/// Supervises one process: forwards its output, stops it on request, and reports its exit.
async fn supervise_child(
    id: u16,
    mut child: Child,
    mut stop: watch::Receiver<u32>,
    events: mpsc::Sender<Event>,
) {
    if let Some(stderr) = child.stderr.take() {
        base::spawn(pass_on(id.into(), stderr));
    }
    if let Some(stdout) = child.stdout.take() {
        base::spawn(wait_for_ready(id, stdout, events.clone()));
    }
    let mut reported = 0;
    loop {
        // The sender lives as long as the nodes are supervised.
        let stopped = async { stop.wait_for(|times| *times > reported).await.map(|times| *times) };
        tokio::select! {
            status = child.wait() => {
                match status {
                    // The send fails only when everything is shutting down.
                    Ok(status) => drop(events.send(Event::Ended(id, status)).await),
                    Err(error) => eprintln!("zoolog: cannot wait for node {id}: {error}"),
                }
                return;
            }
            times = stopped => match times {
                Ok(times) => {
                    reported = times;
                    if let Err(error) = send_signal(&child, Signal::TERM) {
                        tracing::warn!(pid = child.id(), %error, "cannot send SIGTERM to a node");
                    }
                }
                Err(_) => return,
            },
        }
    }
}

pub(crate) fn send_signal(child: &Child, signal: Signal) -> io::Result<()> {
    // A child that has been reaped has no ID, so this ID cannot belong to another process.
    let pid = child.id().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
    Ok(pid.map_or(Ok(()), |pid| kill_process(pid, signal))?)
}

/// Prints a node's lines, prefixed with its name.
pub(crate) async fn pass_on(id: i32, stderr: impl AsyncRead + Unpin) {
    let mut lines = BufReader::new(stderr).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        // Write the line in one call, so that the nodes' output does not interleave. Standard error may be closed.
        let _unread = io::stderr().write_all(format!("node {id} | {line}\n").as_bytes());
    }
}

/// Reports when a node is ready, and keeps reading so that its pipe never fills up.
async fn wait_for_ready(id: u16, stdout: impl AsyncRead + Unpin, events: mpsc::Sender<Event>) {
    let mut lines = BufReader::new(stdout).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if line == READY && events.send(Event::Ready(id)).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dev(dir: &Path) -> Dev {
        let overrides = vec![("num.partitions".to_owned(), "7".to_owned())];
        Dev {
            nodes: 3,
            dir: dir.to_owned(),
            zookeeper_port: 2181,
            kafka_port: 9092,
            no_schema_registry: false,
            overrides,
            ..Dev::default()
        }
    }

    #[test]
    fn each_node_has_a_file_that_it_can_be_started_with() {
        let dir = tempfile::tempdir().expect("a directory");
        let members = prepare(&dev(dir.path())).expect("files");
        assert_eq!(members.len(), 3);
        for member in &members {
            let config = config::load(&base::SystemDisk, std::slice::from_ref(&member.config), &[], &[]);
            let config = config.unwrap_or_else(|errors| panic!("{errors:?}"));
            assert_eq!((config.node_id, config.cluster.voters.len()), (i32::from(member.id), 3));
            assert_eq!(config.zookeeper.client_port, 2180 + member.id);
            assert_eq!(config.broker.listeners.len(), 1);
            assert_eq!((config.broker.topics.partitions, config.cluster.host()), (7, Some("localhost")));
            assert_eq!(config.broker.advertised_listeners[0].host.as_deref(), Some("localhost"));
            assert_eq!(config.log_dirs, std::slice::from_ref(&member.dir));
            assert!(config.warnings.is_empty(), "{:?}", config.warnings);
        }
    }

    #[test]
    fn the_nodes_listen_on_localhost_despite_unrelated_overrides() {
        let dir = tempfile::tempdir().expect("a directory");
        let members = prepare(&dev(dir.path())).expect("files");
        for member in &members {
            let config = config::load(&base::SystemDisk, std::slice::from_ref(&member.config), &[], &[]);
            let config = config.unwrap_or_else(|errors| panic!("{errors:?}"));
            assert_eq!(config.broker.listeners[0].host.as_deref(), Some("localhost"));
            assert_eq!(config.zookeeper.client_port_address.as_deref(), Some("localhost"));
        }
    }

    #[test]
    fn the_files_have_no_unnecessary_escapes() {
        let pairs = [("listeners", "PLAINTEXT://localhost:9092"), ("a:b", r"=c\:d=")];
        let text = human_readable(&pairs.into_iter().collect());
        assert!(text.starts_with("listeners=PLAINTEXT://localhost:9092\n"), "{text}");
        let read = Properties::parse(text.as_bytes()).expect("properties");
        assert_eq!(read.entries().iter().map(|it| (&*it.key, &*it.value)).collect::<Vec<_>>(), pairs);
    }

    #[test]
    fn at_most_the_first_node_gets_a_well_known_registry_port() {
        let directory = tempfile::tempdir().expect("a directory");
        let ports =
            |dev: &Dev| prepare(dev).expect("files").iter().map(|it| it.registry_port).collect::<Vec<_>>();
        let is_other = |port: &Option<u16>| port.is_some_and(|port| !(8081..=8083).contains(&port));
        assert!(ports(&dev(directory.path()))[1..].iter().all(is_other));
        let overrides = vec![("admin.serverPort".to_owned(), "8081".to_owned())];
        assert!(ports(&Dev { overrides, ..dev(directory.path()) }).iter().all(is_other));
        assert_eq!(ports(&Dev { no_schema_registry: true, ..dev(directory.path()) }), [None; 3]);
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        assert!(!is_free(taken.local_addr().expect("an address").port()));
    }

    #[test]
    fn ports_must_not_overlap() {
        let dir = tempfile::tempdir().expect("a directory");
        let overlapping = Dev { kafka_port: 2183, ..dev(dir.path()) };
        assert!(prepare(&overlapping).expect_err("2183 twice").contains("--kafka-port"));
    }

    #[test]
    fn the_lines_that_scripts_wait_for() {
        let members: Vec<Member> =
            (1..=3).map(|id| member(&dev(Path::new("/x")), Path::new("/d"), id)).collect();
        let text = places(&members);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[1], "node 2: zookeeper localhost:2182, kafka localhost:9093, data in /d/node2");
        assert!(lines[3].contains("localhost:2181,localhost:2182,localhost:2183"));
        assert!(lines[4].ends_with("--partitions 3"));
        assert_eq!(lines[5..], ["ready"]);
    }

    #[test]
    fn a_node_that_fails_at_the_start_stops_the_others() {
        use std::os::unix::process::ExitStatusExt;
        let members: Vec<Member> =
            (1..=2).map(|id| member(&dev(Path::new("/x")), Path::new("/d"), id)).collect();
        let mut cluster = Cluster { members, ready: Vec::new(), running: vec![1, 2], has_failed: false };
        let ended = |id, code: i32| Event::Ended(id, ExitStatus::from_raw(code << 8));
        assert!(cluster.note(&Event::Ready(1), false));
        assert!(!cluster.note(&ended(2, 1), false) && cluster.has_failed);
        let mut cluster = Cluster { ready: vec![1, 2], running: vec![1, 2], has_failed: false, ..cluster };
        assert!(cluster.note(&ended(2, 1), false) && !cluster.has_failed, "the other one serves on");
        assert!(cluster.note(&ended(1, 1), false) && cluster.has_failed, "no node is left");
    }
}
