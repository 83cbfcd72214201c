//! The identity of a node's data directories: its own, copies of another node's, or a mix.
use base::World;
use log::{Identity, LogDir, LogDirError, MetaProperties};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const CLUSTER: &str = "4L6g3nShT-eMCtK--X86sw";

/// A node's directories. The last one takes precedence.
struct Directories(tempfile::TempDir);

impl Directories {
    fn new() -> Directories {
        Directories(tempfile::tempdir().expect("a directory"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn establish(&self, node_id: i32, names: &[&str]) -> Result<Identity, LogDirError> {
        let world = World::system();
        let open = |name: &&str| LogDir::open(world.clone(), &self.path(name)).map(Arc::new);
        let folders = names.iter().map(open).collect::<Result<Vec<_>, _>>()?;
        Identity::establish(&*world.random, node_id, folders)
    }

    fn meta(&self, name: &str) -> MetaProperties {
        let found = MetaProperties::read(&base::SystemDisk, &self.path(name)).expect("it can be read");
        found.expect("the file is there")
    }

    fn text(&self, name: &str) -> String {
        std::fs::read_to_string(MetaProperties::path(&self.path(name))).expect("the file")
    }
}

fn reason(refused: Result<Identity, LogDirError>) -> String {
    refused.err().expect("it is refused").to_string()
}

#[test]
fn new_directories_get_and_keep_the_node_id() {
    let folders = Directories::new();
    let mut identity = folders.establish(4, &["a", "b"]).expect("new");
    assert_eq!((identity.cluster_id(), identity.is_taken_over()), (None, false));
    let (first, last) = (folders.meta("a"), folders.meta("b"));
    assert_eq!(
        (first.node_id, last.node_id, last.directory_id),
        (Some(4), Some(4), Some(identity.directory_id()))
    );
    assert_ne!(first.directory_id, last.directory_id);
    identity.settle(Some(CLUSTER)).expect("written");
    drop(identity);
    let again = folders.establish(4, &["c", "a", "b"]).expect("one more directory");
    assert_eq!(
        (again.cluster_id(), again.directory_id()),
        (Some(CLUSTER), last.directory_id.expect("an id"))
    );
    assert_eq!(folders.meta("c").cluster_id.as_deref(), Some(CLUSTER));
    assert!(again.former_node_ids().is_empty());
}

#[test]
fn directories_of_another_node_are_adopted_once_the_cluster_is_found() {
    let folders = Directories::new();
    folders.establish(0, &["a", "b"]).expect("new").settle(Some(CLUSTER)).expect("written");
    let before = [folders.text("a"), folders.text("b")];
    let mut ids = Vec::new();
    // Each unfinished startup gets a new directory ID, so its peers treat it as a new disk, regardless of its earlier promises.
    for _ in 0..2 {
        let identity = folders.establish(1, &["a", "b"]).expect("taken over");
        assert!(identity.is_taken_over() && identity.former_node_ids() == [0]);
        ids.push(identity.directory_id());
        assert_eq!([folders.text("a"), folders.text("b")], before);
    }
    let mut identity = folders.establish(1, &["a", "b"]).expect("taken over");
    ids.extend([identity.directory_id(), folders.meta("b").directory_id.expect("an id")]);
    identity.settle(Some(CLUSTER)).expect("written");
    assert!(!identity.is_taken_over());
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 4);
    drop(identity);
    // A directory that was absent during the adoption is adopted too.
    folders.establish(0, &["c"]).expect("new").settle(Some(CLUSTER)).expect("written");
    let mut identity = folders.establish(1, &["a", "c", "b"]).expect("its own now");
    assert!(!identity.is_taken_over() && identity.former_node_ids() == [0]);
    assert_eq!(folders.meta("c").node_id, Some(1));
    identity.forget_former_node_ids().expect("written");
    assert!(!folders.text("a").contains("former") && !folders.text("b").contains("former"));
}

#[test]
fn an_interrupted_adoption_resumes() {
    let folders = Directories::new();
    folders.establish(0, &["a", "b"]).expect("new").settle(Some(CLUSTER)).expect("written");
    let last = folders.text("b");
    folders.establish(1, &["a", "b"]).expect("taken over").settle(Some(CLUSTER)).expect("written");
    // The process was killed before it wrote the last file.
    std::fs::write(MetaProperties::path(&folders.path("b")), last).expect("written");
    // The node ID may have changed again.
    for id in [1, 2] {
        let identity = folders.establish(id, &["a", "b"]).expect("one move");
        assert!(identity.is_taken_over() && identity.former_node_ids() == [0], "{id}");
    }
    let identity = folders.establish(0, &["a", "b"]).expect("back again");
    assert!(!identity.is_taken_over() && identity.former_node_ids().is_empty());
    assert_eq!(folders.meta("a").node_id, Some(0));
}

#[test]
fn directories_of_different_nodes_or_clusters_are_rejected() {
    let folders = Directories::new();
    for (id, name, cluster) in [(1, "a", CLUSTER), (2, "b", CLUSTER), (1, "c", "AAAAAAAAAAAAAAAAAAAAAQ")] {
        folders.establish(id, &[name]).expect("new").settle(Some(cluster)).expect("written");
    }
    let before = folders.text("a");
    for own in [1, 2, 3] {
        let mixed = reason(folders.establish(own, &["a", "b"]));
        assert!(mixed.contains("belongs to node 1") && mixed.contains("to node 2"), "{mixed}");
    }
    let mixed = reason(folders.establish(1, &["a", "c"]));
    assert!(mixed.contains("AAAAAAAAAAAAAAAAAAAAAQ") && mixed.contains(CLUSTER), "{mixed}");
    assert_eq!(folders.text("a"), before);
}

#[test]
fn an_older_file_is_upgraded_and_keeps_its_other_keys() {
    let folders = Directories::new();
    let write = |text: &str| {
        let path: &Path = &folders.path("a");
        std::fs::create_dir_all(path).expect("a directory");
        std::fs::write(MetaProperties::path(path), text).expect("written");
    };
    write("#\nbroker.id=3\ncluster.id=x\nversion=0\nextra=1\n");
    assert_eq!((folders.meta("a").node_id, folders.meta("a").directory_id), (Some(3), None));
    folders.establish(3, &["a"]).expect("its own");
    assert!(folders.meta("a").directory_id.is_some());
    assert!(folders.text("a").contains("extra=1\nnode.id=3\nversion=1\n"), "{}", folders.text("a"));
    for broken in ["version=9\n", "version=1\nnode.id=x\n", "version=1\nzoolog.former.node.ids=1,x\n"] {
        write(broken);
        assert!(folders.establish(3, &["a"]).is_err(), "{broken}");
    }
}
