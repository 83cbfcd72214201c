//! Reads ZooKeeper's dynamic configuration: the file that `dynamicConfigFile` names, and a pending `.dynamic.next`.
//!
//! Invariant: nothing is written here, so `config check` changes no file. The binary's `membership` writes them.
use super::diagnostic::{Entry, Origin};
use super::directories::{HOLD_DATA, INITIALIZE_FILE, absolute};
use super::loading::Loading;
use super::member_files::PendingReconfig;
use super::node_config::NodeConfig;
use super::zoo::{ZooSettings, member_id};
use base::Disk;
use ensemble::{Members, Role};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Appends to the file name.
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn file_of(entry: &Entry) -> Option<PathBuf> {
    match &entry.origin {
        Origin::File { path, .. } => Some(absolute(Path::new(&**path))),
        _ => None,
    }
}

impl Loading {
    /// Adds the entries of the dynamic file, if there is one, and records which files list the members.
    pub(super) fn read_dynamic_file(&mut self, disk: &dyn Disk) {
        let is_pointer = |entry: &&Entry| entry.key == "dynamicConfigFile" && !entry.value.trim().is_empty();
        let Some(pointer) = self.entries.iter().find(is_pointer) else {
            let members = self.entries.iter().filter(|entry| member_id(&entry.key).is_some());
            let mut files: BTreeSet<Option<PathBuf>> = members.map(file_of).collect();
            self.member_files.static_file = files.pop_first().flatten().filter(|_| files.is_empty());
            return;
        };
        let path = PathBuf::from(pointer.value.trim());
        self.member_files.static_file = file_of(pointer);
        self.member_files.dynamic_file = Some(absolute(&path));
        let Some((name, properties)) =
            self.read_properties(disk, "dynamicConfigFile: the configuration file", &path)
        else {
            return;
        };
        // Scripts save the output of `config`, which ends with the version.
        let lines = properties.effective().filter(|property| property.key != "version");
        self.entries.extend(lines.map(|property| Entry {
            key: property.key.clone(),
            value: property.value.clone(),
            origin: Origin::File { path: name.clone(), lines: vec![property.line] },
            in_zoo_cfg: true,
        }));
        self.keep_last_of_each();
    }

    /// Reads `.dynamic.next`. Its participants take part in the first election too, because they may have committed it and gone on.
    pub(super) fn read_pending_reconfig(&mut self, disk: &dyn Disk, zoo: &mut ZooSettings) {
        let file = self.member_files.static_file.as_ref().map(|file| with_suffix(file, ".dynamic.next"));
        let Some(file) = file.filter(|file| zoo.by_reconfig && disk.exists(file)) else { return };
        let Some((name, properties)) = self.read_properties(disk, "the configuration file", &file) else {
            return;
        };
        let lines: Vec<String> =
            properties.effective().map(|it| format!("{}={}", it.key, it.value.trim())).collect();
        let (members, version) = Members::read(lines.join("\n").as_bytes());
        if self.member_files.version().is_some_and(|current| current >= version) {
            return;
        }
        let entries = properties.effective().filter(|it| it.key.starts_with("server.")).count();
        if members.voters().is_empty() || members.iter().count() != entries {
            return self.refuse(format!(
                "the pending reconfig in {name} has an invalid server.N entry or no participant; correct or delete the file"
            ));
        }
        let previous_voters = zoo.members.clone().into_iter().collect::<Members>().voters();
        for (id, member) in members.iter().filter(|(_, member)| member.role == Role::Participant) {
            zoo.members.entry(id).or_insert_with(|| member.clone()).role = Role::Participant;
        }
        self.member_files.pending = Some(PendingReconfig { file, members, version, previous_voters });
    }
}

impl NodeConfig {
    /// `reconfigEnabled`
    pub fn is_reconfig_enabled(&self) -> bool {
        self.zoo.by_reconfig
    }

    /// `electionPortBindRetry`
    pub(crate) fn bind_attempts(&self) -> u32 {
        self.zoo.bind_attempts
    }

    /// Checks that a server without data may start: its volumes are mounted, and it is not the only voter of an existing ensemble.
    pub fn check_empty_start(&self, disk: &dyn Disk) -> Result<(), String> {
        let unmounted = crate::mounts::unmounted();
        for dir in self.dirs().filter(|dir| !disk.exists(&dir.join("meta.properties"))) {
            let is_new = |name: &&str| !disk.read_dir(&dir.join(name)).is_ok_and(|files| !files.is_empty());
            if let Some(volume) = crate::mounts::volume_of(dir, &unmounted)
                && HOLD_DATA.iter().all(is_new)
            {
                return Err(format!(
                    "the data directory {} has no data, and its volume {} is not mounted; mount it, or remove it from /etc/fstab",
                    dir.display(),
                    volume.display()
                ));
            }
        }
        let [voter] = &self.cluster.voters[..] else { return Ok(()) };
        let has_files =
            |name: &&str| disk.read_dir(&self.znodes_dir.join(name)).is_ok_and(|files| !files.is_empty());
        if self.zoo.members.len() < 2 || HOLD_DATA.iter().any(has_files) {
            return Ok(());
        }
        let is_maintained = self.member_files.is_maintained(self.zoo.by_reconfig);
        let has_run = is_maintained && self.member_files.version().is_some();
        if voter.id == self.node_id && has_run && self.permissions.is_empty() {
            return Err(format!(
                "{} has no data, but this server is the only voter of an existing ensemble; run zoolog recover on an observer and \
                 list that server as a participant here, or create the file {INITIALIZE_FILE} in dataDir to bootstrap an empty ensemble",
                self.znodes_dir.display()
            ));
        }
        Ok(())
    }
}
