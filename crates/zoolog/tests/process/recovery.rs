//! `zoolog recover`: one server is left, and the others come back with old disks or new ones.
use crate::cluster::{ThreeNodes, leader, mode, stop_all, until};
use std::process::Command;
use testkit::process::{Ended, Server, Session, four_letter_command, run};

impl ThreeNodes {
    /// `recover` with the configuration of a server.
    fn recover(&self, id: usize, arguments: &[&str]) -> Ended {
        let mut command: Command = self.home.command();
        command.arg("recover").args(self.command(id, &[]).get_args().skip(1)).args(arguments);
        run(command)
    }
}

#[test]
fn one_server_continues_alone_and_the_others_join_it() {
    let three = ThreeNodes::new();
    let mut servers = three.start();
    assert_eq!(Session::open(servers[0].zookeeper()).create("/kept", b"value"), 0);
    let last = (leader(&servers).expect("there is a leader") + 1) % 3;
    let in_use = three.recover(last + 1, &["--yes"]);
    in_use.assert_failed_with(&["in use by another process"]);
    // The eventual survivor misses what the others acknowledge after it is killed.
    servers.remove(last).end(libc::SIGKILL);
    let written = until("a write without it", || {
        let mut session = Session::try_open(servers[0].zookeeper())?;
        session.send_create("/missed", b"value");
        session.try_receive()
    });
    assert_eq!(written, 0);
    stop_all(servers);
    let requested = three.recover(last + 1, &[]);
    requested.assert_failed_with(&["nothing was changed", "--yes"]);
    let reported = requested.stdout.join("\n");
    for part in [&format!("data of node {}", last + 1), "cluster ", "(this node)", "of epoch", "will be lost"]
    {
        assert!(reported.contains(part), "{part} is missing in {reported}");
    }
    let done = three.recover(last + 1, &["--yes"]);
    assert_eq!(done.status.code(), Some(0), "{done:#?}");
    let again = three.recover(last + 1, &[]);
    assert!(again.stdout.iter().any(|line| line.contains("the only voter already")), "{again:#?}");
    let survivor = Server::start(three.command(last + 1, &[]));
    let mut session = Session::open(survivor.zookeeper());
    assert!(session.get("/kept").is_some() && session.get("/missed").is_none());
    assert_eq!(session.create("/after", b"value"), 0);
    // One rejoins with its old disk, and one with an empty disk.
    let (old, new) = ((last + 1) % 3 + 1, (last + 2) % 3 + 1);
    std::fs::remove_dir_all(three.home.path(&new.to_string())).expect("the directory is removed");
    let others: Vec<Server> =
        [old, new].map(|id| Server::spawn(three.command(id, &[]))).into_iter().collect();
    let others: Vec<Server> = others.into_iter().map(Server::ready).collect();
    for server in &others {
        let mut session = Session::open(server.zookeeper());
        session.sync();
        assert!(session.get("/kept").is_some() && session.get("/after").is_some());
        assert!(session.get("/missed").is_none(), "the logs are the same again");
    }
    until("all vote again", || {
        four_letter_command(survivor.zookeeper(), "mntr").contains("zk_quorum_size\t3\n").then_some(())
    });
    assert_eq!(mode(survivor.zookeeper()), "leader");
    stop_all(others.into_iter().chain([survivor]).collect());
}

#[test]
fn without_data_there_is_nothing_to_recover() {
    let three = ThreeNodes::new();
    let refused = three.recover(1, &["--yes"]);
    refused.assert_failed_with(&["contains no znodes"]);
    assert!(!three.home.path("1/meta.properties").exists(), "nothing is created");
}
