//! Znode creates, reads and watches from request frame to response frame, through the ZooKeeper front end; and applying the log
//! to a tree.
use crate::client::Client;
use crate::counting::Rounds;
use crate::running::{self, Running};
use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};
use jute::{
    Acl, ConnectRequest, ConnectResponse, CreateRequest, Id, PathWatchRequest, ReplyHeader, Request,
    RequestHeader, SetDataRequest, Text, Wire, put_frame, xid,
};
use node::{Network, Node};
use std::net::SocketAddr;
use std::path::Path;

/// Requests per round, all in flight at once.
const IN_FLIGHT: usize = 32;
const CREATES: Rounds = Rounds { warm: 20, counted: 100 };
const GETS: Rounds = Rounds { warm: 20, counted: 200 };
const EVENTS: Rounds = Rounds { warm: 2, counted: 5 };
/// The number of sessions that watch one znode.
const WATCHERS: usize = 1_000;
/// Both ends of the watchers' connections, plus the node's other open files.
const DESCRIPTORS: usize = 2 * WATCHERS + 200;
/// How many creates are in the log that is applied.
const APPLIED: usize = 6_400;
/// Bytes of a znode's data.
const DATA_BYTES: usize = 100;
const SESSION_TIMEOUT_MS: i32 = 600_000;
/// The xid of every request, which suffices because responses are ordered.
const XID: i32 = 1;
const PARENT: &str = "/guard";
const PERMS_ALL: i32 = 31;

/// Pipelined creates.
pub(crate) fn create(dir: &Path) -> Result<u64> {
    let mut setting = Setting::new(dir)?;
    setting.run(&CREATES, |round| creates(round * IN_FLIGHT, IN_FLIGHT))?;
    Ok((CREATES.counted * IN_FLIGHT) as u64)
}

/// Reads of znodes.
pub(crate) fn get(dir: &Path) -> Result<u64> {
    let mut setting = Setting::new(dir)?;
    setting.run(&Rounds { warm: 1, counted: 0 }, |_| creates(0, IN_FLIGHT))?;
    setting.run(&GETS, |_| {
        let paths = (0..IN_FLIGHT).map(path);
        requests(paths.map(|path| Request::GetData(PathWatchRequest { path: path.into(), watch: false })))
    })?;
    Ok((GETS.counted * IN_FLIGHT) as u64)
}

/// A log that is read, decoded and applied to an empty tree.
pub(crate) fn apply(dir: &Path) -> Result<u64> {
    let mut setting = Setting::new(dir)?;
    setting.run(&Rounds { warm: APPLIED / IN_FLIGHT, counted: 0 }, |round| {
        creates(round * IN_FLIGHT, IN_FLIGHT)
    })?;
    setting.node.stop()?;
    let (runtime, world, _) = Running::prepare()?;
    let settings = running::coordination(dir)?;
    Rounds { warm: 0, counted: 1 }.run(
        &mut (),
        |(), _| Ok(()),
        |(), ()| runtime.block_on(Node::start(world.clone(), Network::Sockets, settings.clone())),
        |(), node| {
            let znodes = node?.ensemble().status().znodes;
            ensure!(znodes > APPLIED, "only {znodes} znodes were applied");
            Ok(())
        },
    )?;
    Ok(APPLIED as u64)
}

/// The cost per session of changing a znode that many sessions watch.
pub(crate) fn watch(dir: &Path) -> Result<u64> {
    let available = base::Descriptors::raise()?.for_files();
    anyhow::ensure!(
        available >= DESCRIPTORS,
        "{DESCRIPTORS} file descriptors are needed, but only {available} are available; raise ulimit -Hn"
    );
    let mut setting = Setting::new(dir)?;
    let runtime = &setting.node.runtime;
    let mut watchers = runtime.block_on(connect_all(setting.address, WATCHERS))?;
    let rearm = requests([Request::GetData(PathWatchRequest { path: PARENT.into(), watch: true })]);
    let set = SetDataRequest { path: PARENT.into(), data: Some(data()), version: -1 };
    let set = requests([Request::SetData(set)]);
    let client = &mut setting.client;
    EVENTS.run(
        &mut (&mut watchers, client),
        |(watchers, client), _| {
            runtime.block_on(async {
                call_all(watchers, &rearm, check_success).await?;
                client.send(&set).await
            })
        },
        |(watchers, _), ()| {
            runtime.block_on(async {
                for watcher in watchers.iter() {
                    watcher.readable().await?;
                }
                anyhow::Ok(())
            })
        },
        |(watchers, client), event| {
            event?;
            runtime.block_on(async {
                client.receive(1).await?.into_iter().try_for_each(check_success)?;
                for watcher in watchers.iter_mut() {
                    let mut frame = watcher.receive(1).await?.pop().context("an event")?;
                    let header = ReplyHeader::decode(&mut frame)?;
                    ensure!(header.xid == xid::WATCH_EVENT, "xid {} is no event's", header.xid);
                }
                Ok(())
            })
        },
    )?;
    Ok((EVENTS.counted * WATCHERS) as u64)
}

/// A node with a parent for znodes, and a client with a session.
struct Setting {
    node: Running,
    address: SocketAddr,
    client: Client,
}

impl Setting {
    fn new(dir: &Path) -> Result<Setting> {
        let node = Running::start(running::coordination(dir)?)?;
        let address = node.zookeeper()?;
        let client = node.runtime.block_on(connect_all(address, 1))?.pop().context("a client")?;
        let mut setting = Setting { node, address, client };
        let parent = requests([create_request(PARENT.into())]);
        setting.call(&parent, 1)?;
        Ok(setting)
    }

    /// In each round, sends [`IN_FLIGHT`] requests and runs the node until it has responded to them.
    fn run(&mut self, rounds: &Rounds, make: impl Fn(usize) -> Vec<u8>) -> Result<()> {
        let runtime = &self.node.runtime;
        rounds.run(
            &mut self.client,
            |client, round| runtime.block_on(client.send(&make(round))),
            |client, ()| runtime.block_on(client.receive(IN_FLIGHT)),
            |_, responses| responses?.into_iter().try_for_each(check_success),
        )
    }

    fn call(&mut self, requests: &[u8], count: usize) -> Result<()> {
        let client = &mut self.client;
        let responses = self.node.runtime.block_on(async {
            client.send(requests).await?;
            client.receive(count).await
        })?;
        responses.into_iter().try_for_each(check_success)
    }
}

/// Opens sessions, with one flush for many of them.
async fn connect_all(address: SocketAddr, count: usize) -> Result<Vec<Client>> {
    let mut clients = Vec::with_capacity(count);
    for _ in 0..count {
        clients.push(Client::connect(address).await?);
    }
    let request = ConnectRequest {
        timeout_ms: SESSION_TIMEOUT_MS,
        password: Some(Bytes::from_static(&[0; 16])),
        read_only: Some(false),
        ..ConnectRequest::default()
    };
    let mut frame = BytesMut::new();
    put_frame(&mut frame, |out| request.encode(out));
    call_all(&mut clients, &frame, |mut reply| {
        let response = ConnectResponse::decode(&mut reply)?;
        ensure!(response.timeout_ms > 0, "a session was refused");
        Ok(())
    })
    .await?;
    Ok(clients)
}

/// Sends the same request from every client.
async fn call_all(clients: &mut [Client], request: &[u8], check: impl Fn(Bytes) -> Result<()>) -> Result<()> {
    for client in clients.iter_mut() {
        client.send(request).await?;
    }
    for client in clients {
        client.receive(1).await?.into_iter().try_for_each(&check)?;
    }
    Ok(())
}

/// Checks that a response is a success.
fn check_success(mut response: Bytes) -> Result<()> {
    let header = ReplyHeader::decode(&mut response)?;
    ensure!(header.xid == XID && header.err == 0, "a request was refused: {header:?}");
    Ok(())
}

fn requests(requests: impl IntoIterator<Item = Request>) -> Vec<u8> {
    let mut frames = BytesMut::new();
    for request in requests {
        put_frame(&mut frames, |out| {
            RequestHeader { xid: XID, op: request.op_code().code() }.encode(out);
            request.encode(out);
        });
    }
    frames.to_vec()
}

fn creates(first: usize, count: usize) -> Vec<u8> {
    requests((first..first + count).map(|number| create_request(path(number))))
}

fn create_request(path: String) -> Request {
    let anyone = Id { scheme: Some(Text::from_static("world")), id: Some(Text::from_static("anyone")) };
    Request::Create(CreateRequest {
        path: path.into(),
        data: Some(data()),
        acl: vec![Acl { perms: PERMS_ALL, id: anyone }],
        flags: 0,
    })
}

fn path(number: usize) -> String {
    format!("{PARENT}/n{number:06}")
}

fn data() -> Bytes {
    Bytes::from_static(&[b'x'; DATA_BYTES])
}
