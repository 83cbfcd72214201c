//! One transaction of Apache ZooKeeper's log, decoded (`SerializeUtils.deserializeTxn`).
//!
//! Invariant: an unknown type or field is an error; nothing is skipped.
//! Tested in `crates/takeover/tests/suite/zookeeper.rs`.
use super::digest::DIGEST_VERSION;
use super::input::{FormatError, Input, Parsed, damaged};
use tree::{AclList, Owner, TTL_MS_MAX, Zxid};

const CLOSE_SESSION: i32 = -11;
const CREATE_SESSION: i32 = -10;
const ERROR: i32 = -1;
const CREATE: i32 = 1;
const DELETE: i32 = 2;
const SET_DATA: i32 = 5;
const SET_ACL: i32 = 7;
const CHECK: i32 = 13;
const MULTI: i32 = 14;
const CREATE_2: i32 = 15;
const RECONFIG: i32 = 16;
const CREATE_CONTAINER: i32 = 19;
const DELETE_CONTAINER: i32 = 20;
const CREATE_TTL: i32 = 21;
/// The version and the value of a digest.
const DIGEST_BYTES: usize = 12;

/// A transaction.
#[derive(Debug)]
pub struct Txn {
    pub(super) session: i64,
    pub zxid: Zxid,
    pub(super) time_ms: i64,
    /// None if the request failed.
    pub(super) changes: Vec<Change>,
    /// The digest of the tree after it.
    pub digest: Option<u64>,
}

/// What a transaction does.
#[derive(Debug)]
pub(super) enum Change {
    Create(Create),
    Delete {
        path: Box<str>,
    },
    SetData {
        path: Box<str>,
        data: Option<Box<[u8]>>,
        version: i32,
    },
    SetAcl {
        path: Box<str>,
        acl: AclList,
        version: i32,
    },
    OpenSession {
        timeout_ms: i32,
    },
    /// From 3.6 on it lists the ephemerals.
    CloseSession {
        paths: Vec<Box<str>>,
    },
}

/// A new znode.
#[derive(Debug)]
pub(super) struct Create {
    pub(super) path: Box<str>,
    pub(super) data: Option<Box<[u8]>>,
    pub(super) acl: AclList,
    pub(super) owner: i64,
    /// None means one more than before, as in 3.3.
    pub(super) parent_cversion: Option<i32>,
}

/// The number of a transaction within its epoch.
pub(super) fn count_of(zxid: Zxid) -> i64 {
    zxid.0 & 0xffff_ffff
}

impl Txn {
    /// Whether it changes nothing, as when its request failed.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Whether it is a change that only a connected client causes. The leader itself closes sessions and deletes containers.
    pub fn is_client_write(&self) -> bool {
        self.session != 0 && self.changes.iter().any(|change| !matches!(change, Change::CloseSession { .. }))
    }

    /// Whether it is the next one in the epoch of another, or the first in a later epoch.
    pub fn follows(&self, last: Zxid) -> bool {
        self.zxid.0.wrapping_sub(1) == last.0
            || (self.zxid.0 >> 32 > last.0 >> 32 && count_of(self.zxid) == 1)
    }

    /// Decodes an entry whose checksum has been verified.
    pub fn decode(bytes: &[u8]) -> Parsed<Txn> {
        Txn::read(&mut Input(bytes)).map_err(|error| match error {
            FormatError::Cut => damaged("a transaction is truncated"),
            other => other,
        })
    }

    fn read(input: &mut Input<&[u8]>) -> Parsed<Txn> {
        let (session, _cxid, zxid, time_ms) =
            (input.long()?, input.int()?, Zxid(input.long()?), input.long()?);
        let changes = match input.int()? {
            MULTI => multi(input, session)?,
            kind => change(input, kind, session)?.into_iter().collect(),
        };
        let digest = match input.0.len() {
            0 => None,
            DIGEST_BYTES => (input.int()? == DIGEST_VERSION).then_some(input.long()? as u64),
            more => {
                return Err(damaged(format!("transaction {zxid} has {more} trailing bytes")));
            }
        };
        Ok(Txn { session, zxid, time_ms, changes, digest })
    }
}

/// A multi with an error among its parts does nothing.
fn multi(input: &mut Input<&[u8]>, session: i64) -> Parsed<Vec<Change>> {
    let mut parts = Vec::new();
    for _ in 0..input.count()? {
        parts.push((input.int()?, input.buffer()?.unwrap_or_default()));
    }
    if parts.iter().any(|(kind, _)| *kind == ERROR) {
        return Ok(Vec::new());
    }
    parts
        .iter()
        .filter_map(|(kind, bytes)| change(&mut Input(&bytes[..]), *kind, session).transpose())
        .collect()
}

fn change(input: &mut Input<&[u8]>, kind: i32, session: i64) -> Parsed<Option<Change>> {
    Ok(Some(match kind {
        CREATE | CREATE_2 | CREATE_CONTAINER | CREATE_TTL => Change::Create(create(input, kind, session)?),
        DELETE | DELETE_CONTAINER => Change::Delete { path: input.text()? },
        SET_DATA | RECONFIG => {
            Change::SetData { path: input.text()?, data: input.buffer()?, version: input.int()? }
        }
        SET_ACL => Change::SetAcl { path: input.text()?, acl: input.acl()?, version: input.int()? },
        CREATE_SESSION => Change::OpenSession { timeout_ms: input.int()? },
        CLOSE_SESSION => Change::CloseSession { paths: ephemerals(input)? },
        CHECK => return input.text().and_then(|_| input.int()).map(|_| None),
        ERROR => return input.int().map(|_| None),
        unknown => {
            return Err(damaged(format!("it contains a transaction of unknown type {unknown}")));
        }
    }))
}

fn create(input: &mut Input<&[u8]>, kind: i32, session: i64) -> Parsed<Create> {
    let (path, data, acl) = (input.text()?, input.buffer()?, input.acl()?);
    let is_ephemeral = matches!(kind, CREATE | CREATE_2) && input.array::<1>()? != [0];
    let parent_cversion = if input.0.is_empty() { -1 } else { input.int()? };
    let owner = match kind {
        CREATE_CONTAINER => Owner::Container.to_raw(),
        CREATE_TTL => Owner::Ttl(input.long()? & TTL_MS_MAX).to_raw(),
        _ if is_ephemeral => session,
        _ => 0,
    };
    Ok(Create { path, data, acl, owner, parent_cversion: Some(parent_cversion).filter(|known| *known != -1) })
}

/// The list can be switched off while digests are on. No list of two paths is as short as a digest, whose version is 2.
fn ephemerals(input: &mut Input<&[u8]>) -> Parsed<Vec<Box<str>>> {
    let is_digest = input.0.len() == DIGEST_BYTES && input.0.starts_with(&DIGEST_VERSION.to_be_bytes());
    if input.0.is_empty() || is_digest {
        return Ok(Vec::new());
    }
    (0..input.count()?).map(|_| input.text()).collect()
}
