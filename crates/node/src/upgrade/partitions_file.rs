//! Replaces `.zoolog_partitions`, which has a zxid without a checksum, with the broker's [`PartitionsFile`].
//!
//! Version 0.4.0 writes both files, and the number in this one with a plus sign. Versions 0.2.0 and 0.3.0 write only this one, without
//! the sign, so such a number is the newer of the two.
use base::World;
use broker::PartitionsFile;
use std::io;
use std::path::Path;

const FILE: &str = ".zoolog_partitions";
/// The maximum size of a valid file.
const BYTES_MAX: u64 = 32;

pub(super) fn convert(world: &World, dir: &Path) -> io::Result<()> {
    let path = dir.join(FILE);
    if !world.disk.exists(&path) {
        return Ok(());
    }
    // Without a valid number, the broker relies on its checkpoints.
    let data = world.disk.read_file(&path, BYTES_MAX).unwrap_or_default();
    let (text, new) = (String::from_utf8_lossy(&data), PartitionsFile { world, dir });
    if let Ok(zxid) = text.trim().parse()
        && (text.starts_with('0') || new.read().is_none())
    {
        new.write(zxid)?;
    }
    world.disk.remove_file(&path)?;
    world.disk.sync_dir(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newer_zxid_is_kept_whatever_an_interrupted_conversion_has_left() {
        let (world, unsigned, signed) = (World::system(), format!("{:020}\n", 9), format!("{:+020}\n", 9));
        // The old file, the zxid and the length of the new file, and the result.
        for (old, new, expected) in [
            (&*unsigned, None, Some(9)),
            (&unsigned, Some((7, 30)), Some(9)),
            (&unsigned, Some((9, 0)), Some(9)),
            (&unsigned, Some((9, 12)), Some(9)),
            (&unsigned, Some((9, 30)), Some(9)),
            (&signed, Some((11, 30)), Some(11)),
            (&signed, Some((11, 12)), Some(9)),
            ("corrupt", Some((7, 30)), Some(7)),
            ("corrupt", None, None),
        ] {
            let temporary = tempfile::tempdir().unwrap();
            let dir = temporary.path();
            let file = PartitionsFile { world: &world, dir };
            std::fs::write(dir.join(FILE), old).unwrap();
            if let Some((zxid, length)) = new {
                file.write(zxid).unwrap();
                let written =
                    std::fs::File::options().write(true).open(dir.join(".zoolog_partitions_checked"));
                written.unwrap().set_len(length).unwrap();
            }
            for _ in 0..2 {
                convert(&world, dir).unwrap();
                assert_eq!((file.read(), dir.join(FILE).exists()), (expected, false), "{old:?} {new:?}");
            }
        }
    }
}
