//! Migration: starting on the directories of Apache's servers, and exporting a stopped node for them. The
//! formats are in `takeover`.
//!
//! Invariant: nothing is migrated while the old server holds this node's ports, because its later writes
//! would be lost.
use crate::bind_retry::open_ports;
use crate::data_dirs::DataDirectories;
use crate::ports::Network;
use crate::settings::Settings;
use crate::start_error::StartError;
use base::World;
use ensemble::{Chroot, ForcedQuorum, MemberList, Preloaded, StoppedReplica};
use std::path::{Path, PathBuf};
use takeover::zookeeper::Prepared;
use takeover::{Directories, Report};
use tree::{Tree, Zxid};

/// A node's directories, as a migration or an import needs them.
pub fn directories_of(settings: &Settings) -> Directories {
    Directories {
        znodes: settings.ensemble.dir.clone(),
        data_dir: settings.data_dir.clone(),
        log_dirs: settings.log_dirs.clone(),
        chroot: settings.chroot.clone(),
        is_standalone: settings.is_standalone(),
    }
}

/// Migrates the data that Apache's servers left in the node's directories, unless the node has its own znodes.
pub(crate) async fn import_apache_data(
    world: &World,
    network: &Network,
    settings: &Settings,
    prepared: Option<Prepared>,
) -> Result<Option<Preloaded>, StartError> {
    let dirs = directories_of(settings);
    let needs_preparation = dirs.needs_preparation(&*world.disk)?;
    if !needs_preparation && !dirs.is_takeover_due(&*world.disk)? {
        dirs.require_one_history(&*world.disk)?;
        return Ok(None);
    }
    let _held = match network {
        Network::Sockets => Some(open_ports(world, settings).await?),
        Network::Opened(_) | Network::Carried(_) => None,
    };
    if needs_preparation {
        dirs.prepare_start(world)?;
        if !dirs.is_takeover_due(&*world.disk)? {
            return Ok(None);
        }
    }
    crate::rolling::require_convertible(world, network, settings).await?;
    let (report, preloaded) = dirs.take_over_prepared(world, prepared)?;
    log_report(report);
    if preloaded.is_none() {
        world.workers.trim_memory();
    }
    Ok(preloaded)
}

/// Logs what was migrated, and what was not.
pub(crate) fn log_report(Report { taken, left }: Report) {
    for (index, line) in taken.iter().enumerate() {
        tracing::info!("{}{line}", if index == 0 { "migrated " } else { "" });
    }
    for line in left {
        tracing::warn!("not migrated: {line}");
    }
}

/// The data of a stopped node, for export to Apache's servers. Its directories are locked meanwhile.
pub struct Export {
    world: World,
    node_id: i32,
    dirs: DataDirectories,
    tree: Tree,
    /// The zxid for Apache ZooKeeper; `None` if no zxid ranks this log correctly.
    zxid: Option<Zxid>,
    members: Option<MemberList>,
    /// The chroot of Kafka's metadata, if the tree has any.
    place: Option<Chroot>,
    /// The `version-2` that Apache ZooKeeper used, which may be gone.
    old_directory: Option<PathBuf>,
    /// Whether Apache Kafka would run a controller with this configuration, beside others.
    is_one_of_several_controllers: bool,
    /// Whether the node is one of several, and Apache Kafka would run no controller with its configuration.
    needs_other_controllers: bool,
}

impl Export {
    /// Reads the tree.
    pub fn open(world: World, settings: &Settings) -> Result<Export, StartError> {
        DataDirectories::refuse_without_znodes(&*world.disk, &settings.ensemble.dir)?;
        let dirs = DataDirectories::open(&world, settings)?;
        let voters = ForcedQuorum::open(world.clone(), settings.ensemble.clone())?.into_voters();
        let replica = StoppedReplica::read(&world, &settings.ensemble)?;
        // Only an ensemble elects by zxid.
        let zxid = if voters.len() > 1 { replica.apache_zxid() } else { Some(replica.tree.last_zxid()) };
        let tree = replica.tree;
        if tree.node_count() == 0 {
            return Err(crate::DirectoryError::NoZnodes { path: settings.ensemble.dir.clone() }.into());
        }
        let place = takeover::recorded_kafka_chroot(&tree).map_err(StartError::Failed)?;
        let membership = settings.ensemble.membership.as_ref().filter(|_| !voters.is_empty());
        let members = membership.map(|membership| MemberList::stored(membership, &tree, &voters));
        let old_directory = settings.data_dir.as_ref().map(|dir| dir.join(takeover::zookeeper::DIR));
        let roles = settings.broker.file_value("process.roles").unwrap_or_default();
        Ok(Export {
            is_one_of_several_controllers: voters.len() > 1 && roles.contains("controller"),
            needs_other_controllers: voters.len() > 1 && !roles.contains("controller"),
            world,
            node_id: settings.ensemble.node_id,
            dirs,
            tree,
            zxid,
            members,
            place,
            old_directory,
        })
    }

    /// The members according to the log; `None` if the node has never had a leader.
    pub fn members(&self) -> Option<&MemberList> {
        self.members.as_ref()
    }

    /// Whether the export for Apache Kafka is that of a broker, whose metadata Kafka reads only if a controller gets it.
    pub fn needs_other_controllers(&self) -> bool {
        self.needs_other_controllers
    }

    /// Writes a `dataDir` for Apache ZooKeeper. The files get the owner of that directory if it exists, or else of the old server's.
    pub fn to_zookeeper(&self, target: &Path) -> Result<Report, StartError> {
        let Export { world, node_id, tree, zxid, place, .. } = self;
        let last = zxid.unwrap_or(tree.last_zxid());
        let like = self.old_directory.as_deref().filter(|_| !world.disk.exists(target)).unwrap_or(target);
        let mut report =
            takeover::export_zookeeper(&*world.disk, tree, last, place.as_ref(), *node_id, target)?;
        takeover::zookeeper::copy_ownership(target, like)?;
        report.left.extend(zxid.is_none().then(|| {
            "this node's rank in Apache ZooKeeper's election: start all servers on the version-2 that the last leader exports".to_owned()
        }));
        Ok(report)
    }

    /// Writes a log directory for Apache Kafka. Returns `None` if this cluster has never had a broker.
    pub fn to_kafka(&self, target: &Path) -> Result<Option<Report>, StartError> {
        let Export { world, node_id, dirs, tree, place, .. } = self;
        let export = |place| {
            takeover::export_kafka(
                world,
                tree,
                place,
                &dirs.logs,
                *node_id,
                self.is_one_of_several_controllers,
                target,
            )
        };
        Ok(place.as_ref().map(export).transpose()?)
    }
}
