//! The audit log as operators read it.
use testkit::process::{Home, Session};

/// The fields of the audit lines, without the timestamp and the session.
fn audited(stderr: &[String]) -> Vec<String> {
    let lines = stderr.iter().filter_map(|line| line.split_once(" INFO zookeeper.audit: "));
    let without_session = |line: &str| match line.split_once('\t') {
        Some((session, rest)) if session.starts_with("session=0x") => rest.to_owned(),
        _ => line.to_owned(),
    };
    lines.map(|(_, line)| without_session(line)).collect()
}

#[test]
fn each_change_is_one_line() {
    let home = Home::new();
    let server = home.start(&["audit.enable=true"]);
    let mut session = Session::open(server.zookeeper());
    assert_eq!(session.create("/a", b"secret"), 0);
    assert_eq!(session.create("/a", b""), -110);
    assert!(session.get("/a").is_some());
    let ended = server.end(libc::SIGTERM);
    let user = std::env::var("USER").ok().filter(|user| !user.is_empty());
    let server = |rest: &str| user.iter().map(|user| format!("user={user}\t")).collect::<String>() + rest;
    let create = "user=127.0.0.1\tip=127.0.0.1\toperation=create\tznode=/a\tznode_type=persistent\tresult=";
    assert_eq!(
        audited(&ended.stderr),
        [
            server("operation=serverStart\tresult=success"),
            format!("{create}success"),
            format!("{create}failure"),
            server("operation=serverStop\tresult=invoked"),
        ],
        "{ended:#?}"
    );
}

#[test]
fn there_is_no_audit_log_unless_it_is_enabled() {
    let home = Home::new();
    let server = home.start(&[]);
    assert_eq!(Session::open(server.zookeeper()).create("/a", b""), 0);
    assert_eq!(audited(&server.end(libc::SIGTERM).stderr), [""; 0]);
}
