//! `conf`, `dirs` and `envi`: the server's configuration and environment.
use super::text::put;
use crate::frontend::{Frontend, VERSION};
use base::{Disk, OpenMode};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

/// The maximum depth of subdirectories whose sizes are summed.
const DIR_DEPTH_MAX: usize = 2;
/// The maximum number of bytes read from a kernel pseudo-file.
const KERNEL_FILE_BYTES_MAX: usize = 4096;
/// The only election algorithm in ZooKeeper since 3.6. Tools expect its number.
const ELECTION_ALGORITHM: u8 = 3;
/// What Java prints for an unset property. JVM properties are listed for scripts that look for them.
const NOT_AVAILABLE: &str = "<NA>";

/// `conf`.
pub(crate) async fn configuration(frontend: &Arc<Frontend>) -> String {
    let size = data_bytes(frontend).await;
    let config = &frontend.config;
    let backlog = config.client_port_listen_backlog.map_or(-1, i64::from);
    let mut text = String::new();
    let port = |address: Option<SocketAddr>| address.map_or(-1, |address| i32::from(address.port()));
    let addresses = frontend.addresses();
    put!(text, "clientPort={}\nsecureClientPort={}\n", port(addresses.client), port(addresses.secure));
    let ensemble = frontend.ensemble.config();
    let dir = ensemble.dir.display();
    put!(text, "dataDir={dir}\ndataDirSize={size}\n");
    put!(text, "dataLogDir={dir}\ndataLogSize={size}\n");
    put!(text, "tickTime={}\nmaxClientCnxns={}\n", ensemble.tick_ms, config.max_client_cnxns);
    put!(text, "minSessionTimeout={}\n", ensemble.session_timeout_min_ms);
    put!(text, "maxSessionTimeout={}\n", ensemble.session_timeout_max_ms);
    put!(text, "clientPortListenBacklog={backlog}\nserverId={}\n", ensemble.node_id);
    if let Some(quorum) = &config.quorum {
        put!(text, "initLimit={}\nsyncLimit={}\n", quorum.init_limit, quorum.sync_limit);
        put!(text, "electionAlg={ELECTION_ALGORITHM}\nelectionPort={}\n", quorum.election_port);
        put!(text, "quorumPort={}\npeerType={}\n", quorum.quorum_port, u8::from(frontend.is_observer()));
        let shown = frontend.ensemble.read(|view| view.tree().get(tree::CONFIG)?.data().map(<[u8]>::to_vec));
        let shown = shown.filter(|shown| !shown.is_empty());
        let membership = shown.map(|shown| String::from_utf8_lossy(&shown).into_owned());
        put!(text, "membership: \n{}", membership.as_ref().unwrap_or(&quorum.membership));
    }
    text
}

/// `dirs`.
pub(super) async fn dir_sizes(frontend: &Arc<Frontend>) -> String {
    let size = data_bytes(frontend).await;
    format!("datadir_size: {size}\nlogdir_size: {size}\n")
}

/// `envi`.
pub(crate) fn environment(disk: &dyn Disk) -> String {
    let variable = |name: &str| std::env::var(name).unwrap_or_else(|_| NOT_AVAILABLE.to_owned());
    let here =
        std::env::current_dir().map_or_else(|_| NOT_AVAILABLE.to_owned(), |path| path.display().to_string());
    let kernel = |path: &str| kernel_file(disk, path).unwrap_or_else(|| NOT_AVAILABLE.to_owned());
    let mut text = String::from("Environment:\n");
    put!(text, "zookeeper.version={VERSION}\n");
    put!(text, "host.name={}\n", kernel("/proc/sys/kernel/hostname"));
    for property in ["version", "vendor", "home", "class.path", "library.path"] {
        put!(text, "java.{property}={NOT_AVAILABLE}\n");
    }
    put!(text, "java.io.tmpdir={}\njava.compiler={NOT_AVAILABLE}\n", std::env::temp_dir().display());
    put!(text, "os.name={}\nos.arch={}\n", os_name(), os_architecture());
    put!(text, "os.version={}\n", kernel("/proc/sys/kernel/osrelease"));
    put!(text, "user.name={}\nuser.home={}\nuser.dir={here}\n", variable("USER"), variable("HOME"));
    text
}

/// Reads a short kernel pseudo-file, whose length is not known in advance.
pub(super) fn kernel_file(disk: &dyn Disk, path: &str) -> Option<String> {
    let file = disk.open(Path::new(path), OpenMode::Read).ok()?;
    let mut content = vec![0; KERNEL_FILE_BYTES_MAX];
    let length = file.read_at(&mut content, 0).ok()?;
    content.truncate(length);
    Some(String::from_utf8_lossy(&content).trim().to_owned())
}

/// The operating system's name as Java reports it.
fn os_name() -> &'static str {
    match std::env::consts::OS {
        "linux" => "Linux",
        "macos" => "Mac OS X",
        other => other,
    }
}

/// The CPU architecture as Java reports it.
fn os_architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        other => other,
    }
}

/// The size of the data directory, which holds both the snapshots and the log.
pub(crate) async fn data_bytes(frontend: &Arc<Frontend>) -> u64 {
    let frontend = frontend.clone();
    let size = tokio::task::spawn_blocking(move || {
        dir_size(frontend.world.disk.as_ref(), &frontend.ensemble.config().dir, DIR_DEPTH_MAX)
    });
    size.await.unwrap_or_default()
}

/// Sums the file sizes in a directory. A file that is deleted concurrently counts as empty.
fn dir_size(disk: &dyn Disk, dir: &Path, depth: usize) -> u64 {
    let Ok(entries) = disk.read_dir(dir) else { return 0 };
    let sizes = entries.iter().map(|entry| match (entry.is_dir, depth) {
        (true, 0) => 0,
        (true, depth) => dir_size(disk, &entry.path, depth - 1),
        (false, _) => disk.open(&entry.path, OpenMode::Read).and_then(|file| file.length()).unwrap_or(0),
    });
    sizes.sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::SystemDisk;

    #[test]
    fn directory_sizes_include_files_in_subdirectories() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        std::fs::create_dir(dir.path().join("sub")).expect("a subfolder");
        std::fs::write(dir.path().join("a"), [0; 10]).expect("a file");
        std::fs::write(dir.path().join("sub/b"), [0; 100]).expect("a file");
        assert_eq!(dir_size(&SystemDisk, dir.path(), DIR_DEPTH_MAX), 110);
        assert_eq!(dir_size(&SystemDisk, dir.path(), 0), 10);
        assert_eq!(dir_size(&SystemDisk, &dir.path().join("nothing"), DIR_DEPTH_MAX), 0);
    }
}
