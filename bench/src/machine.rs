//! Describes the benchmark host.
use std::fs;
use std::path::Path;

/// CPU, memory, kernel, file system.
pub(crate) fn describe(directory: &Path) -> String {
    let cpu = value("/proc/cpuinfo", "model name").unwrap_or_else(|| std::env::consts::ARCH.to_owned());
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let memory_kib = value("/proc/meminfo", "MemTotal")
        .and_then(|text| text.split(' ').next()?.parse::<u64>().ok())
        .unwrap_or_default();
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let congestion_control =
        fs::read_to_string("/proc/sys/net/ipv4/tcp_congestion_control").unwrap_or_default();
    format!(
        "{cpu}, {cores} cores, {} GiB of memory, Linux {}, data on {}, TCP congestion control {}",
        memory_kib >> 20,
        kernel.trim(),
        file_system(directory),
        congestion_control.trim()
    )
}

/// The value after `key` and a colon in a file of /proc.
fn value(path: &str, key: &str) -> Option<String> {
    let text = fs::read_to_string(path).ok()?;
    let line = text.lines().find(|line| line.starts_with(key))?;
    Some(line.split_once(':')?.1.trim().to_owned())
}

/// The type of the file system that a directory is on: of the longest mount point above it.
fn file_system(directory: &Path) -> String {
    let directory = fs::canonicalize(directory).unwrap_or_else(|_| directory.to_owned());
    let mounts = fs::read_to_string("/proc/mounts").unwrap_or_default();
    let fields = mounts.lines().map(|line| line.split(' ').collect::<Vec<_>>());
    let above = fields.filter(|fields| fields.len() > 2 && directory.starts_with(fields[1]));
    above
        .max_by_key(|fields| fields[1].len())
        .map_or("an unknown file system".to_owned(), |fields| fields[2].to_owned())
}
