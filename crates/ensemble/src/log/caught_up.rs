//! The position at which this disk caught up with a leader: the file `.zoolog_caught_up`. See [`quorum::Start::caught_up_at`].
//!
//! Invariant: the file names its replica, so it does not apply to a copy on another node.
use super::duplicated;
use base::Disk;
use quorum::{LogOffset, ReplicaId};
use std::io;
use std::path::Path;

const FILE: &str = ".zoolog_caught_up";
/// The file holds a node ID, a directory ID, an offset and an epoch, each written twice so that corruption is detected.
const BYTES_MAX: u64 = 256;

/// Durably records that `replica` has caught up at `position`.
pub(crate) fn store(disk: &dyn Disk, dir: &Path, replica: ReplicaId, position: LogOffset) -> io::Result<()> {
    let text = duplicated::encode(&format!("{}{} {}", prefix(replica), position.offset, position.epoch));
    disk.write_file_atomic(&dir.join(FILE), text.as_bytes())
}

/// What [`store`] has recorded for this replica. An unreadable or corrupt file is no evidence; the replica rewrites it when it catches up.
pub(crate) fn load(disk: &dyn Disk, dir: &Path, replica: ReplicaId) -> Option<LogOffset> {
    let path = Some(dir.join(FILE)).filter(|path| disk.exists(path))?;
    let line = duplicated::read(disk, &path, BYTES_MAX)?;
    let (offset, epoch) = line.strip_prefix(&prefix(replica))?.split_once(' ')?;
    Some(LogOffset::new(offset.parse().ok()?, epoch.parse().ok()?))
}

fn prefix(replica: ReplicaId) -> String {
    format!("{} {} ", replica.id, replica.directory)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::World;
    use uuid::Uuid;

    #[test]
    fn a_position_applies_only_to_its_replica_and_only_if_the_file_is_intact() {
        let directory = tempfile::tempdir().unwrap();
        let world = World::system();
        let (disk, dir) = (&*world.disk, directory.path());
        let own = ReplicaId::new(i32::MAX, Uuid::from_u128(7));
        assert_eq!(load(disk, dir, own), None);
        let position = LogOffset::new(i64::MAX, i32::MAX);
        store(disk, dir, own, position).unwrap();
        assert_eq!(load(disk, dir, own), Some(position));
        assert_eq!(load(disk, dir, ReplicaId::new(1, own.directory)), None);
        assert_eq!(load(disk, dir, ReplicaId::new(own.id, Uuid::from_u128(8))), None);
        let content = std::fs::read(dir.join(FILE)).unwrap();
        for at in 0..content.len() {
            std::fs::write(dir.join(FILE), &content[..at]).unwrap();
            assert_eq!(load(disk, dir, own), None, "{at} bytes");
            for bit in 0..8 {
                let mut flipped = content.clone();
                flipped[at] ^= 1 << bit;
                std::fs::write(dir.join(FILE), flipped).unwrap();
                assert_eq!(load(disk, dir, own), None, "bit {bit} of byte {at} is flipped");
            }
        }
    }
}
