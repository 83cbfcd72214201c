//! A model of Apache ZooKeeper's server that writes its files. It shares no code with their reader.
use adler2::adler32_slice;
use std::collections::{BTreeMap, BTreeSet};
use tree::{RawStat, Zxid};

const PATHS: [&str; 8] = ["/a", "/a/b", "/a/b/c", "/a/d", "/a-e", "/f", "/f/ü", "/f/g"];
const CONTAINER: i64 = i64::MIN;
const TTL_MS: i64 = 1 << 35;
/// The number of zeros after a log's entries.
const PADDING: usize = 300;

/// A client request: operation, path, and a number that varies the rest.
pub(crate) type Operation = (u8, u8, u8);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) data: Option<Vec<u8>>,
    /// The user whom its ACL names; none is the open one.
    pub(crate) user: Option<u8>,
    pub(crate) owner: i64,
    pub(crate) stat: RawStat,
}

/// The znodes outside of `/zookeeper`, and the sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) nodes: BTreeMap<String, Node>,
    pub(crate) sessions: BTreeSet<i64>,
}

#[derive(Default)]
pub(crate) struct Server {
    pub(crate) state: State,
    pub(crate) last: i64,
    /// Whether it writes digests, and the ephemerals of a session that ends, as from 3.6 on.
    is_modern: bool,
    /// The files except the log that is written.
    files: BTreeMap<String, Vec<u8>>,
    log: Option<(String, Vec<u8>)>,
    /// After each transaction, the length of the newest log and the state.
    pub(crate) history: Vec<(usize, State)>,
}

fn buffer(bytes: Option<&[u8]>) -> Vec<u8> {
    bytes.map_or(int(-1), |bytes| [&int(bytes.len() as i32), bytes].concat())
}

fn text(text: &str) -> Vec<u8> {
    buffer(Some(text.as_bytes()))
}

fn int(value: i32) -> Vec<u8> {
    value.to_be_bytes().to_vec()
}

fn long(value: i64) -> Vec<u8> {
    value.to_be_bytes().to_vec()
}

fn acl(user: Option<u8>) -> Vec<u8> {
    let (scheme, id) = user.map_or(("world", "anyone".to_owned()), |user| ("sasl", user.to_string()));
    [int(1), int(31), text(scheme), text(&id)].concat()
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|parent| !parent.is_empty()).unwrap_or("/")
}

fn seal(file: &mut Vec<u8>) {
    file.extend([long(adler32_slice(file).into()), text("/")].concat());
}

/// An entry of a log.
pub(crate) fn entry(txn: &[u8]) -> Vec<u8> {
    [long(adler32_slice(txn).into()), buffer(Some(txn)), b"B".to_vec()].concat()
}

impl Server {
    /// A new server, with the snapshot of its empty tree.
    pub(crate) fn new(is_modern: bool) -> Server {
        let mut server = Server { is_modern, ..Server::default() };
        server.state.nodes.insert("/".to_owned(), Node { data: Some(Vec::new()), ..Node::default() });
        server.snapshot(&[], 0);
        server
    }

    /// A server that has run varied operations in two epochs, with a snapshot under load.
    pub(crate) fn used() -> Server {
        let operations: Vec<Operation> =
            (0..=255_u8).map(|n| (n.wrapping_mul(37) / 3, n.wrapping_mul(101) / 7, n)).collect();
        let mut server = Server::new(true);
        server.serve(&operations[..100]);
        server.snapshot(&operations[100..160], 5);
        server.elect();
        server.serve(&operations[160..]);
        server
    }

    pub(crate) fn serve(&mut self, operations: &[Operation]) {
        operations.iter().for_each(|operation| self.grant(*operation));
    }

    /// A new leader begins a new epoch and a new log.
    pub(crate) fn elect(&mut self) {
        self.last = ((self.last >> 32) + 1) << 32;
        self.roll();
    }

    fn roll(&mut self) {
        self.files = self.files();
        self.log = None;
    }

    /// All its files by their names.
    pub(crate) fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let log = self.log.clone().map(|(name, bytes)| (name, [bytes, vec![0; PADDING]].concat()));
        self.files.clone().into_iter().chain(log).collect()
    }

    /// The name of the log that is written.
    pub(crate) fn log_name(&self) -> &str {
        &self.log.as_ref().expect("something was written").0
    }

    /// Writes a snapshot from the root down, and executes `pace` of the requests after each znode.
    pub(crate) fn snapshot(&mut self, meanwhile: &[Operation], pace: usize) {
        self.roll();
        let name = format!("snapshot.{:x}", self.last);
        let mut file = [b"ZKSN".to_vec(), int(2), long(-1), int(self.state.sessions.len() as i32)].concat();
        file.extend(self.state.sessions.iter().flat_map(|id| [long(*id), int(30_000)].concat()));
        // An ACL that comes into use from here on is not in the table.
        let users: BTreeSet<u8> = self.state.nodes.values().filter_map(|node| node.user).collect();
        file.extend(int(users.len() as i32));
        file.extend(users.iter().flat_map(|user| [long(i64::from(*user) + 1), acl(Some(*user))].concat()));
        let (mut open, mut operations) = (vec!["/".to_owned()], meanwhile.iter());
        while let Some(path) = open.pop() {
            let Some(Node { data, user, owner, stat }) = self.state.nodes.get(&path) else { continue };
            file.extend([text(path.trim_end_matches('/')), buffer(data.as_deref())].concat());
            file.extend(long(user.map_or(-1, |user| i64::from(user) + 1)));
            file.extend([stat.czxid.0, stat.mzxid.0, stat.ctime_ms, stat.mtime_ms].map(long).concat());
            file.extend(
                [int(stat.version), int(stat.cversion), int(stat.aversion), long(*owner), long(stat.pzxid.0)]
                    .concat(),
            );
            open.extend(self.children(&path));
            operations.by_ref().take(pace).for_each(|operation| self.grant(*operation));
        }
        file.extend([text("/zookeeper"), text(""), long(-1), vec![0; 60], text("/")].concat());
        seal(&mut file);
        if self.is_modern {
            file.extend([long(self.last), self.digest()].concat());
            seal(&mut file);
            file.extend(long(self.last));
            seal(&mut file);
        }
        self.files.insert(name, file);
        operations.for_each(|operation| self.grant(*operation));
    }

    fn children(&self, path: &str) -> Vec<String> {
        self.state.nodes.keys().filter(|child| *child != "/" && parent(child) == path).cloned().collect()
    }

    fn digest(&self) -> Vec<u8> {
        let own = ("/zookeeper".to_owned(), Node::default());
        let crcs = self.state.nodes.iter().chain([(&own.0, &own.1)]).map(
            |(path, Node { data, owner, stat, .. })| {
                let longs = [stat.czxid.0, stat.mzxid.0, stat.pzxid.0, stat.ctime_ms, stat.mtime_ms]
                    .map(long)
                    .concat();
                let ints = [stat.version, stat.cversion, stat.aversion].map(int).concat();
                let mut crc = flate2::Crc::new();
                crc.update(
                    &[
                        path.trim_end_matches('/').into(),
                        data.clone().unwrap_or_default(),
                        longs,
                        ints,
                        long(*owner),
                    ]
                    .concat(),
                );
                i64::from(crc.sum())
            },
        );
        [int(2), long(crcs.sum())].concat()
    }

    fn grant(&mut self, operation: Operation) {
        let session = 0x0100_5555_0000_0000 + i64::from(operation.2 % 3);
        self.last += 1;
        let (kind, body) = match operation.0 % 16 {
            _ if self.state.sessions.insert(session) => (-10, int(30_000)),
            0 => (-11, self.close(session)),
            1 | 2 => self.multi(session, operation),
            _ => self.change(session, operation).unwrap_or((-1, int(-101))),
        };
        let digest = if self.is_modern && kind != -1 { self.digest() } else { Vec::new() };
        let txn =
            [long(session), int(7), long(self.last), long(self.time_ms()), int(kind), body, digest].concat();
        let begun = || (format!("log.{:x}", self.last), [b"ZKLG".to_vec(), int(2), long(0)].concat());
        let (name, mut log) = self.log.take().unwrap_or_else(begun);
        log.extend(entry(&txn));
        self.history.push((log.len(), self.state.clone()));
        self.log = Some((name, log));
    }

    fn time_ms(&self) -> i64 {
        1_700_000_000_000 + (self.last & 0xffff)
    }

    fn close(&mut self, session: i64) -> Vec<u8> {
        self.state.sessions.remove(&session);
        let owned: Vec<String> = self
            .state
            .nodes
            .iter()
            .filter(|(_, node)| node.owner == session)
            .map(|(path, _)| path.clone())
            .collect();
        owned.iter().for_each(|path| self.delete(path));
        let listed = [int(owned.len() as i32), owned.iter().flat_map(|path| text(path)).collect()].concat();
        if self.is_modern { listed } else { Vec::new() }
    }

    fn multi(&mut self, session: i64, (_, path, number): Operation) -> (i32, Vec<u8>) {
        let before = self.state.clone();
        let parts = [(3, path, number), (number, path.wrapping_add(1), path)]
            .map(|operation| self.change(session, operation));
        if parts.contains(&None) {
            self.state = before;
        }
        let parts = parts
            .map(|part| part.unwrap_or((-1, int(-101))))
            .map(|(kind, body)| [int(kind), buffer(Some(&body))].concat());
        (14, [int(2), parts.concat()].concat())
    }

    /// Creates what isn't there, and changes or deletes what is; none if that can't be done.
    fn change(&mut self, session: i64, (what, path, number): Operation) -> Option<(i32, Vec<u8>)> {
        let path = PATHS[usize::from(path) % PATHS.len()];
        let (zxid, time_ms, is_leaf) = (Zxid(self.last), self.time_ms(), self.children(path).is_empty());
        let data = (number % 5 != 0).then(|| vec![number; usize::from(number % 4)]);
        let user = (number % 4 == 1).then_some(number);
        let Some(node) = self.state.nodes.get_mut(path) else {
            let above = self.state.nodes.get_mut(parent(path)).filter(|above| above.owner <= 0)?;
            (above.stat.cversion, above.stat.pzxid) = (above.stat.cversion + 1, zxid);
            let cversion = int(above.stat.cversion);
            let (kind, owner, end) = match what % 7 {
                0 => (19, CONTAINER, cversion),
                1 => (21, (0xff << 56) | TTL_MS, [cversion, long(TTL_MS)].concat()),
                // Before 3.6 a parent's pzxid can miss the end of an ephemeral, so no reader could get it right.
                2 | 4 if self.is_modern => (15, session, [vec![1], cversion].concat()),
                _ => (1, 0, [vec![0], cversion].concat()),
            };
            let body = [text(path), buffer(data.as_deref()), acl(user), end].concat();
            let stat = RawStat {
                czxid: zxid,
                mzxid: zxid,
                pzxid: zxid,
                ctime_ms: time_ms,
                mtime_ms: time_ms,
                ..RawStat::default()
            };
            self.state.nodes.insert(path.to_owned(), Node { data, user, owner, stat });
            return Some((kind, body));
        };
        match what % 4 {
            0 => {
                node.stat =
                    RawStat { mzxid: zxid, mtime_ms: time_ms, version: node.stat.version + 1, ..node.stat };
                node.data = data;
                Some((5, [text(path), buffer(node.data.as_deref()), int(node.stat.version)].concat()))
            }
            1 => {
                (node.user, node.stat.aversion) = (user, node.stat.aversion + 1);
                Some((7, [text(path), acl(user), int(node.stat.aversion)].concat()))
            }
            _ => is_leaf.then(|| {
                self.delete(path);
                (2, text(path))
            }),
        }
    }

    fn delete(&mut self, path: &str) {
        self.state.nodes.remove(path);
        self.state.nodes.get_mut(parent(path)).expect("it had a parent").stat.pzxid = Zxid(self.last);
    }
}
