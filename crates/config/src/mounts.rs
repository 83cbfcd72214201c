//! Finds data directories on volumes that `/etc/fstab` lists but that are not mounted.
//!
//! Such a directory looks new, so a node would start an empty cluster in it, or fill the root file system with replicas.
use std::path::{Path, PathBuf};

/// The mount points that are configured but absent. A host without these files, such as a container, has none.
pub(crate) fn unmounted() -> Vec<PathBuf> {
    let read = |path| std::fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    match (read("/etc/fstab"), read("/proc/self/mounts")) {
        (Ok(fstab), Ok(mounts)) => missing(&fstab, &mounts),
        _ => Vec::new(),
    }
}

/// The mount point among `unmounted` below which a directory is.
pub(crate) fn volume_of<'a>(dir: &Path, unmounted: &'a [PathBuf]) -> Option<&'a PathBuf> {
    let dir = resolved(&crate::absolute(dir));
    unmounted.iter().find(|point| dir.starts_with(point))
}

/// Both files have the format of fstab(5).
fn missing(fstab: &str, mounts: &str) -> Vec<PathBuf> {
    let mounted: Vec<PathBuf> = mount_points(mounts).collect();
    let configured = mount_points(fstab).map(|point| resolved(&point));
    // In a chroot, the root is not a mount point.
    configured.filter(|point| point.parent().is_some() && !mounted.contains(point)).collect()
}

fn mount_points(table: &str) -> impl Iterator<Item = PathBuf> {
    let entries = table.lines().filter(|line| !line.trim_start().starts_with('#'));
    let points = entries.filter_map(|line| line.split_whitespace().nth(1)).filter(|it| it.starts_with('/'));
    points.map(|it| it.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\").into())
}

/// Follows the symbolic links in the part of a path that exists.
fn resolved(path: &Path) -> PathBuf {
    let real = |base: &Path| Some(base.canonicalize().ok()?.join(path.strip_prefix(base).ok()?));
    path.ancestors().find_map(real).unwrap_or_else(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_on_an_unmounted_volume_only_below_an_absent_entry() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().canonicalize().unwrap();
        std::fs::create_dir(root.join("data 1")).unwrap();
        std::os::unix::fs::symlink(root.join("data 1"), root.join("link")).unwrap();
        let name = root.display();
        let fstab = format!(
            "UUID=1 / ext4 defaults 0 1\n/swap none swap sw 0 0\n # /dev/d {name}/old xfs defaults\n\
             /dev/b\t{name}/data\\0401 xfs nofail 0 2\n/dev/c {name}/mounted/ xfs defaults 0 2\n"
        );
        let unmounted = missing(&fstab, &format!("/dev/c {name}/mounted xfs rw 0 0\n"));
        assert_eq!(unmounted, [root.join("data 1")]);
        for (dir, expected) in [
            ("data 1", true),
            ("data 1/a/b", true),
            ("link/a", true),
            ("data 10", false),
            ("mounted/a", false),
        ] {
            assert_eq!(volume_of(&root.join(dir), &unmounted).is_some(), expected, "{dir}");
        }
    }
}
