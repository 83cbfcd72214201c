//! The files that identify a data directory, and warnings about directories that the user is unlikely to have meant.
use super::diagnostic::Diagnostic;
use super::loading::Loading;
use std::path::{Path, PathBuf};

/// The file in `dataDir` that contains the node ID.
pub(crate) const MYID_FILE: &str = "myid";
/// The marker file with which ZooKeeper's zkServer-initialize.sh lets a server start without data.
pub(crate) const INITIALIZE_FILE: &str = "initialize";
/// A directory that has held a tree contains one of these: the log of `__znodes`, or what ZooKeeper's zkServer-initialize.sh
/// creates.
pub(crate) const HOLD_DATA: [&str; 2] = ["__znodes-0", "version-2"];

/// The keys that set a directory, and whether each takes a list.
const KEYS: [(&str, bool); 5] = [
    ("dataDir", false),
    ("dataLogDir", false),
    ("metadata.log.dir", false),
    ("log.dirs", true),
    ("log.dir", true),
];
const TEMPORARY: [&str; 5] = ["/tmp", "/var/tmp", "/dev/shm", "/run", "/var/run"];

impl Loading {
    /// `used` has the directories that the node writes to.
    pub(super) fn directory_warnings<'a>(&self, used: impl Iterator<Item = &'a PathBuf>) -> Vec<Diagnostic> {
        let (mut warnings, mut configured) = (Vec::new(), Vec::new());
        for entry in &self.entries {
            let Some((key, is_list)) =
                KEYS.iter().find(|(key, _)| *key == entry.key.trim_start_matches("zookeeper."))
            else {
                continue;
            };
            let mut warn = |text| warnings.push(Diagnostic { origin: Some(entry.origin.clone()), text });
            if entry.value.trim().is_empty() {
                warn(format!("{key} is empty and is ignored"));
            }
            let paths = entry.value.split(|c| *is_list && c == ',').map(str::trim_ascii);
            for path in paths.filter(|path| !path.is_empty()) {
                configured.extend(path.split(',').chain([path]).map(|it| Path::new(it.trim())));
                if let Some(reason) = path_warning(path) {
                    warn(format!("{key} stores data in {:?}: {reason}", absolute(Path::new(path))));
                }
            }
        }
        if let Some(default) =
            used.into_iter().find(|dir| self.has_files && !configured.contains(&dir.as_path()))
        {
            let text = format!(
                "neither dataDir nor log.dirs is set, so data is stored in {}, which depends on the working directory",
                absolute(default).display()
            );
            warnings.push(Diagnostic { origin: None, text });
        }
        warnings
    }
}

fn path_warning(path: &str) -> Option<&'static str> {
    let is_below = |parent: &&str| Path::new(path).starts_with(parent);
    Some(
        if path.contains('#')
            || path
                .split_whitespace()
                .skip(1)
                .any(|word| word.starts_with([';', '!']) || word.starts_with("//"))
        {
            "the comment is part of the path; put it on its own line"
        } else if path.contains(['"', '“', '”', '‘', '`']) || path.starts_with('\'') {
            "the quotes are part of the path; remove them"
        } else if path.starts_with('~') || path.contains(['$', '%', '{', '<', '*']) {
            "~, variables and placeholders are not expanded; write the full path"
        } else if matches!(path.as_bytes(), [_, b':', ..]) || path.contains('\\') || path.contains("://") {
            "this looks like a Windows path or a URL; write a local path"
        } else if path.contains([',', ';'])
            || path.contains(" /")
            || path.contains(":/")
            || path.starts_with('[')
        {
            "this is one path; only log.dirs takes a list, separated by commas"
        } else if path.starts_with('=')
            || path.contains(|c: char| {
                c.is_control() || (c.is_whitespace() && c != ' ') || "\u{200b}\u{feff}".contains(c)
            })
        {
            "the path contains a stray or invisible character; retype it"
        } else if TEMPORARY.iter().any(is_below) && !is_below(&"/run/media") {
            "a temporary directory can be emptied at a reboot or, with systemd's PrivateTmp, at each stop"
        } else {
            return None;
        },
    )
}

/// Makes a path absolute without accessing the disk. If that fails, the path is returned unchanged.
pub fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
