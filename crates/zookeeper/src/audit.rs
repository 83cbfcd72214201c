//! The audit log (`audit.enable`): one line for each change that a client requests, in ZooKeeper's format (`AuditEvent`).
//!
//! Lines are `tracing` events with the target `zookeeper.audit`. Invariant: the subscriber that writes them must not block,
//! because most are emitted under the tree lock.
use crate::auth::user_of;
use crate::connection::Connection;
use ensemble::{Completion, Ensemble, Identities, OpResult, Refusal};
use std::net::IpAddr;
use tree::{AclList, CreateMode, ExtensionOp, Op, Request, ZnodePath};

/// The outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Result {
    Success,
    Failure,
    /// The outcome is unknown on this node.
    Invoked,
}

/// One audit line. Absent fields are omitted.
#[derive(Default)]
struct Event<'a> {
    session: Option<String>,
    user: Option<&'a str>,
    ip: Option<&'a str>,
    znode: Option<&'a str>,
    znode_type: Option<&'a str>,
    acl: Option<&'a str>,
}

impl Event<'_> {
    fn line(&self, operation: &str, result: Result) -> String {
        let parts = [
            ("session", self.session.as_deref()),
            ("user", self.user),
            ("ip", self.ip),
            ("operation", Some(operation)),
            ("znode", self.znode),
            ("znode_type", self.znode_type),
            ("acl", self.acl),
        ];
        let mut line = String::new();
        for (name, value) in parts {
            let Some(value) = value else { continue };
            line.push_str(name);
            line.push('=');
            // A path or a name must not be able to forge another field or another line.
            line.extend(value.chars().filter(|sign| !sign.is_control()));
            line.push('\t');
        }
        line.push_str(match result {
            Result::Success => "result=success",
            Result::Failure => "result=failure",
            Result::Invoked => "result=invoked",
        });
        line
    }

    fn log(&self, operation: &str, result: Result) {
        tracing::info!(target: "zookeeper.audit", "{}", self.line(operation, result));
    }
}

/// Logs the start or stop of the server.
pub(crate) fn server(operation: &str, result: Result) {
    let user = own_user();
    Event { user: user.as_deref(), ..Event::default() }.log(operation, result);
}

/// The user that runs the process.
fn own_user() -> Option<String> {
    std::env::var("USER").ok().filter(|user| !user.is_empty())
}

/// Logs the ephemeral znodes that are deleted with their sessions.
pub(crate) fn follow_sessions(ensemble: &Ensemble) {
    let user = own_user();
    ensemble.on_ephemeral_removed(Box::new(move |session, path| {
        let session = Some(format!("0x{:x}", session.0));
        let event = Event { session, user: user.as_deref(), znode: Some(path), ..Event::default() };
        event.log("ephemeralZNodeDeletionOnSessionCloseOrExpire", Result::Success);
    }));
}

/// The client that made a request.
pub(crate) struct Requester {
    session: Option<String>,
    user: String,
    ip: String,
}

impl Requester {
    /// The client of a connection.
    pub(crate) fn new(connection: &Connection, identities: &Identities) -> Requester {
        let session = connection.session().map(|session| format!("0x{:x}", session.id.0));
        Requester { session, ..Requester::at(connection.remote().ip(), identities) }
    }

    /// A client without a session.
    pub(crate) fn at(ip: IpAddr, identities: &Identities) -> Requester {
        let users: Vec<&str> = identities.iter().map(user_of).filter(|user| !user.is_empty()).collect();
        Requester { session: None, user: users.join(","), ip: ip.to_string() }
    }

    pub(crate) fn with_session(self, session: Option<tree::SessionId>) -> Requester {
        Requester { session: session.map(|id| id.to_string()), ..self }
    }

    fn event(&self) -> Event<'_> {
        Event {
            session: self.session.clone(),
            user: Some(&self.user),
            ip: Some(&self.ip),
            ..Event::default()
        }
    }

    /// Logs a reconfig.
    pub(crate) fn reconfigured(&self, result: Result) {
        let znode = (result == Result::Success).then_some(tree::CONFIG);
        Event { znode, ..self.event() }.log("reconfig", result);
    }
}

/// A write whose outcome will be logged.
pub(crate) struct AuditedWrite {
    requester: Requester,
    changes: Vec<Change>,
    is_multi: bool,
}

/// One operation of a write.
struct Change {
    operation: &'static str,
    path: ZnodePath,
    znode_type: Option<&'static str>,
    acl: Option<String>,
}

impl AuditedWrite {
    /// Captures what the audit log needs from a request.
    pub(crate) fn new(requester: Requester, request: &Request) -> AuditedWrite {
        let (ops, is_multi) = match request {
            Request::Op(op) => (std::slice::from_ref(op), false),
            Request::Multi(ops) => (&ops[..], true),
            _ => (&[][..], false),
        };
        AuditedWrite { requester, changes: ops.iter().map(Change::new).collect(), is_multi }
    }

    /// Wraps a completion so that the outcome is logged just before the response.
    pub(crate) fn follow(self, done: Completion) -> Completion {
        Box::new(move |outcome, view| {
            self.log(&outcome.result);
            done(outcome, view);
        })
    }

    /// Logs the outcome.
    pub(crate) fn log(&self, outcome: &std::result::Result<Vec<OpResult>, Refusal>) {
        let (result, results) = match outcome {
            Ok(results) => (Result::Success, &results[..]),
            Err(Refusal::Tree(_)) => (Result::Failure, &[][..]),
            Err(Refusal::SessionMoved | Refusal::NotServing) => (Result::Invoked, &[][..]),
        };
        if self.is_multi && result != Result::Success {
            return self.requester.event().log("multiOperation", result);
        }
        for (index, change) in self.changes.iter().enumerate().filter(|(_, change)| change.operation != CHECK)
        {
            let path = match results.get(index) {
                Some(OpResult::Created(path, _)) => path,
                // A conditional operation that changed nothing.
                Some(OpResult::Checked) => continue,
                _ => &change.path,
            };
            let event = Event {
                znode: Some(path),
                znode_type: change.znode_type,
                acl: change.acl.as_deref(),
                ..self.requester.event()
            };
            event.log(change.operation, result);
        }
    }
}

/// An operation that changes nothing and is not logged.
const CHECK: &str = "check";

impl Change {
    fn new(op: &Op) -> Change {
        let (operation, path, znode_type, acl) = match op {
            Op::Create(create) => ("create", &create.path, Some(type_name(create.mode)), None),
            Op::Delete { path, .. } | Op::DeleteContainer { path } | Op::Remove { path } => {
                ("delete", path, None, None)
            }
            Op::SetData { path, .. } | Op::Put { path, .. } => ("setData", path, None, None),
            Op::SetAcl { path, acl, .. } => ("setAcl", path, None, Some(acl_text(acl))),
            Op::RaiseCounters { path, .. } => ("restore", path, None, None),
            Op::Check { path, .. } => (CHECK, path, None, None),
            Op::Extension(extension) => match &**extension {
                ExtensionOp::CreateIfNotExists(it) => ("create", &it.path, Some(type_name(it.mode)), None),
                ExtensionOp::TryRemove { path, .. } => ("delete", path, None, None),
                ExtensionOp::RemoveRecursive { path, .. } => ("removeRecursive", path, None, None),
                ExtensionOp::CheckNotExists { path, .. } | ExtensionOp::CheckStat { path, .. } => {
                    (CHECK, path, None, None)
                }
            },
        };
        Change { operation, path: path.clone(), znode_type, acl }
    }
}

/// The names of Apache's `CreateMode`, in lower case.
fn type_name(mode: CreateMode) -> &'static str {
    match mode {
        CreateMode::Persistent => "persistent",
        CreateMode::Ephemeral => "ephemeral",
        CreateMode::PersistentSequential => "persistent_sequential",
        CreateMode::EphemeralSequential => "ephemeral_sequential",
        CreateMode::Container => "container",
        CreateMode::Ttl => "persistent_with_ttl",
        CreateMode::TtlSequential => "persistent_sequential_with_ttl",
    }
}

/// An ACL in the format of `ZKUtil.aclToString`, but without password hashes.
fn acl_text(acl: &AclList) -> String {
    tree::masked(acl).entries().iter().map(|entry| format!("{}:{}", entry.id, entry.perms)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tree::{Acl, Perms};

    #[test]
    fn a_line_has_zookeepers_fields_in_zookeepers_order() {
        let event = Event {
            session: Some("0x1a".to_owned()),
            user: Some("127.0.0.1,bob"),
            ip: Some("127.0.0.1"),
            znode: Some("/a\tresult=success\nb"),
            acl: Some("world:anyone:r"),
            ..Event::default()
        };
        assert_eq!(
            event.line("setAcl", Result::Failure),
            "session=0x1a\tuser=127.0.0.1,bob\tip=127.0.0.1\toperation=setAcl\tznode=/aresult=successb\tacl=world:anyone:r\tresult=failure"
        );
        assert_eq!(
            Event::default().line("serverStop", Result::Invoked),
            "operation=serverStop\tresult=invoked"
        );
    }

    #[test]
    fn an_acl_is_logged_without_hashes() {
        let acl = AclList::from(vec![
            Acl::new(Perms::ALL, "digest", "ann:c2VjcmV0"),
            Acl::new(Perms::READ, "world", "anyone"),
        ]);
        assert_eq!(acl_text(&acl), "digest:ann:x:cdrwaworld:anyone:r");
    }
}
