//! The znode history, through the ZooKeeper port.
mod access;
mod accidents;
mod concurrent;
mod reads;
mod restores;

use jute::history::{Accident, AccidentKind, HistoryRequest, HistoryResponse, Operation, Point};
use jute::{Acl, OpCode, Request, Response, SetAclRequest};
use testkit::zookeeper::Client;

const PERSISTENT: i32 = 0;
const EPHEMERAL: i32 = 1;
const SEQUENTIAL: i32 = 2;

/// `zxid` is the state to read, or the earlier one of the other operations.
fn request(operation: Operation, path: &str, zxid: i64) -> HistoryRequest {
    let (from, to) = match operation {
        Operation::Read => (Point::Now, Point::Zxid(zxid)),
        _ => (Point::Zxid(zxid), Point::Now),
    };
    HistoryRequest {
        operation,
        path: path.into(),
        depth: -1,
        from,
        to,
        session: 0,
        limit: i32::MAX,
        data_bytes_max: i32::MAX,
        apply: true,
        accident: None,
    }
}

fn undo_last(kind: AccidentKind, path: &str) -> HistoryRequest {
    let accident = Some(Accident { kind, path: path.into(), ..Accident::default() });
    HistoryRequest { from: Point::Oldest, accident, ..request(Operation::UndoLast, path, 0) }
}

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % bound
    }
}

async fn try_call(client: &mut Client, request: HistoryRequest) -> HistoryResponse {
    match client.call(Request::History(Box::new(request))).await.expect_ok().response(OpCode::History.code())
    {
        Response::History(response) => *response,
        other => panic!("{other:?}"),
    }
}

async fn call(client: &mut Client, request: HistoryRequest) -> HistoryResponse {
    let response = try_call(client, request.clone()).await;
    assert_eq!(&*response.message, "", "{request:?}");
    response
}

/// The kind and path of each entry.
async fn list(client: &mut Client, request: HistoryRequest) -> Vec<String> {
    call(client, request)
        .await
        .entries
        .iter()
        .map(|entry| format!("{} {}", entry.kind.name(), entry.path))
        .collect()
}

async fn last_zxid(client: &mut Client) -> i64 {
    call(client, HistoryRequest { path: "/".into(), ..HistoryRequest::default() }).await.to_zxid
}

async fn set_acl(client: &mut Client, path: &str, acl: Vec<Acl>) {
    client.call(Request::SetAcl(SetAclRequest { path: path.into(), acl, version: -1 })).await.expect_ok();
}

async fn create_all(client: &mut Client, paths: &[&str]) {
    for path in paths {
        client.create(path, PERSISTENT).await;
    }
}

async fn delete_all(client: &mut Client, paths: &[&str]) {
    for path in paths {
        client.call(testkit::zookeeper::delete(path, -1)).await.expect_ok();
    }
}
