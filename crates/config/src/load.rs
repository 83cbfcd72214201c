//! Loads a node's configuration: defaults, then the files in order, then environment variables, then command-line overrides.
//!
//! Invariants: a [`NodeConfig`] is complete and consistent. All errors are reported together, each with its location. An unknown
//! key gets one warning. Whether a file is for ZooKeeper or Kafka is determined by its keys, never by its name or position.
use super::client_ports::{ClientPorts, PortSetting};
use super::cluster::{Cluster, ClusterSettings};
use super::diagnostic::{Diagnostic, Entry, Origin};
use super::directories::{HOLD_DATA, INITIALIZE_FILE, MYID_FILE, absolute};
use super::keys::{is_known, is_zoo_cfg, knows_kafka};
use super::loading::Loading;
use super::node_config::NodeConfig;
use super::node_id;
use super::sources::{ConfigSources, Variable};
use super::zoo::{self, ZooSettings};
use base::Disk;
use base::properties::text_of;
use ensemble::Chroot;
use net::{Address, parse_address};
use settings::{BrokerConfig, ConfigError, ConfigWarning};
use std::path::{Path, PathBuf};
use zookeeper::QuorumView;

/// The file that every used directory of `log.dirs` contains.
const META_FILE: &str = "meta.properties";
/// The maximum size of `myid`.
const MYID_BYTES_MAX: u64 = 1024;

/// Reads the configuration.
///
/// # Errors
/// All errors, in the order of the files.
pub fn load(
    disk: &dyn Disk,
    files: &[PathBuf],
    overrides: &[(String, String)],
    join: &[Address],
) -> Result<NodeConfig, Vec<Diagnostic>> {
    let (files, overrides, join) = (files.to_vec(), overrides.to_vec(), join.to_vec());
    load_given(disk, &ConfigSources { files, overrides, join, ..ConfigSources::default() })
}

/// Loads the configuration from sources that may include a container's settings.
pub fn load_given(disk: &dyn Disk, given: &ConfigSources) -> Result<NodeConfig, Vec<Diagnostic>> {
    let mut loading = Loading {
        join: given.join.clone(),
        has_files: !given.files.is_empty() || !given.variables.is_empty(),
        is_no_broker: given.is_no_broker,
        is_container: given.is_container,
        java_properties: given.java_properties.clone(),
        jaas: given.jaas.clone(),
        join_security: given.join_security.clone(),
        ..Loading::default()
    };
    for (key, value) in &given.defaults {
        loading.add(key, value, Origin::Variable("--env".into()));
    }
    for file in &given.files {
        loading.read_file(disk, file);
    }
    for Variable { name, key, value } in &given.variables {
        loading.add(key, value, Origin::Variable(name.as_str().into()));
    }
    for (key, value) in &given.overrides {
        loading.add(key, value, Origin::CommandLine);
    }
    loading.finish(disk)
}

impl Loading {
    fn add(&mut self, key: &str, value: &str, origin: Origin) {
        self.entries.push(Entry { key: key.to_owned(), value: value.to_owned(), origin, in_zoo_cfg: false });
    }

    fn read_file(&mut self, disk: &dyn Disk, path: &Path) {
        let Some((name, properties)) = self.read_properties(disk, "the configuration file", path) else {
            return;
        };
        let origin = |line| Origin::File { path: name.clone(), lines: vec![line] };
        for repeated in properties.overridden() {
            let text = format!("{} is set more than once; the last value is used", repeated.key);
            self.warnings.push(Diagnostic { origin: Some(origin(repeated.line)), text });
        }
        let in_zoo_cfg = is_zoo_cfg(&properties);
        self.entries.extend(properties.effective().map(|property| Entry {
            key: property.key.clone(),
            value: property.value.clone(),
            origin: origin(property.line),
            in_zoo_cfg,
        }));
    }

    fn finish(mut self, disk: &dyn Disk) -> Result<NodeConfig, Vec<Diagnostic>> {
        self.keep_last_of_each();
        self.read_dynamic_file(disk);
        self.drop_referenced_variables();
        self.resolve_variables(disk);
        let jaas = self.take_jaas(disk, is_known);
        self.refuse_unknown_security_variables();
        let mut frontends = ClientPorts::take(&mut self.entries);
        let mut zoo = self.zookeeper();
        self.read_pending_reconfig(disk, &mut zoo);
        zoo.proofs.jaas_file = jaas;
        let mut pairs = self.kafka_pairs();
        if self.is_no_broker {
            frontends.keep_kafka_for_nodes(zoo.members.len() <= 1 && zoo.may_be_standalone, &mut pairs);
        }
        let sets_log_dirs = pairs.iter().any(|(key, _)| key == "log.dirs" || key == "log.dir");
        if let Some(dir) = zoo.data_dir.as_ref().filter(|_| !sets_log_dirs) {
            pairs.push(("log.dirs".to_owned(), dir.display().to_string()));
        }
        let id = self.node_id(disk, &zoo).or_else(|| node_id::of_data(disk, &zoo, &pairs));
        if let Some(id) = id {
            pairs.push(("node.id".to_owned(), id.to_string()));
        }
        let (mut zookeeper, mut admin) = (zoo.frontend(id), zoo.admin.clone());
        let contradictions = zoo.contradictions(id).into_iter();
        self.warnings.extend(contradictions.map(|text| Diagnostic { origin: None, text }));
        if zoo.has_client_port(id) {
            frontends.zookeeper = PortSetting::Configured;
        }
        let broker = self.broker(pairs.clone());
        let Some(broker) = broker.filter(|_| self.errors.is_empty()) else { return Err(self.errors) };
        self.check_quorum_host_name(&zoo.quorum, &zoo.members, id);
        let (mut broker, cluster) = self.cluster(disk, &zoo, broker, pairs, id, zookeeper.client_port);
        self.tls(&zoo.tls, &mut zookeeper);
        self.https(&admin);
        self.check_oidc(&admin);
        let is_broker = frontends.kafka != PortSetting::Closed;
        admin.extend(self.schema_registry(&broker, is_broker, zookeeper.audits, zoo.trusts_localhost));
        self.logins(&zoo, &broker, is_broker, &mut zookeeper);
        broker.access.offers_digest_md5 =
            frontends.zookeeper != PortSetting::Closed && zookeeper.stored_users.is_some();
        let jaas = self.kafka_logins(&zoo, &broker);
        let chroot = self.chroot(&zoo, &broker, zookeeper.client_port);
        let znodes_dir = self.znodes_dir(&zoo, &broker);
        let log_dirs = self.log_dirs(&broker);
        let used = if frontends.kafka == PortSetting::Closed { &[][..] } else { &log_dirs };
        if frontends.kafka == PortSetting::Closed && broker.remote.url.is_some() {
            let text = "remote.log.storage.url has no effect on a node without a broker; the znodes are backed up only \
                        if the cluster has a broker with this setting";
            self.warnings.push(Diagnostic { origin: None, text: text.to_owned() });
        }
        self.check_mounted(disk, &zoo, &znodes_dir, used);
        if zoo.session_timeout_min_ms() > zoo.session_timeout_max_ms() {
            self.refuse(format!(
                "minSessionTimeout is {} ms, which is more than maxSessionTimeout, {} ms",
                zoo.session_timeout_min_ms(),
                zoo.session_timeout_max_ms()
            ));
        }
        if !self.errors.is_empty() {
            return Err(self.errors);
        }
        zookeeper.quorum = quorum_view(&zoo, &cluster, id);
        let directory_warnings = self.directory_warnings(used.iter().chain([&znodes_dir]));
        let warnings = self.warnings;
        let node_id = broker.node_id;
        let dirs = zoo.data_dir.iter().chain([&znodes_dir]).map(|dir| dir.join(INITIALIZE_FILE));
        let mut permissions: Vec<PathBuf> = dirs.filter(|file| disk.exists(file)).collect();
        permissions.dedup();
        NodeConfig {
            node_id,
            znodes_dir,
            log_dirs,
            zookeeper,
            admin,
            broker,
            chroot,
            jaas,
            cluster,
            member_files: self.member_files,
            new_cluster_id: None,
            scram_users: Vec::new(),
            frontends,
            has_files: self.has_files,
            permissions,
            warnings,
            directory_warnings,
            port_notes: Vec::new(),
            zoo,
        }
        .restrict_default_ports(disk, &self.entries, self.is_container)?
        .warn_about_loopback_addresses()
        .check_access_keys(&self.entries)
    }

    fn zookeeper(&mut self) -> ZooSettings {
        let (mut reading, mut reported, mut refusals) = (zoo::Reading::default(), Vec::new(), Vec::new());
        // Keys that both ZooKeeper and Kafka know are validated with Kafka's.
        for entry in self.entries.clone().iter().filter(|entry| !knows_kafka(&entry.key)) {
            match reading.set(&entry.key, &entry.value) {
                Ok(warnings) => reported.extend(warnings),
                Err(refused) => refusals.push((entry.clone(), refused)),
            }
        }
        let zoo = reading.finish();
        for (entry, refused) in refusals {
            if matches!(refused, ConfigError::NotSupported { .. }) && !zoo.has_port_for(&entry.key) {
                reported.push(ConfigWarning::unused(&entry.key));
            } else {
                self.refuse_at(&entry.origin, refused.to_string());
            }
        }
        self.warn(&reported);
        zoo
    }

    /// The settings for the broker: Kafka's keys, and unknown keys, because Kafka keeps and reports them.
    fn kafka_pairs(&mut self) -> Vec<(String, String)> {
        let (mut pairs, mut unknown) = (Vec::new(), Vec::new());
        for entry in &self.entries {
            let in_kafka = knows_kafka(&entry.key);
            let in_zookeeper = zoo::knows(&entry.key);
            if in_kafka || (!in_zookeeper && !entry.in_zoo_cfg) {
                pairs.push((entry.key.clone(), entry.value.clone()));
            } else if !in_zookeeper {
                unknown.push(ConfigWarning::unknown(&entry.key));
            }
        }
        self.warn(&unknown);
        pairs
    }

    fn broker(&mut self, pairs: Vec<(String, String)>) -> Option<BrokerConfig> {
        match BrokerConfig::from_file(pairs) {
            Ok((config, warnings)) => {
                self.warn(&warnings);
                Some(config)
            }
            Err(errors) => {
                for error in errors {
                    let origin = error.key().and_then(|key| self.origin_of(key));
                    self.errors.push(Diagnostic { origin, text: error.to_string() });
                }
                None
            }
        }
    }

    /// The node ID, if `myid` or a `server.N` entry determines it. These and Kafka's keys must agree.
    fn node_id(&mut self, disk: &dyn Disk, zoo: &ZooSettings) -> Option<i32> {
        let mut given: Vec<(String, i32)> = Vec::new();
        for entry in &self.entries {
            // A `broker.id` of -1 requests a generated ID. Other values are validated with the rest of Kafka's keys.
            let is_id = entry.key == "node.id" || entry.key == "broker.id";
            if let Some(id) = entry.value.trim().parse().ok().filter(|id| is_id && *id != -1) {
                given.push((format!("{} in {}", entry.key, entry.origin), id));
            }
        }
        if let Some(dir) = &zoo.data_dir {
            let path = dir.join(MYID_FILE);
            match read_myid(disk, &path) {
                Ok(None) => {}
                Ok(Some(id)) => given.push((path.display().to_string(), id)),
                Err(reason) => self.refuse(format!("{} {reason}", path.display())),
            }
        }
        if let (true, 1, Some(id)) = (given.is_empty(), zoo.members.len(), zoo.members.keys().next()) {
            return Some(*id);
        }
        let (_, id) = *given.first()?;
        if given.iter().any(|(_, other)| *other != id) {
            let all: Vec<String> = given.iter().map(|(place, id)| format!("{id} ({place})")).collect();
            self.refuse(format!("conflicting node IDs: {}; change or remove one", all.join(" and ")));
        }
        Some(id)
    }

    /// Resolves the cluster membership. The broker's settings change if this node needs a listener for its server entry.
    fn cluster(
        &mut self,
        disk: &dyn Disk,
        zoo: &ZooSettings,
        broker: BrokerConfig,
        mut pairs: Vec<(String, String)>,
        id: Option<i32>,
        client_port: u16,
    ) -> (BrokerConfig, Cluster) {
        let secured = zoo.quorum.resolve(disk, zoo.proofs.jaas_file.as_ref());
        let secured = secured.map_err(|error| self.refuse(error)).unwrap_or_default();
        let secured = secured.or_else(|| self.join_security.take()?.unless_usual_for(&broker));
        let settings = ClusterSettings {
            zoo,
            broker: &broker,
            id,
            join: &self.join,
            client_port,
            secured: secured.as_ref(),
            is_no_broker: self.is_no_broker,
            is_reconfigured: self.member_files.is_maintained(zoo.by_reconfig),
        };
        let resolved = match settings.resolve() {
            Ok(resolved) => resolved,
            Err(errors) => {
                errors.into_iter().for_each(|error| self.refuse(error));
                return (broker, Cluster::default());
            }
        };
        let warnings = resolved.warnings.into_iter().chain(zoo.quorum.warnings());
        self.warnings.extend(warnings.map(|text| Diagnostic { origin: None, text }));
        if resolved.listener.is_empty() {
            return (broker, resolved.cluster);
        }
        pairs.extend(resolved.listener);
        match BrokerConfig::from_file(pairs) {
            // Its warnings were already reported by the first parse.
            Ok((broker, _)) => (broker, resolved.cluster),
            Err(errors) => {
                errors.into_iter().for_each(|error| self.refuse(error.to_string()));
                (broker, resolved.cluster)
            }
        }
    }

    /// The chroot from `zookeeper.connect`. Rejects a connect string that points to a ZooKeeper other than this cluster.
    fn chroot(&mut self, zoo: &ZooSettings, broker: &BrokerConfig, client_port: u16) -> Chroot {
        let connect = broker.zookeeper.connect.as_deref().unwrap_or_default().trim();
        if connect.is_empty() {
            return Chroot::default();
        }
        let (servers, path) = connect.split_at(connect.find('/').unwrap_or(connect.len()));
        let is_inside =
            |server: &str| names_own_frontend(server, client_port) || names_member(server, zoo, client_port);
        let is_outside = !servers.is_empty() && !servers.split(',').map(str::trim).all(is_inside);
        if is_outside && self.member_files.is_maintained(zoo.by_reconfig) {
            // A reconfig may have removed or moved these servers.
            let text = format!(
                "zookeeper.connect={connect} lists servers that are not members; only its path is used"
            );
            self.warnings.push(Diagnostic { origin: self.origin_of("zookeeper.connect"), text });
        } else if is_outside {
            self.refuse(format!(
                "zookeeper.connect is {connect}, but an external ZooKeeper is not supported; remove the \
                 key, or keep only its chroot path, to store the metadata in this cluster"
            ));
        }
        Chroot::parse(path).unwrap_or_else(|| {
            self.refuse(format!("zookeeper.connect has the chroot {path}, which is not a valid znode path"));
            Chroot::default()
        })
    }

    fn znodes_dir(&mut self, zoo: &ZooSettings, broker: &BrokerConfig) -> PathBuf {
        let zookeeper = zoo.data_log_dir.as_ref().or(zoo.data_dir.as_ref());
        let kafka = broker.metadata_log_dir.as_ref().map(PathBuf::from);
        if let (Some(zookeeper), Some(kafka)) = (zookeeper, &kafka)
            && absolute(zookeeper) != absolute(kafka)
        {
            let key = if zoo.data_log_dir.is_some() { "dataLogDir" } else { "dataDir" };
            self.refuse(format!(
                "{key} is {} and metadata.log.dir is {}, but both set the znode log directory; remove one",
                zookeeper.display(),
                kafka.display()
            ));
        }
        let first = broker.log_dirs.first().map(PathBuf::from);
        zookeeper.cloned().or(kafka).or(first).unwrap_or_default()
    }

    /// Rejects directories without data if `datadir.autocreate` is off. The directory's existence is not enough, because the
    /// mount point of an unmounted volume exists too.
    fn check_mounted(&mut self, disk: &dyn Disk, zoo: &ZooSettings, znodes_dir: &Path, log_dirs: &[PathBuf]) {
        if zoo.creates_dirs {
            return;
        }
        let holds = |dir: &Path, names: &[&str]| names.iter().any(|name| disk.exists(&dir.join(name)));
        let partitions =
            log_dirs.iter().map(PathBuf::as_path).filter(|dir| absolute(dir) != absolute(znodes_dir));
        let empty = partitions.filter(|dir| !holds(dir, &[META_FILE]));
        let empty = empty.chain(Some(znodes_dir).filter(|dir| !holds(dir, &HOLD_DATA)));
        for dir in empty.map(Path::to_path_buf).collect::<Vec<_>>() {
            self.refuse(format!(
                "{} contains no data, and datadir.autocreate is false; mount the volume, or omit datadir.autocreate for the first start",
                dir.display()
            ));
        }
    }

    fn log_dirs(&mut self, broker: &BrokerConfig) -> Vec<PathBuf> {
        let mut dirs: Vec<PathBuf> = Vec::new();
        for dir in broker.log_dirs.iter().map(PathBuf::from) {
            if dirs.iter().any(|other| absolute(other) == absolute(&dir)) {
                self.refuse(format!("log.dirs lists the directory {} twice", dir.display()));
            }
            dirs.push(dir);
        }
        dirs
    }
}

/// The ID in the first line; `None` if there is no such file.
fn read_myid(disk: &dyn Disk, path: &Path) -> Result<Option<i32>, String> {
    if !disk.exists(path) {
        return Ok(None);
    }
    let content = disk.read_file(path, MYID_BYTES_MAX).map_err(|error| format!("cannot be read: {error}"))?;
    let text = text_of(&content).map_err(|error| error.to_string())?;
    let line = text.lines().next().unwrap_or_default().trim();
    // The placeholder that Debian's package installs.
    if line.starts_with("replace this text with") {
        return Ok(None);
    }
    let id = line.parse().ok().filter(|id| *id >= 0);
    id.map(Some).ok_or_else(|| format!("contains {line:?}, but a node ID must be 0 to {}", i32::MAX))
}

/// Whether a `zookeeper.connect` points to this node's own front end, and so is redundant.
fn names_own_frontend(connect: &str, port: u16) -> bool {
    let (host, given) = connect.rsplit_once(':').unwrap_or((connect, "2181"));
    let is_local = matches!(host, "localhost" | "127.0.0.1" | "[::1]" | "::1")
        || crate::host::has_address(host)
        || crate::host::is_own_name(host);
    is_local && given.parse() == Ok(port)
}

/// What `conf` shows of the ensemble.
fn quorum_view(zoo: &ZooSettings, cluster: &Cluster, id: Option<i32>) -> Option<QuorumView> {
    if cluster.members.is_empty() {
        return None;
    }
    let quorum_port = cluster.own.as_ref().map_or(0, |own| own.port);
    let member = id.and_then(|id| zoo.members.get(&id));
    Some(QuorumView {
        init_limit: zoo.init_limit.unwrap_or(0),
        sync_limit: zoo.sync_limit.unwrap_or(0),
        election_port: member.map_or(quorum_port, |member| member.election_port),
        quorum_port,
        membership: format!("{}version=0", cluster.members),
    })
}

/// Whether a server of `zookeeper.connect` is a member of this ensemble.
fn names_member(server: &str, zoo: &ZooSettings, client_port: u16) -> bool {
    let is = |address: &Address| {
        zoo.members.values().any(|member| {
            member.address.host == address.host && member.client_port.unwrap_or(client_port) == address.port
        })
    };
    parse_address(server).is_some_and(|address| is(&address))
}

#[cfg(test)]
mod tests;
