//! A server's `dataDir`, and what a node makes of it.
use crate::apache::{Node, State};
use base::World;
use ensemble::{Chroot, EnsembleConfig};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use takeover::Directories;
use tempfile::TempDir;
use tree::Tree;

pub(crate) type Files = BTreeMap<String, Vec<u8>>;

pub(crate) struct Home(TempDir);

impl Home {
    pub(crate) fn with(files: &Files) -> Home {
        let home = Home(tempfile::tempdir().expect("a directory"));
        home.put(files);
        home
    }

    /// Writes files into `version-2`.
    pub(crate) fn put(&self, files: &Files) {
        fs::create_dir_all(self.path("version-2")).expect("a directory");
        for (name, content) in files {
            fs::write(self.path("version-2").join(name), content).expect("a file");
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root().join(name)
    }

    /// A conversion looks for logs beside `dataDir`, where it must not find those of other tests.
    fn root(&self) -> PathBuf {
        self.0.path().join("data")
    }

    pub(crate) fn directories(&self) -> Directories {
        let dir = self.root();
        Directories {
            znodes: dir.clone(),
            data_dir: Some(dir.clone()),
            log_dirs: vec![dir],
            chroot: Chroot::default(),
            is_standalone: true,
        }
    }

    /// The node's state after startup, or its error, in which case nothing may have been created.
    pub(crate) fn take_over(&self) -> Result<State, String> {
        let (world, before) = (World::system(), files_in(&self.path("version-2")));
        let outcome = self.directories().take_over(&world).map_err(|error| error.to_string());
        assert!(files_in(&self.path("version-2")) == before, "Apache's files stay as they are");
        assert_eq!(self.path("__znodes-0").exists(), outcome.is_ok());
        outcome.map(|_| state_of(&self.tree()))
    }

    pub(crate) fn tree(&self) -> Tree {
        let config = EnsembleConfig::new(self.root(), 1, uuid::Uuid::nil());
        ensemble::stored_tree(World::system(), &config).expect("a node can read it")
    }

    /// The name and the content of the snapshot that the node's log begins with.
    pub(crate) fn head(&self) -> (String, Vec<u8>) {
        let mut files = files_in(&self.path("__znodes-0")).into_iter();
        files.find(|(name, _)| name.ends_with(".checkpoint")).expect("a snapshot")
    }
}

pub(crate) fn files_in(dir: &Path) -> Files {
    let entries = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry"));
    entries
        .map(|entry| {
            (entry.file_name().into_string().expect("a name"), fs::read(entry.path()).expect("a file"))
        })
        .collect()
}

pub(crate) fn state_of(tree: &Tree) -> State {
    let mut state = State { sessions: tree.sessions().map(|(id, _)| id.0).collect(), ..State::default() };
    let mut open = vec!["/".to_owned()];
    while let Some(path) = open.pop() {
        let found = tree.get(&path).expect("it is there");
        let children = found.children().filter(|name| *name != "zookeeper");
        open.extend(children.map(|name| format!("{}/{name}", path.trim_end_matches('/'))));
        let user = found.acl().entries()[0].id.id.parse().ok();
        let node = Node {
            data: found.data().map(<[u8]>::to_vec),
            user,
            owner: found.owner().to_raw(),
            stat: found.raw_stat(),
        };
        state.nodes.insert(path, node);
    }
    state
}
