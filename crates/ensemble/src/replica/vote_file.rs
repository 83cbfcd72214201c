//! The `quorum-state` file, the only durable state that is not a record batch. It has Kafka's format (`QuorumStateData` version
//! 1, JSON).
//!
//! The additional field `copy` repeats the values, so that a flipped bit cannot make a node vote twice.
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
/// The directory ID goes first: a node that restarted with it and without the file could vote twice in one epoch.
const IF_CORRUPT: &str = "Unless this node is the only voter, first delete the line directory.id from meta.properties in the directory \
    that contains __znodes-0, so that the node rejoins as a new voter with its data. Then delete quorum-state and start the node";
const IF_UNREADABLE: &str = "Check its permissions and the disk, and start the node again. Do not delete the file, because the node could then vote twice";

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
    let corrupt = |reason: &str| {
        let message = format!("{}: the file is corrupt ({reason}). {IF_CORRUPT}", path.display());
        io::Error::new(io::ErrorKind::InvalidData, message)
    };
    let content = disk.read_file(path, BYTES_MAX).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => corrupt(&error.to_string()),
        kind => {
            let message = format!("{}: the file cannot be read ({error}). {IF_UNREADABLE}", path.display());
            io::Error::new(kind, message)
        }
    })?;
    let value: Value = serde_json::from_slice(&content).map_err(|error| corrupt(&error.to_string()))?;
    let number =
        |name: &str| value.get(name).and_then(Value::as_i64).and_then(|number| i32::try_from(number).ok());
    let epoch = number("leaderEpoch").ok_or_else(|| corrupt("leaderEpoch is missing or invalid"))?;
    let directory =
        value.get("votedDirectoryId").and_then(Value::as_str).and_then(|text| Uuid::parse_str(text).ok());
    let voted_for = number("votedId")
        .filter(|id| *id >= 0)
        .map(|id| ReplicaId { id, directory: directory.unwrap_or_default() });
    let vote = VoteState { epoch, voted_for, leader: number("leaderId").filter(|id| *id >= 0) };
    if value.get("copy").is_some_and(|copy| *copy != copy_of(&vote)) {
        return Err(corrupt("the vote differs from its copy"));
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

    #[test]
    fn every_error_has_the_path_and_the_next_step() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, path) = (base::SystemDisk, dir.path().join(NAME));
        let assert_error = |reason: &str, step: &str| {
            let message = load(&disk, &path).unwrap_err().to_string();
            assert!(message.starts_with(&path.display().to_string()), "{message}");
            assert!(message.contains(reason) && message.ends_with(step), "{message}");
        };
        let too_long = " ".repeat(BYTES_MAX as usize + 1);
        for (content, reason) in [
            ("", "EOF"),
            (r#"{"leaderEpoch";7}"#, "column"),
            (r#"{"leaderId":2}"#, "leaderEpoch is missing"),
            (r#"{"leaderEpoch":"7"}"#, "leaderEpoch is missing or invalid"),
            (r#"{"leaderEpoch":7,"copy":[6,null,null]}"#, "differs from its copy"),
            (too_long.as_str(), "exceeds the limit"),
        ] {
            std::fs::write(&path, content).unwrap();
            assert_error(reason, IF_CORRUPT);
        }
        // Unlike missing permissions, a directory also makes the read fail for root.
        std::fs::remove_file(&path).unwrap();
        std::fs::create_dir(&path).unwrap();
        assert_error("cannot be read", IF_UNREADABLE);
    }
}
