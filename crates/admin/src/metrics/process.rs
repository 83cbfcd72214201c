//! Process metrics from the kernel.
use super::exposition::{Exposition, Kind};
use base::{Disk, OpenMode, World};
use std::path::Path;

/// The maximum number of bytes read from a `/proc` file.
const FILE_BYTES_MAX: usize = 4096;
/// The clock ticks per second in which Linux reports CPU time (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;
/// The index of the user CPU time in `/proc/self/stat`, counted after the name. The system CPU time follows it.
const USER_TIME: usize = 11;
/// The kernel reports memory in KiB.
const KIB: u64 = 1024;

pub(super) fn put(out: &mut Exposition, world: &World, begun_ms: u64) {
    let disk = &*world.disk;
    let stat = read(disk, "/proc/self/stat");
    // The name may contain any character, including spaces and parentheses.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |at: usize| fields.get(at).and_then(|text| text.parse::<f64>().ok()).unwrap_or(0.0);
    let seconds = (ticks(USER_TIME) + ticks(USER_TIME + 1)) / TICKS_PER_SECOND;
    out.one(Kind::Counter, "process_cpu_seconds_total", seconds);
    let resident = number_after(&read(disk, "/proc/self/status"), "VmRSS:").unwrap_or(0) * KIB;
    out.one(Kind::Gauge, "process_resident_memory_bytes", resident);
    out.one(Kind::Gauge, "zoolog_memory_budget_bytes", world.memory.limit());
    out.one(Kind::Gauge, "zoolog_memory_budget_used_bytes", world.memory.used());
    out.one(
        Kind::Counter,
        "zoolog_memory_budget_closed_connections_total",
        world.memory.closed_connections(),
    );
    out.one(Kind::Gauge, "process_open_fds", zookeeper::open_files(disk));
    let most = number_after(&read(disk, "/proc/self/limits"), "Max open files").unwrap_or(0);
    out.one(Kind::Gauge, "process_max_fds", most);
    let up_ms = world.clock.monotonic_ms().saturating_sub(begun_ms);
    let begun = world.clock.wall_ms() - up_ms.cast_signed();
    out.one(Kind::Gauge, "process_start_time_seconds", begun as f64 / 1000.0);
    let io = read(disk, "/proc/self/io");
    for (name, key) in [("read", "read_bytes:"), ("write", "write_bytes:")] {
        let name = format!("kafka_server_kafkaserver_linux_disk_{name}_bytes");
        out.one(Kind::Counter, &name, number_after(&io, key).unwrap_or(0));
    }
}

fn read(disk: &dyn Disk, path: &str) -> String {
    let content = disk.open(Path::new(path), OpenMode::Read).and_then(|file| {
        let mut content = vec![0; FILE_BYTES_MAX];
        let length = file.read_at(&mut content, 0)?;
        content.truncate(length);
        Ok(content)
    });
    String::from_utf8_lossy(&content.unwrap_or_default()).into_owned()
}

/// The first number after a line's prefix.
fn number_after(text: &str, key: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(key))?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_metrics_are_nonzero() {
        let mut out = Exposition::default();
        put(&mut out, &World::system(), 0);
        let text = out.into_text();
        for name in ["process_resident_memory_bytes", "process_open_fds", "process_max_fds"] {
            let value = number_after(&text, &format!("{name} ")).expect("a number");
            assert!(value > 0, "{name} in {text}");
        }
    }
}
