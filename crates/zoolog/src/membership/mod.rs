//! With `reconfigEnabled`, applies the committed membership to this server: its configuration files and its ports.
//!
//! `entries` computes the server's own copy, and `files` writes it.
//!
//! Invariant: the log holds the membership. A failure here is logged and retried, and never stops the node.
mod entries;
mod files;
mod quorum_port;

use config::{MemberFiles, NodeConfig, PortSetting};
use ensemble::{Ensemble, MemberList, MembershipWatch};
use entries::{ClientAddress, Entries, Resolver};
use node::Node;
use quorum_port::QuorumPort;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::task::JoinSet;
use zookeeper::{ClientPort, RunningFrontend};

/// The pause before a failed write, bind or pending reconfig is repeated.
const RETRY: Duration = Duration::from_secs(1);

/// After how many attempts a server repeats that it waits for a pending reconfig.
const ATTEMPTS_PER_WARNING: u32 = 10;

/// This server's copy of the membership.
pub(crate) struct LocalMembership {
    files: MemberFiles,
    resolver: Resolver,
    /// The quorum address in the entry that the server started with.
    quorum_address: Option<net::Address>,
    /// Where the server listens for clients; `None` if it does not.
    bound: Option<ClientAddress>,
}

impl LocalMembership {
    /// `None` unless the configuration lists members and reconfig can change them.
    pub(crate) fn of(config: &NodeConfig) -> Option<LocalMembership> {
        if !config.is_reconfig_enabled() || config.cluster.members.is_empty() {
            return None;
        }
        let server = &config.zookeeper;
        let bound = (config.frontends.zookeeper != PortSetting::Closed && server.has_client_port)
            .then(|| ClientAddress { host: server.client_port_address.clone(), port: server.client_port });
        let resolver = Resolver::new(config.node_id, config.cluster.members.clone(), bound.clone());
        let quorum_address = config.cluster.own.clone();
        Some(LocalMembership { files: config.member_files.clone(), resolver, quorum_address, bound })
    }

    /// Updates the files of a stopped server. Returns the dynamic file.
    pub(crate) fn store(mut self, list: &MemberList) -> io::Result<PathBuf> {
        files::store(&mut self.files, &self.resolver.resolve(list))
    }

    /// Follows the membership until the result is dropped.
    pub(crate) fn start(self, node: &Node) -> JoinSet<()> {
        let (ensemble, port) = (node.ensemble(), node.zookeeper().and_then(RunningFrontend::client_port));
        let mut task = JoinSet::new();
        let quorum_port = QuorumPort::new(node.kafka().extra_ports(), self.quorum_address.clone());
        let watch = ensemble.watch_membership();
        // As in ZooKeeper, no client sees the old membership once a reconfig is pending.
        watch.set_pending(self.files.pending.is_some());
        task.spawn(base::boxed(self.run(ensemble.clone(), watch, port, quorum_port)));
        task
    }

    async fn run(
        mut self,
        ensemble: Ensemble,
        mut watch: MembershipWatch,
        port: Option<ClientPort>,
        mut quorum_port: QuorumPort,
    ) {
        self.complete_pending(&ensemble, &mut watch).await;
        watch.set_pending(false);
        let (mut previous, mut is_stored) = (None, false);
        loop {
            let list = watch.current().await;
            let entries = self.resolver.resolve(&list);
            let is_new = previous.as_ref() != Some(&entries);
            if is_new && !quorum_port.follow(entries.own.as_ref()).await {
                self.resolver.warn_about_own_address(&list);
            }
            if is_new || !is_stored {
                is_stored = self.write_files(&entries, is_new).await;
            }
            let is_bound = self.move_client_port(port.as_ref(), &entries, is_new).await;
            watch.mark_applied(list.version);
            previous = Some(entries);
            tokio::select! {
                () = watch.changed() => {}
                () = tokio::time::sleep(RETRY), if !is_stored || !is_bound => {}
            }
        }
    }

    /// Returns false if the write should be repeated.
    async fn write_files(&mut self, entries: &Entries, logs_failure: bool) -> bool {
        let (mut files, copy) = (self.files.clone(), entries.clone());
        let writing = tokio::task::spawn_blocking(move || files::store(&mut files, &copy).map(|_| files));
        match writing.await.map_err(io::Error::other).and_then(|written| written) {
            Ok(files) => {
                self.files = files;
                true
            }
            Err(error) => {
                let has_no_file = error.kind() == io::ErrorKind::Unsupported;
                if logs_failure && (!has_no_file || self.resolver.has_other_voters(entries)) {
                    tracing::warn!(
                        %error,
                        members = entries.members.to_string().trim_end().replace('\n', ", "),
                        "cannot write the dynamic configuration, which this server needs if it loses its disk; set dynamicConfigFile \
                         to a writable file, or keep the server.N entries current yourself"
                    );
                }
                has_no_file
            }
        }
    }

    /// Returns false if the bind should be repeated.
    async fn move_client_port(
        &mut self,
        port: Option<&ClientPort>,
        entries: &Entries,
        logs_failure: bool,
    ) -> bool {
        let wanted = entries.client.as_ref().filter(|_| entries.client != self.bound);
        let (Some(listener), Some(ClientAddress { host, port })) = (port, wanted) else { return true };
        self.bound = None;
        match listener.rebind(host.clone(), *port).await {
            Ok(()) => {
                tracing::info!(host, port, "a reconfig has moved the ZooKeeper client port");
                self.bound.clone_from(&entries.client);
            }
            Err(error) if logs_failure => tracing::error!(
                host,
                port,
                %error,
                "cannot listen on the ZooKeeper client port that a reconfig has set; free it, or reconfigure another one"
            ),
            Err(_) => {}
        }
        self.bound.is_some()
    }

    /// Completes the reconfig in `.dynamic.next`, unless another change comes first, and deletes the file.
    async fn complete_pending(&mut self, ensemble: &Ensemble, watch: &mut MembershipWatch) {
        let Some(pending) = self.files.pending.take() else { return };
        let (first, file) = (watch.current().await, pending.file.display().to_string());
        // The addresses in the pending reconfig count as changes from this list.
        self.resolver.resolve(&first);
        if pending.applies_to(&first.members) {
            tracing::info!(file, "completing a pending reconfig, which needs a majority of its participants");
            let mut attempts = 0;
            while let Err(error) =
                ensemble.replace_members(&pending.members, first.version, pending.version).await
            {
                attempts += 1;
                if attempts % ATTEMPTS_PER_WARNING == 0 {
                    tracing::warn!(
                        file,
                        %error,
                        "ZooKeeper clients are rejected until the pending reconfig completes; start its participants, or delete this file \
                         on every server and restart them"
                    );
                }
                tokio::time::sleep(RETRY).await;
                if error.is_permanent() || watch.current().await.version != first.version {
                    break;
                }
            }
        }
        let members = pending.members.to_string();
        if watch.current().await.members.to_string() != members {
            tracing::warn!(file, members, "discarding a pending reconfig that was rejected or superseded");
        }
        if let Err(error) = ensemble.world().disk.remove_file(&pending.file) {
            tracing::warn!(file, %error, "delete this file, or the next start may repeat its reconfig");
        }
    }
}
