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
        let dirs = names.iter().map(open).collect::<Result<Vec<_>, _>>()?;
        Identity::establish(&*world.random, node_id, dirs)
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
    let dirs = Directories::new();
    let mut identity = dirs.establish(4, &["a", "b"]).expect("new");
    assert_eq!((identity.cluster_id(), identity.is_taken_over()), (None, false));
    let (first, last) = (dirs.meta("a"), dirs.meta("b"));
    assert_eq!(
        (first.node_id, last.node_id, last.directory_id),
        (Some(4), Some(4), Some(identity.directory_id()))
    );
    assert_ne!(first.directory_id, last.directory_id);
    identity.settle(Some(CLUSTER)).expect("written");
    drop(identity);
    let again = dirs.establish(4, &["c", "a", "b"]).expect("one more directory");
    assert_eq!(
        (again.cluster_id(), again.directory_id()),
        (Some(CLUSTER), last.directory_id.expect("an id"))
    );
    assert_eq!(dirs.meta("c").cluster_id.as_deref(), Some(CLUSTER));
    assert!(again.former_node_ids().is_empty());
}

#[test]
fn directories_of_another_node_are_adopted_once_the_cluster_is_found() {
    let dirs = Directories::new();
    dirs.establish(0, &["a", "b"]).expect("new").settle(Some(CLUSTER)).expect("written");
    let before = [dirs.text("a"), dirs.text("b")];
    let mut ids = Vec::new();
    // Each unfinished startup gets a new directory ID, so its peers treat it as a new disk, regardless of its earlier promises.
    for _ in 0..2 {
        let identity = dirs.establish(1, &["a", "b"]).expect("taken over");
        assert!(identity.is_taken_over() && identity.former_node_ids() == [0]);
        ids.push(identity.directory_id());
        assert_eq!([dirs.text("a"), dirs.text("b")], before);
    }
    let mut identity = dirs.establish(1, &["a", "b"]).expect("taken over");
    ids.extend([identity.directory_id(), dirs.meta("b").directory_id.expect("an id")]);
    identity.settle(Some(CLUSTER)).expect("written");
    assert!(!identity.is_taken_over());
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 4);
    drop(identity);
    // A directory that was absent during the adoption is adopted too.
    dirs.establish(0, &["c"]).expect("new").settle(Some(CLUSTER)).expect("written");
    let mut identity = dirs.establish(1, &["a", "c", "b"]).expect("its own now");
    assert!(!identity.is_taken_over() && identity.former_node_ids() == [0]);
    assert_eq!(dirs.meta("c").node_id, Some(1));
    identity.forget_former_node_ids().expect("written");
    assert!(!dirs.text("a").contains("former") && !dirs.text("b").contains("former"));
}

#[test]
fn an_interrupted_adoption_resumes() {
    let dirs = Directories::new();
    dirs.establish(0, &["a", "b"]).expect("new").settle(Some(CLUSTER)).expect("written");
    let last = dirs.text("b");
    dirs.establish(1, &["a", "b"]).expect("taken over").settle(Some(CLUSTER)).expect("written");
    // The process was killed before it wrote the last file.
    std::fs::write(MetaProperties::path(&dirs.path("b")), last).expect("written");
    // The node ID may have changed again.
    for id in [1, 2] {
        let identity = dirs.establish(id, &["a", "b"]).expect("one move");
        assert!(identity.is_taken_over() && identity.former_node_ids() == [0], "{id}");
    }
    let identity = dirs.establish(0, &["a", "b"]).expect("back again");
    assert!(!identity.is_taken_over() && identity.former_node_ids().is_empty());
    assert_eq!(dirs.meta("a").node_id, Some(0));
}

#[test]
fn directories_of_different_nodes_or_clusters_are_rejected() {
    let dirs = Directories::new();
    for (id, name, cluster) in [(1, "a", CLUSTER), (2, "b", CLUSTER), (1, "c", "AAAAAAAAAAAAAAAAAAAAAQ")] {
        dirs.establish(id, &[name]).expect("new").settle(Some(cluster)).expect("written");
    }
    let before = dirs.text("a");
    for own in [1, 2, 3] {
        let mixed = reason(dirs.establish(own, &["a", "b"]));
        assert!(mixed.contains("belongs to node 1") && mixed.contains("to node 2"), "{mixed}");
    }
    let mixed = reason(dirs.establish(1, &["a", "c"]));
    assert!(mixed.contains("AAAAAAAAAAAAAAAAAAAAAQ") && mixed.contains(CLUSTER), "{mixed}");
    assert_eq!(dirs.text("a"), before);
}

#[test]
fn an_older_file_is_upgraded_and_keeps_its_other_keys() {
    let dirs = Directories::new();
    let write = |text: &str| {
        let path: &Path = &dirs.path("a");
        std::fs::create_dir_all(path).expect("a directory");
        std::fs::write(MetaProperties::path(path), text).expect("written");
    };
    write("#\nbroker.id=3\ncluster.id=x\nversion=0\nextra=1\n");
    assert_eq!((dirs.meta("a").node_id, dirs.meta("a").directory_id), (Some(3), None));
    dirs.establish(3, &["a"]).expect("its own");
    assert!(dirs.meta("a").directory_id.is_some());
    assert!(dirs.text("a").contains("extra=1\nnode.id=3\nversion=1\n"), "{}", dirs.text("a"));
    for broken in ["version=9\n", "version=1\nnode.id=x\n", "version=1\nzoolog.former.node.ids=1,x\n"] {
        write(broken);
        assert!(dirs.establish(3, &["a"]).is_err(), "{broken}");
    }
}
