//! Finds out how much memory the process may use.
use rustix::process::{Resource, getrlimit};
use std::path::Path;
use std::sync::OnceLock;

/// The lowest of the limits of the process's cgroup and its ancestors, of `ulimit -d` and of the host's memory, in bytes. It is read
/// once.
pub(crate) fn of_process() -> u64 {
    static LIMIT: OnceLock<u64> = OnceLock::new();
    *LIMIT.get_or_init(|| {
        let root = Path::new("/");
        let limits = [
            of_cgroups(root),
            getrlimit(Resource::Data).current,
            of_host(root),
            crate::sysctl::number(c"hw.memsize"),
        ];
        limits.into_iter().flatten().min().unwrap_or(u64::MAX)
    })
}

fn read(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

fn of_host(root: &Path) -> Option<u64> {
    let text = read(&root.join("proc/meminfo"))?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// A container may see the host's path of its cgroup, but has that cgroup mounted as the root. Missing directories are therefore
/// skipped.
fn of_cgroups(root: &Path) -> Option<u64> {
    let mut limits = Vec::new();
    for line in read(&root.join("proc/self/cgroup"))?.lines() {
        let Some((controllers, path)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':'))
        else {
            continue;
        };
        let (mount, files): (_, &[&str]) = match controllers {
            "" => ("sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => continue,
        };
        for cgroup in Path::new(path.trim_start_matches('/')).ancestors() {
            let dir = root.join(mount).join(cgroup);
            // The text `max` means that there is no limit.
            limits.extend(files.iter().filter_map(|file| read(&dir.join(file))?.trim().parse::<u64>().ok()));
        }
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(cgroup: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let files = files.iter().map(|(name, content)| (format!("sys/fs/cgroup/{name}"), *content));
        for (name, content) in files.chain([("proc/self/cgroup".to_owned(), cgroup)]) {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
        of_cgroups(root.path())
    }

    #[test]
    fn the_lowest_limit_of_a_cgroup_and_its_ancestors_applies() {
        assert_eq!(limit("0::/\n", &[("memory.max", "268435456\n")]), Some(256 << 20));
        assert_eq!(limit("0::/\n", &[("memory.max", "max\n"), ("memory.high", "max\n")]), None);
        let nested = [("a/memory.max", "700\n"), ("a/b/memory.max", "max\n"), ("other/memory.max", "1\n")];
        assert_eq!(limit("0::/a/b\n", &nested), Some(700));
        assert_eq!(limit("0::/a\n", &[("a/memory.max", "700\n"), ("a/memory.high", "600\n")]), Some(600));
    }

    #[test]
    fn a_container_with_cgroups_v1_has_its_cgroup_at_the_root() {
        let cgroup = "5:cpu,cpuacct:/docker/c0ffee\n4:memory:/docker/c0ffee\n0::/\n";
        assert_eq!(limit(cgroup, &[("memory/memory.limit_in_bytes", "536870912\n")]), Some(512 << 20));
    }
}
