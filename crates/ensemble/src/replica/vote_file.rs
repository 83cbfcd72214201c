//! The `quorum-state` file, the only durable state that is not a record batch. It has Kafka's format (`QuorumStateData` version
//! 1, JSON).
//!
//! The additional field `copy` repeats the values, so that a flipped bit cannot make a node vote twice. Older versions ignore it.
use base::Disk;
use quorum::{ReplicaId, VoteState};
use serde_json::{Value, json};
use std::io;
use std::path::Path;
use uuid::Uuid;

/// The file's name in the log directory.
pub(crate) const NAME: &str = "quorum-state";
/// The maximum file size.
const BYTES_MAX: u64 = 64 << 10;

/// Makes a vote durable.
pub(crate) fn store(disk: &dyn Disk, path: &Path, vote: &VoteState) -> io::Result<()> {
    let text = json!({
        "leaderId": vote.leader.unwrap_or(-1),
        "leaderEpoch": vote.epoch,
        "votedId": vote.voted_for.map_or(-1, |replica| replica.id),
        "votedDirectoryId": vote.voted_for.map(|replica| replica.directory).unwrap_or_default().to_string(),
        "data_version": 1,
        "copy": copy_of(vote),
    });
    disk.write_file_atomic(path, text.to_string().as_bytes())
}

fn copy_of(vote: &VoteState) -> Value {
    json!([
        vote.epoch,
        vote.leader,
        vote.voted_for.map(|replica| (replica.id, replica.directory.to_string()))
    ])
}

/// Reads the vote. Returns `None` on a node's first start.
pub(crate) fn load(disk: &dyn Disk, path: &Path) -> io::Result<Option<VoteState>> {
    if !disk.exists(path) {
        return Ok(None);
    }
    let bad = |what: &str| io::Error::new(io::ErrorKind::InvalidData, format!("{}: {what}", path.display()));
    let content = disk.read_file(path, BYTES_MAX)?;
    let value: Value = serde_json::from_slice(&content).map_err(|error| bad(&error.to_string()))?;
    let number =
        |name: &str| value.get(name).and_then(Value::as_i64).and_then(|number| i32::try_from(number).ok());
    let epoch = number("leaderEpoch").ok_or_else(|| bad("leaderEpoch is missing"))?;
    let directory =
        value.get("votedDirectoryId").and_then(Value::as_str).and_then(|text| Uuid::parse_str(text).ok());
    let voted_for = number("votedId")
        .filter(|id| *id >= 0)
        .map(|id| ReplicaId { id, directory: directory.unwrap_or_default() });
    let vote = VoteState { epoch, voted_for, leader: number("leaderId").filter(|id| *id >= 0) };
    if value.get("copy").is_some_and(|copy| *copy != copy_of(&vote)) {
        return Err(bad(
            "the file is corrupt; delete it. Unless this node is the only voter, also delete the line directory.id from meta.properties, so that it rejoins as a new voter with its data",
        ));
    }
    Ok(Some(vote))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flipped_bit_never_yields_another_vote() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, path) = (base::SystemDisk, dir.path().join(NAME));
        let vote = VoteState {
            epoch: 7,
            voted_for: Some(ReplicaId { id: 2, directory: Uuid::from_u128(5) }),
            leader: Some(2),
        };
        store(&disk, &path, &vote).unwrap();
        assert_eq!(load(&disk, &path).unwrap().as_ref(), Some(&vote));
        let whole = std::fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            std::fs::write(&path, flipped).unwrap();
            assert!(load(&disk, &path).ok().is_none_or(|loaded| loaded.as_ref() == Some(&vote)), "byte {at}");
        }
    }
}
