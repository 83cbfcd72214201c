//! The tables that the listener keeps in memory for lookups. The first lookup loads a table, and a task then follows its topic.
//!
//! Invariants: each user has a separate copy, which is read with that user's login, so it ends with the permission to read the topic.
//! A copy is used only if it was complete, and its definition current, a few seconds ago. The memory of all copies is bounded.
use super::messages::{Column, cells, put_cell};
use super::types;
use super::upstream::{Login, Upstream};
use super::value::Value;
use crate::catalog::Catalog;
use crate::output::note;
use crate::table::{Keeps, Table};
use crate::{CLIENT_ID, topic};
use anyhow::{Result, ensure};
use bytes::{BufMut as _, BytesMut};
use client::kafka::{Fetched, Isolation, Kafka, Reader, Span, partition_of};
use rows::{Decoded, Decoder};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How often a copy is compared with the end of its topic, and the age at which it is no longer used.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const AGE_MAX: Duration = Duration::from_secs(5);
/// How long an unused copy is kept, and how long one that cannot be kept is not tried again.
const IDLE_MAX: Duration = Duration::from_secs(600);
/// How long it is remembered that a name is not a table.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The most copies, each of which has a ZooKeeper session, and the most names that are remembered.
const COPIES_MAX: usize = 32;
const NAMES_MAX: usize = 1024;
/// How many combinations of columns are indexed in one copy.
const INDEXES_MAX: usize = 4;
/// The memory of a row besides its key and values, and that of an index entry.
const ROW_BYTES: usize = 144;
const ENTRY_BYTES: usize = 32;

/// The memory that is left for all copies.
type Budget = Rc<Cell<isize>>;

/// The rows of one combination of columns, as the hash of their values and their position.
type Index = (Vec<usize>, BTreeSet<(u64, u32)>);

/// The current rows of a table.
pub(super) struct Contents {
    /// The columns of `*`.
    pub(super) columns: Rc<[Column]>,
    /// In the binary format of a DataRow. A deleted row is empty.
    rows: Vec<Box<[u8]>>,
    free: Vec<u32>,
    /// The position of each record key.
    positions: HashMap<Box<[u8]>, u32>,
    /// The rows with values that do not match their types, which a query handles in its own way.
    invalid: BTreeSet<u32>,
    indexes: Vec<Index>,
    hasher: RandomState,
    budget: Budget,
    bytes: isize,
}

/// Some values of a row, in the same format.
fn key_of(row: &[u8], columns: &[usize]) -> Vec<u8> {
    let mut key = Vec::new();
    for cell in columns.iter().map(|at| cells(row).nth(*at).flatten()) {
        key.put_i32(cell.map_or(-1, |it| it.len() as i32));
        key.put_slice(cell.unwrap_or_default());
    }
    key
}

impl Contents {
    fn charge(&mut self, bytes: usize, sign: isize) {
        self.bytes += sign * bytes as isize;
        self.budget.set(self.budget.get() - sign * bytes as isize);
    }

    /// Sets or deletes the row of a key.
    fn put(&mut self, key: &[u8], row: Option<(&[u8], bool)>) {
        let overhead = key.len() + ROW_BYTES + ENTRY_BYTES * self.indexes.len();
        if let Some(at) = self.positions.remove(key) {
            let former = std::mem::take(&mut self.rows[at as usize]);
            for (columns, entries) in &mut self.indexes {
                entries.remove(&(self.hasher.hash_one(&key_of(&former, columns)[..]), at));
            }
            self.invalid.remove(&at);
            self.free.push(at);
            self.charge(overhead + former.len(), -1);
        }
        let Some((row, is_invalid)) = row else { return };
        let at = self.free.pop().unwrap_or_else(|| {
            self.rows.push(Box::default());
            self.rows.len() as u32 - 1
        });
        for (columns, entries) in &mut self.indexes {
            entries.insert((self.hasher.hash_one(&key_of(row, columns)[..]), at));
        }
        self.rows[at as usize] = row.into();
        self.positions.insert(key.into(), at);
        self.invalid.extend(is_invalid.then_some(at));
        self.charge(overhead + row.len(), 1);
    }

    fn apply(
        &mut self,
        partition: i32,
        count: usize,
        Decoded { rows, origins, faults }: Decoded,
    ) -> Result<()> {
        let (values, mut row) =
            (rows.columns().iter().map(Value::all_of).collect::<Result<Vec<_>>>()?, BytesMut::new());
        for at in 0..rows.num_rows() {
            let record = origins.get(at as u32);
            let Some(key) = record.key else { continue };
            // Otherwise a key could be in several partitions.
            ensure!(
                partition_of(key, count as u32) == partition as u32,
                "its keys are not partitioned as by Java's producer"
            );
            row.clear();
            for (column, values) in self.columns.iter().zip(&values) {
                put_cell(&values[at], column.oid, true, &mut row)?;
            }
            let is_invalid = faults.binary_search_by_key(&at, |it| it.row).is_ok();
            self.put(key, (!record.is_tombstone).then_some((&row[..], is_invalid)));
            ensure!(self.budget.get() >= 0, "the tables need more than half of --max-memory");
        }
        Ok(())
    }

    /// The rows whose values in some columns are `key`. The first call for these columns builds their index.
    pub(super) fn find<'a>(
        &'a mut self,
        columns: &'a [usize],
        key: &'a [u8],
    ) -> Option<impl Iterator<Item = &'a [u8]>> {
        self.invalid.is_empty().then_some(())?;
        if self.indexes.iter().all(|it| it.0 != columns) {
            let bytes = ENTRY_BYTES * self.positions.len();
            (self.indexes.len() < INDEXES_MAX && bytes as isize <= self.budget.get()).then_some(())?;
            let entry =
                |at: &u32| (self.hasher.hash_one(&key_of(&self.rows[*at as usize], columns)[..]), *at);
            let entries = self.positions.values().map(entry).collect();
            self.indexes.push((columns.to_vec(), entries));
            self.charge(bytes, 1);
        }
        let (contents, hash) = (&*self, self.hasher.hash_one(key));
        let (_, entries) = contents.indexes.iter().find(|it| it.0 == columns)?;
        let rows = entries.range((hash, 0)..=(hash, u32::MAX)).map(move |it| &*contents.rows[it.1 as usize]);
        Some(rows.filter(move |row| key_of(row, columns) == key))
    }
}

impl Drop for Contents {
    fn drop(&mut self) {
        self.budget.set(self.budget.get() + self.bytes);
    }
}

/// One name for one user.
pub(super) struct Slot {
    pub(super) contents: RefCell<Option<Contents>>,
    /// A time at which everything was committed that the copy has. None while it is loaded.
    complete_at: Cell<Option<Instant>>,
    has_ended: Cell<bool>,
    used_at: Cell<Instant>,
    /// Signals a change of `complete_at` or `has_ended`.
    changed: Notify,
    /// Requests a check before it is due.
    wanted: Notify,
}

pub(super) struct Tables {
    upstream: Rc<Upstream>,
    budget: Budget,
    /// By user and name.
    slots: RefCell<HashMap<(String, String), Rc<Slot>>>,
}

impl Tables {
    /// The copies get half of the memory of the process, or any amount if that is 0.
    pub(super) fn new(upstream: Rc<Upstream>, memory_mib: u64) -> Rc<Tables> {
        let bytes = isize::try_from(memory_mib.saturating_mul(1 << 19))
            .ok()
            .filter(|it| *it > 0)
            .unwrap_or(isize::MAX);
        Rc::new(Tables { upstream, budget: Rc::new(bytes.into()), slots: RefCell::default() })
    }

    fn slot(self: &Rc<Self>, login: Option<&Login>, name: &str) -> Option<Rc<Slot>> {
        let (key, mut slots) =
            ((login.map(|it| it.name.clone()).unwrap_or_default(), name.to_owned()), self.slots.borrow_mut());
        if let Some(slot) = slots.get(&key) {
            return Some(slot.clone());
        }
        (slots.len() < NAMES_MAX && slots.values().filter(|it| !it.has_ended.get()).count() < COPIES_MAX)
            .then_some(())?;
        let (contents, complete_at, has_ended, changed, wanted) = Default::default();
        let slot = Rc::new(Slot {
            contents,
            complete_at,
            has_ended,
            used_at: Instant::now().into(),
            changed,
            wanted,
        });
        slots.insert(key.clone(), slot.clone());
        tokio::task::spawn_local(self.clone().maintain(key, login.cloned(), slot.clone()));
        Some(slot)
    }

    /// The copy of a table, once it has everything that was committed before `since`. None if a query has to read the topic.
    pub(super) async fn get(
        self: &Rc<Self>,
        login: Option<&Login>,
        name: &str,
        since: Option<Instant>,
    ) -> Option<Rc<Slot>> {
        let slot = self.slot(login, name)?;
        while !slot.has_ended.get() {
            let now = Instant::now();
            slot.used_at.set(now);
            match slot.complete_at.get() {
                Some(time) if now - time < AGE_MAX && Some(time) >= since => return Some(slot),
                Some(_) => {
                    slot.wanted.notify_one();
                    timeout(AGE_MAX, slot.changed.notified()).await.ok()?;
                }
                None => slot.changed.notified().await,
            }
        }
        None
    }

    async fn maintain(self: Rc<Self>, key: (String, String), login: Option<Login>, slot: Rc<Slot>) {
        let mut pause = RETRY_PAUSE;
        // The query that runs instead reports any error of the cluster.
        if let Ok(mut catalog) = self.upstream.catalog(login.as_ref()).await {
            if let Ok(Some(reason)) = self.follow(&key.1, &slot, &mut catalog).await {
                note(&format!("lookups in {} read its whole topic, because {reason}", key.1));
                pause = IDLE_MAX;
            }
            slot.has_ended.set(true);
            catalog.tree.close().await;
        }
        slot.has_ended.set(true);
        slot.contents.take();
        slot.changed.notify_waiters();
        sleep(pause).await;
        self.slots.borrow_mut().remove(&key);
    }

    /// Keeps a copy for as long as it is used and valid. Returns the reason if the table cannot be kept in memory.
    async fn follow(&self, name: &str, slot: &Slot, catalog: &mut Catalog) -> Result<Option<anyhow::Error>> {
        let table = catalog
            .declared(name)
            .await?
            .filter(|it| it.keeps == Keeps::Table && !it.layout.fields.is_empty());
        let Some(table) = table else { return Ok(None) };
        // The last two columns are the whole value and the headers.
        let decoder =
            Decoder::new(&table.layout, &Vec::from_iter(0..table.layout.schema().fields().len() - 2))?
                .with_origins();
        let columns: Vec<_> =
            decoder.schema().fields().iter().map(|it| (it.name().clone(), it.data_type().clone())).collect();
        let (rows, free, positions, invalid, indexes, hasher) = Default::default();
        let (columns, budget) = (types::columns(&columns).into(), self.budget.clone());
        slot.contents.replace(Some(Contents {
            columns,
            rows,
            free,
            positions,
            invalid,
            indexes,
            hasher,
            budget,
            bytes: 0,
        }));
        let (identity, _) = identify(&catalog.kafka, &table.topic).await?;
        let (offsets, advanced) = (RefCell::new(identity.1.clone()), Notify::new());
        let spans =
            identity.1.iter().map(|(partition, from)| (*partition, Span { from: *from, until: None }));
        let mut reader = Reader::new(
            &catalog.kafka.with_own_connections(CLIENT_ID),
            &table.topic,
            spans.collect(),
            Isolation::Committed,
        );
        let registry = catalog.registry.clone();
        let reading = async {
            while let Some(Fetched { partition, offsets: read, batches }) = reader.next().await? {
                let decoded = registry.decode(&decoder, &table.topic, partition, &batches, &read).await?;
                let applied = slot
                    .contents
                    .borrow_mut()
                    .as_mut()
                    .map(|it| it.apply(partition, identity.1.len(), decoded));
                if let Some(Err(reason)) = applied {
                    return Ok(Some(reason));
                }
                offsets.borrow_mut().insert(partition, read.end);
                advanced.notify_waiters();
                // Lookups in other tables run between the fetches of a load.
                tokio::task::yield_now().await;
            }
            Ok(None)
        };
        tokio::select! {
            ended = reading => ended,
            ended = check(name, &table, &identity, slot, catalog, (&offsets, &advanced)) => ended.map(|()| None),
        }
    }
}

type Offsets = BTreeMap<i32, i64>;
/// The ID and the start offsets of a topic. If they change, a copy may have rows that the topic lacks.
type Identity = (kafka_wire::Uuid, Offsets);

/// The identity of a topic, and its end offsets.
async fn identify(kafka: &Kafka, topic: &str) -> Result<(Identity, Offsets)> {
    let (id, extent) =
        (kafka.cluster_with(&[topic]).await?.topic(topic)?.id, topic::extent(kafka, topic).await?);
    let (starts, ends) =
        extent.into_iter().map(|(partition, it)| ((partition, it.start), (partition, it.end))).unzip();
    Ok(((id, starts), ends))
}

/// Updates `complete_at`. Returns when the copy is unused or no longer valid.
async fn check(
    name: &str,
    table: &Table,
    identity: &Identity,
    slot: &Slot,
    catalog: &mut Catalog,
    (offsets, advanced): (&RefCell<Offsets>, &Notify),
) -> Result<()> {
    let mut target = None;
    while slot.used_at.get().elapsed() < IDLE_MAX {
        let (begun, due) = (Instant::now(), Instant::now() + CHECK_INTERVAL);
        let (current, ends) = identify(&catalog.kafka, &table.topic).await?;
        if current != *identity || catalog.declared(name).await?.as_ref() != Some(table) {
            break;
        }
        let (time, ends): &mut (Instant, Offsets) = target.get_or_insert((begun, ends));
        let catching_up = async {
            while ends.iter().any(|(partition, end)| offsets.borrow().get(partition) < Some(end)) {
                advanced.notified().await;
            }
        };
        if timeout(CHECK_INTERVAL, catching_up).await.is_err() {
            continue;
        }
        // After a long load, the first target is too old to be of use.
        if *time == begun || slot.complete_at.get().is_some() || time.elapsed() < AGE_MAX {
            slot.complete_at.set(Some(*time));
            slot.changed.notify_waiters();
            let _due_or_wanted = timeout_at(due, slot.wanted.notified()).await;
        }
        target = None;
    }
    Ok(())
}
