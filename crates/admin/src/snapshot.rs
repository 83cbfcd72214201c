//! The AdminServer's `snapshot`: the whole tree in the format of Apache ZooKeeper, for somebody who may do everything with the root.
//!
//! Invariants: while the root is open to all, that proves nothing, and the tree is handed out only as far as everybody could read it znode by znode,
//! or to a super user; one snapshot is made in an interval, since each takes as much memory as the tree.
use crate::pages::{self, Page};
use crate::server::Shown;
use crate::visitor::{self, Login, Visitor};
use base::Mutex;
use ensemble::Ensemble;
use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use serde_json::json;
use std::net::Ipv4Addr;
use takeover::Znodes;
use tree::{Owner, Perms, View, Zxid};

const EVERY_PERMISSION: [Perms; 5] = [Perms::READ, Perms::WRITE, Perms::CREATE, Perms::DELETE, Perms::ADMIN];
/// What is said in the place of a restore.
const NO_RESTORE: &str = "A running node can't go back to a snapshot, because the tree also says which topics there are. Stop the nodes, \
                          and start them with an empty dataDir that has the file as version-2/snapshot.ZXID, with the digits of last_zxid.";

/// When the last snapshot was begun, by the monotonic clock.
pub(crate) type LastSnapshot = Mutex<Option<u64>>;

type Refusal = (StatusCode, String);

/// How much of the tree somebody may have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    Everything,
    /// All of it if it has no secrets, else nothing.
    Public,
}

/// Answers the commands `snapshot` and `restore` by any of their names; `None` for others.
pub(crate) async fn answer(shown: &Shown, visitor: Visitor, name: &str, head: &Parts) -> Option<Page> {
    let (command, answered) = match name {
        "snapshot" | "snap" => ("snapshot", snapshot(shown, visitor, head).await),
        "restore" | "rest" => ("restore", Err((StatusCode::NOT_IMPLEMENTED, NO_RESTORE.to_owned()))),
        _ => return None,
    };
    let refused = |(status, error): Refusal| {
        pages::page(status, pages::JSON, pages::pretty(&json!({ "command": command, "error": error })))
    };
    Some(answered.unwrap_or_else(refused))
}

async fn snapshot(shown: &Shown, visitor: Visitor, head: &Parts) -> Result<Page, Refusal> {
    let reach = authorize(shown, visitor, head)?;
    let Some(interval_ms) = shown.config.snapshot_interval_ms else {
        return Err((
            StatusCode::SERVICE_UNAVAILABLE,
            "Snapshots are switched off (admin.snapshot.enabled)".to_owned(),
        ));
    };
    let now_ms = shown.sources.world.clock.monotonic_ms();
    {
        let mut last = shown.last_snapshot.lock();
        if last.is_some_and(|last_ms| now_ms.saturating_sub(last_ms) < interval_ms) {
            let text = format!(
                "The last snapshot was asked for less than {interval_ms} ms ago (admin.rateLimiterIntervalInMS)"
            );
            return Err((StatusCode::TOO_MANY_REQUESTS, text));
        }
        *last = Some(now_ms);
    }
    let mut asked =
        head.uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.strip_prefix("streaming="));
    let streams = asked.all(|value| value.eq_ignore_ascii_case("true"));
    let ensemble = shown.sources.ensemble.clone();
    let making =
        tokio::task::spawn_blocking(move || if streams { stream(&ensemble, reach) } else { keep(&ensemble) });
    making.await.map_err(|error| failed(error.to_string()))?
}

fn failed(reason: String) -> Refusal {
    (StatusCode::INTERNAL_SERVER_ERROR, format!("No snapshot was made: {reason}"))
}

/// Reads `Authorization: digest NAME:PASSWORD` or `Authorization: ip`, with Apache's words for refusals.
fn authorize(shown: &Shown, visitor: Visitor, head: &Parts) -> Result<Reach, Refusal> {
    let refusal = |status, text: &str| (status, text.to_owned());
    let door = shown.sources.zookeeper.as_ref().filter(|door| door.is_serving());
    let not_serving = || {
        refusal(StatusCode::SERVICE_UNAVAILABLE, "This ZooKeeper instance is not currently serving requests")
    };
    let (door, address) = (door.ok_or_else(not_serving)?.reception(), visitor.address().ip());
    let pass = match (head.headers.get(AUTHORIZATION), visitor::credentials(&head.headers, "digest")) {
        (None, _) => return Err(refusal(StatusCode::UNAUTHORIZED, "Auth info is missing for the command")),
        (_, Some(credentials)) => door.digest(credentials.to_owned().into(), address),
        (Some(scheme), _) if scheme == "ip" => zookeeper::Pass::default(),
        _ => return Err(refusal(StatusCode::UNAUTHORIZED, "Not authenticated")),
    };
    let owns_root = |guest: &zookeeper::Guest| {
        guest.read(|sight| sight.node("/").is_ok_and(|root| sight.may(root, &EVERY_PERMISSION)))
    };
    let (guest, anybody) =
        (door.guest(&pass, address), door.guest(&zookeeper::Pass::default(), Ipv4Addr::UNSPECIFIED.into()));
    let login = Login { name: String::new(), kafka: None, zookeeper: pass };
    if guest.is_super() || (owns_root(&guest) && !owns_root(&anybody)) {
        Ok(Reach::Everything)
    } else if owns_root(&guest) && visitor.admit(&shown.sources, Some(&login)).zookeeper.is_some() {
        Ok(Reach::Public)
    } else {
        Err(refusal(StatusCode::FORBIDDEN, "Not authorized"))
    }
}

/// The tree as Apache's file, without the sessions that nodes have for themselves.
fn stream(ensemble: &Ensemble, reach: Reach) -> Result<Page, Refusal> {
    let (mut znodes, mut has_secrets) = (Znodes::default(), false);
    let last = ensemble.copy_tree(|view| {
        let session = match view {
            View::Session(session) => Some(session.id),
            View::Node(node) => {
                has_secrets |= !node.acl.is_open()
                    && (!tree::is_public(node.acl) || tree::masked(node.acl) != *node.acl);
                if let Owner::Session(id) = node.owner { Some(id) } else { None }
            }
        };
        if !session.is_some_and(ensemble::is_of_a_node) {
            znodes.add(view);
        }
    });
    let last = last.map_err(failed)?;
    if has_secrets && reach == Reach::Public && !ensemble.config().tree.skip_acl {
        let text = "Not authorized: the root is open to all, and other znodes are not; ask as the super user, or give the root an ACL";
        return Err((StatusCode::FORBIDDEN, text.to_owned()));
    }
    let mut file = Vec::new();
    takeover::write_snapshot(&mut file, &znodes, last).map_err(|error| failed(error.to_string()))?;
    let size = file.len() as u64;
    Ok(described(pages::page(StatusCode::OK, "application/octet-stream", file), last, size))
}

/// A snapshot that stays in the node's folder.
fn keep(ensemble: &Ensemble) -> Result<Page, Refusal> {
    let (last, size) = ensemble.write_snapshot().map_err(failed)?;
    let answer = pages::pretty(&json!({ "command": "snapshot", "error": null }));
    Ok(described(pages::page(StatusCode::OK, pages::JSON, answer), last, size))
}

fn described(mut page: Page, last: Zxid, size: u64) -> Page {
    let zxid = HeaderValue::try_from(format!("0x{:x}", last.0)).expect("digits are a header's value");
    page.headers_mut().insert(HeaderName::from_static("last_zxid"), zxid);
    page.headers_mut().insert(HeaderName::from_static("snapshot_size"), size.into());
    page
}
