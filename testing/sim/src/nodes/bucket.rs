//! An object store in memory that all nodes share, and its faults.
//!
//! Invariants: a write is atomic, and an acknowledged one is durable. A failed one may take effect, even after its
//! process has exited. Stored objects change only through [`SimBucket::set_objects`]; otherwise only responses are corrupted.
use super::mutant::Mutant;
use super::network::Network;
use super::random::SeededRandom;
use base::Mutex;
use bytes::Bytes;
use remote::{Bucket, BucketFuture, ObjectInfo, Part, RemoteError};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::mpsc;

/// The prefix of the segments' objects. Backups use others.
pub(super) const SEGMENTS: &str = "topics/";
/// How long after its failure a write may take effect.
const LATE_MS_MAX: u64 = 1_500;
/// After this time, a request that hangs fails.
const TIMEOUT: Duration = Duration::from_secs(120);

/// How the bucket treats requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Healthy,
    Slow,
    /// Requests fail, responses are lost or corrupt, and writes take effect late.
    Unreliable,
    /// Every request fails.
    Down,
    /// Requests get no response until the health changes.
    Hanging,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Success,
    Failure,
    LostResponse,
    /// A write takes effect late; a read returns other bytes.
    Anomaly,
}

enum Write {
    Put(String, Bytes),
    PutIfAbsent(String, Bytes),
    Delete(String),
}

/// The content of each object, and when it was written.
pub(super) type Objects = BTreeMap<String, (Bytes, u64)>;

struct State {
    rng: SeededRandom,
    health: Health,
    now_ms: u64,
    objects: Objects,
    late: Vec<(u64, Write)>,
    /// The objects that were deleted or replaced since the simulator last checked.
    removed: Vec<String>,
    record_reads: u64,
}

impl State {
    fn apply(&mut self, write: Write) {
        match write {
            Write::PutIfAbsent(key, _) if self.objects.contains_key(&key) => {}
            Write::Put(key, data) | Write::PutIfAbsent(key, data) => {
                self.removed.extend(self.objects.insert(key.clone(), (data, self.now_ms)).map(|_| key))
            }
            Write::Delete(key) => self.removed.extend(self.objects.remove(&key).map(|_| key)),
        }
    }
}

/// A handle of the bucket.
#[derive(Clone)]
pub(super) struct SimBucket {
    state: Arc<Mutex<State>>,
    network: Arc<Network>,
    /// How often this handle and its clones have tried to change segments or backups.
    changes: Arc<AtomicU64>,
}

impl std::fmt::Debug for SimBucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SimBucket")
    }
}

impl SimBucket {
    pub(super) fn new(rng: SeededRandom, network: Arc<Network>) -> SimBucket {
        let state = State {
            rng,
            health: Health::Healthy,
            now_ms: 0,
            objects: BTreeMap::new(),
            late: Vec::new(),
            removed: Vec::new(),
            record_reads: 0,
        };
        SimBucket { state: Arc::new(Mutex::new(state)), network, changes: Arc::default() }
    }

    /// A handle that counts its own changes.
    pub(super) fn for_client(&self) -> SimBucket {
        SimBucket { changes: Arc::default(), ..self.clone() }
    }

    pub(super) fn changes(&self) -> u64 {
        self.changes.load(Relaxed)
    }

    pub(super) fn objects(&self) -> Objects {
        self.state.lock().objects.clone()
    }

    /// Replaces the content, as a restore of the bucket or a failure of the store does.
    pub(super) fn set_objects(&self, objects: Objects) {
        self.state.lock().objects = objects;
    }

    pub(super) fn set_health(&self, health: Health) {
        if std::mem::replace(&mut self.state.lock().health, health) != health {
            self.network.note(format_args!("the bucket is {health:?}"));
        }
    }

    /// Applies the late writes that are due. Returns the keys that were deleted or replaced since the last call.
    pub(super) fn advance(&self, now_ms: u64) -> Vec<String> {
        let mut state = self.state.lock();
        state.now_ms = now_ms;
        let due: Vec<_> = state.late.extract_if(.., |(at_ms, _)| *at_ms <= now_ms).collect();
        due.into_iter().for_each(|(_, write)| state.apply(write));
        std::mem::take(&mut state.removed)
    }

    pub(super) fn has_late_writes(&self) -> bool {
        !self.state.lock().late.is_empty()
    }

    pub(super) fn object(&self, key: &str) -> Option<Bytes> {
        self.state.lock().objects.get(key).map(|(data, _)| data.clone())
    }

    /// The keys below [`SEGMENTS`], with the times of their writes.
    pub(super) fn segment_keys(&self) -> Vec<(String, u64)> {
        let state = self.state.lock();
        let objects = state.objects.iter().filter(|(key, _)| key.starts_with(SEGMENTS));
        objects.map(|(key, (_, at_ms))| (key.clone(), *at_ms)).collect()
    }

    /// How often records were downloaded.
    pub(super) fn record_reads(&self) -> u64 {
        self.state.lock().record_reads
    }

    /// The transfer of a request or a response.
    async fn transfer(&self) {
        loop {
            let limit_ms = match self.state.lock().health {
                Health::Healthy | Health::Down => 4,
                Health::Unreliable | Health::Hanging => 30,
                Health::Slow => 300,
            };
            let ms = self.state.lock().rng.between(1, limit_ms);
            tokio::time::sleep(Duration::from_millis(ms)).await;
            if self.state.lock().health != Health::Hanging {
                return;
            }
        }
    }

    /// The flag passed to `handle` is whether the outcome is [`Outcome::Anomaly`].
    async fn request<T>(
        self,
        name: String,
        handle: impl FnOnce(&mut State, bool) -> Result<T, RemoteError>,
    ) -> Result<T, RemoteError> {
        tokio::time::timeout(TIMEOUT, self.exchange(name, handle)).await.map_err(|_| unavailable())?
    }

    async fn exchange<T>(
        self,
        name: String,
        handle: impl FnOnce(&mut State, bool) -> Result<T, RemoteError>,
    ) -> Result<T, RemoteError> {
        self.transfer().await;
        let result = {
            let state = &mut *self.state.lock();
            let outcome = match state.health {
                Health::Down => Outcome::Failure,
                Health::Unreliable if state.rng.chance(400) => {
                    *state.rng.pick(&[Outcome::Failure, Outcome::LostResponse, Outcome::Anomaly])
                }
                _ => Outcome::Success,
            };
            self.network.note(format_args!("bucket: {name}: {outcome:?}"));
            match outcome {
                Outcome::Failure => Err(unavailable()),
                Outcome::LostResponse => handle(state, false).and(Err(unavailable())),
                _ => handle(state, outcome == Outcome::Anomaly),
            }
        };
        self.transfer().await;
        result
    }

    async fn write(self, name: String, writes: Vec<Write>) -> Result<(), RemoteError> {
        let is_of_data = |(Write::Put(key, _) | Write::PutIfAbsent(key, _) | Write::Delete(key)): &Write| {
            key.starts_with(SEGMENTS) || key.starts_with("backup/")
        };
        self.changes.fetch_add(writes.iter().any(is_of_data).into(), Relaxed);
        let handle = |state: &mut State, is_late| {
            for write in writes {
                match is_late {
                    true => state.late.push((state.now_ms + state.rng.below(LATE_MS_MAX), write)),
                    false => state.apply(write),
                }
            }
            if is_late { Err(unavailable()) } else { Ok(()) }
        };
        self.request(name, handle).await
    }
}

fn unavailable() -> RemoteError {
    RemoteError::Unavailable("the connection was reset".to_owned())
}

impl Bucket for SimBucket {
    fn put(&self, key: String, mut parts: mpsc::Receiver<Part>) -> BucketFuture<()> {
        let (bucket, mutant) = (self.clone(), self.network.mutant().filter(|_| key.starts_with(SEGMENTS)));
        Box::pin(async move {
            let (mut pieces, mut is_complete) = (Vec::new(), false);
            while !is_complete {
                let part = parts.recv().await.ok_or_else(unavailable)?;
                pieces.extend(part.data);
                is_complete = part.is_last;
            }
            let data = Bytes::from(pieces.concat());
            let data = mutant.and_then(|mutant| mutant.changed_object(&key, &data)).unwrap_or(data);
            let result = bucket.write(format!("put {key}"), vec![Write::Put(key, data)]).await;
            if mutant == Some(Mutant::FailedUploadCommitted) { Ok(()) } else { result }
        })
    }

    fn put_if_absent(&self, key: String, data: Bytes) -> BucketFuture<()> {
        Box::pin(self.clone().write(format!("create {key}"), vec![Write::PutIfAbsent(key, data)]))
    }

    fn get(&self, key: String, range: Range<u64>) -> BucketFuture<Bytes> {
        Box::pin(self.clone().request(format!("get {key}"), move |state, is_corrupt| {
            let Some((data, _)) = state.objects.get(&key) else { return Err(RemoteError::NotFound(key)) };
            let within = |position: u64| position.min(data.len() as u64) as usize;
            let mut data = data[within(range.start)..within(range.end)].to_vec();
            if is_corrupt && !data.is_empty() {
                // The CRC of a batch does not cover its first 17 bytes.
                let limit = *state.rng.pick(&[data.len().min(17), data.len()]);
                let at = state.rng.index(limit);
                match state.rng.chance(200) {
                    true => data.truncate(at),
                    false => data[at] ^= 1 << state.rng.below(8),
                }
            }
            state.record_reads += u64::from(key.starts_with(SEGMENTS) && key.ends_with(".log"));
            Ok(data.into())
        }))
    }

    fn list(&self, directory: String) -> BucketFuture<Vec<ObjectInfo>> {
        let is_hidden =
            self.network.mutant() == Some(Mutant::NoTombstones) && directory.starts_with("deleted");
        let prefix = format!("{directory}/");
        Box::pin(self.clone().request(format!("list {directory}"), move |state, _| {
            let found = state.objects.iter().filter(|(key, _)| key.starts_with(&prefix) && !is_hidden);
            // The bucket's clock is decades behind, so no object is protected from the sweep by its age.
            let mut objects: Vec<ObjectInfo> = found
                .map(|(key, (data, at_ms))| ObjectInfo {
                    key: key.clone(),
                    bytes: data.len() as u64,
                    modified_ms: *at_ms as i64,
                })
                .collect();
            objects.sort_by_cached_key(|_| state.rng.next());
            Ok(objects)
        }))
    }

    fn delete(&self, mut keys: Vec<String>) -> BucketFuture<()> {
        if self.network.mutant() == Some(Mutant::DeletionByBaseOffset) {
            let base = |key: &str| key.split('.').next().map(str::to_owned);
            let bases: Vec<_> = keys.iter().map(|key| base(key)).collect();
            keys.extend(
                self.segment_keys().into_iter().map(|(key, _)| key).filter(|key| bases.contains(&base(key))),
            );
        }
        Box::pin(
            self.clone().write(format!("delete {keys:?}"), keys.into_iter().map(Write::Delete).collect()),
        )
    }
}
