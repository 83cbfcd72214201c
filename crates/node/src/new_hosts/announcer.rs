//! The part of `zoolog fence` that runs while the server does: it follows the transaction log, and announces itself to a promotion.
//! If the server does not admit it as a client, it gives the announcement to the new nodes instead.
//!
//! Invariants: an announcement is written only if the server could be fenced at that moment. The server has a connection from this
//! process only for that write, and for `srvr`.
use crate::migration::directories_of;
use crate::settings::Settings;
use crate::start_error::StartError;
use base::World;
use client::zookeeper::fencing::{
    ANNOUNCEMENTS_ZNODE, Announcement, KEY_ZNODE, Key, exchange_announcements, listed_nodes,
};
use client::zookeeper::promotion::ZNODE;
use client::zookeeper::srvr::{ApacheServer, Mode};
use client::zookeeper::{Ensemble, ZooKeeper, four_letter_command};
use client::{Access, ZooKeeperLogin};
use futures_util::future::join_all;
use net::Address;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::time::Duration;
use takeover::Directories;
use takeover::zookeeper::LogEnd;
use tokio::net::{TcpSocket, lookup_host};
use tokio::time::{Instant, sleep};
use zookeeper::ZooKeeperConfig;

const LOG_INTERVAL: Duration = Duration::from_millis(50);
/// How long a follower may take to log a transaction that it has applied.
const LOG_TIMEOUT: Duration = Duration::from_secs(5);
/// Each failed attempt means that the command on another host has written its announcement.
const WRITE_ATTEMPTS: usize = 32;

pub(super) struct Announcer<'a> {
    world: &'a World,
    directories: Directories,
    access: &'a Access<ZooKeeperLogin>,
    /// `None` if the server only accepts TLS, and `access` has none.
    client_port: Option<Address>,
    announcement: &'a Announcement,
    log: LogEnd,
}

impl<'a> Announcer<'a> {
    /// Checks that the directories have the log of the running server.
    pub(super) async fn open(
        world: &'a World,
        settings: &Settings,
        config: &ZooKeeperConfig,
        access: &'a Access<ZooKeeperLogin>,
        announcement: &'a Announcement,
    ) -> Result<Announcer<'a>, StartError> {
        let mut announcer = Announcer {
            world,
            directories: directories_of(settings),
            access,
            client_port: client_port(config, &announcement.address.host, access.tls.is_some()),
            announcement,
            log: LogEnd::watching(&[ANNOUNCEMENTS_ZNODE, KEY_ZNODE, ZNODE]),
        };
        // An observer may write no log. The start of an epoch is no transaction.
        let server =
            announcer.server().await.filter(|it| it.mode != Mode::Observer && it.zxid & 0xffff_ffff > 0);
        let (applied, deadline) = (server.map_or(0, |it| it.zxid), Instant::now() + LOG_TIMEOUT);
        loop {
            let is_last_attempt = Instant::now() >= deadline;
            announcer.directories.follow_log(&*world.disk, &mut announcer.log)?;
            if announcer.log.zxid.0 >= applied {
                return Ok(announcer);
            }
            if is_last_attempt {
                return Err(StartError::Failed(format!(
                    "the running server is at zxid {applied:#x}, but the files in {} end at {}; \
                     use the server's dataDir and dataLogDir, and mount both",
                    announcer.directories.znodes.display(),
                    announcer.log.zxid
                )));
            }
            sleep(LOG_INTERVAL).await;
        }
    }

    /// Responds once to each key that appears in the log.
    pub(super) async fn run(mut self) -> Infallible {
        let (mut handled, mut has_failed) = (None, false);
        loop {
            let read = self.directories.follow_log(&*self.world.disk, &mut self.log);
            if let Err(error) = read.as_ref()
                && !has_failed
            {
                tracing::warn!(%error, "cannot read the transaction log; a promotion will not count this server");
            }
            has_failed = read.is_err();
            // Once the pause has begun, a new session would abort the promotion.
            let is_paused = |owner| self.log.znode(ZNODE).is_some_and(|znode| znode.owner == owner);
            let key = self.log.znode(KEY_ZNODE).filter(|it| it.is_alive && !is_paused(it.owner));
            if let Some(key) = key.filter(|it| handled != Some(it.czxid)) {
                handled = Some(key.czxid);
                match self.announce(&Key::of_data(&key.data)).await {
                    Ok(()) => tracing::info!("announced to the promotion that this server can be fenced"),
                    Err(reason) => tracing::error!(reason, "the promotion will not count this server"),
                }
            }
            sleep(LOG_INTERVAL).await;
        }
    }

    async fn server(&self) -> Option<ApacheServer> {
        ApacheServer::parse(&four_letter_command(self.client_port.as_ref()?, self.access, "srvr").await.ok()?)
    }

    async fn announce(&self, key: &Key) -> Result<(), String> {
        self.directories.require_writable_old_host(&*self.world.disk).map_err(|error| error.to_string())?;
        let address = &self.announcement.address;
        if is_unavailable(address).await && self.server().await.is_some_and(|it| it.mode != Mode::Leader) {
            return Err(format!(
                "the quorum port {address} is in use by another program, or needs privileges"
            ));
        }
        let line = self.announcement.signed(key);
        let Err(reason) = self.write(&line).await else { return Ok(()) };
        let nodes = self.log.znode(ANNOUNCEMENTS_ZNODE).map(|it| listed_nodes(&it.data)).unwrap_or_default();
        let responses = join_all(nodes.iter().map(|node| exchange_announcements(node, &line))).await;
        match responses.iter().flatten().any(|stored| stored.contains(&line)) {
            true => Ok(()),
            false => Err(format!(
                "{reason}, and no node in --zk of the promotion is reachable. If the server requires TLS or SASL, pass --command-config"
            )),
        }
    }

    /// Writes the announcement as a client of the server.
    async fn write(&self, line: &str) -> Result<(), String> {
        let client_port = self.client_port.clone().ok_or("the server has no plaintext clientPort")?;
        let ensemble = Ensemble { servers: vec![client_port], chroot: String::new() };
        let mut session =
            ZooKeeper::connect(&ensemble, self.access).await.map_err(|error| error.to_string())?;
        let written = append(&mut session, line).await;
        session.close().await;
        written.map_err(|error| error.to_string())
    }
}

async fn append(session: &mut ZooKeeper, line: &str) -> Result<(), client::Error> {
    let mut result = Ok(());
    for _ in 0..WRITE_ATTEMPTS {
        // A follower logs the key before it applies the earlier transactions.
        session.synced_zxid().await?;
        let (data, stat) = session.get(ANNOUNCEMENTS_ZNODE).await?;
        let data = [data.as_deref().unwrap_or_default(), line.as_bytes()].concat();
        result = session.set(ANNOUNCEMENTS_ZNODE, data.into(), Some(stat.version)).await.map(drop);
        if !matches!(result, Err(client::Error::ZooKeeper { .. })) {
            break;
        }
    }
    result
}

/// Whether the port could not be opened. The socket does not listen, so the server can still bind the port if it is elected meanwhile.
async fn is_unavailable(address: &Address) -> bool {
    let Some(local) = lookup_host((&*address.host, address.port)).await.ok().and_then(|mut all| all.next())
    else {
        return true;
    };
    let socket = if local.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let bound = socket.and_then(|socket| socket.set_reuseaddr(true).and_then(|()| socket.bind(local)));
    bound.is_err_and(|error| error.kind() != ErrorKind::AddrNotAvailable)
}

/// The server's client port, as seen from its own host. A certificate is valid for the name in the `server.N` entry.
fn client_port(config: &ZooKeeperConfig, own_host: &str, has_tls: bool) -> Option<Address> {
    let (host, port) = match &config.secure_port {
        Some(secure) if has_tls => (secure.address.as_deref(), secure.port),
        _ if config.has_client_port => (config.client_port_address.as_deref(), config.client_port),
        _ => return None,
    };
    let named = host.into_iter().chain(has_tls.then_some(own_host)).find(|host| !net::is_unspecified(host));
    Some(Address { host: named.unwrap_or(net::LOCAL_HOST).to_owned(), port })
}
