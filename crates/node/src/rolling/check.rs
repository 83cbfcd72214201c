//! What the commands that run beside Apache ZooKeeper ask its servers: the dry run, `serve --prepare` and `revert`.
//!
//! Invariant: nothing is written, and no quorum port is contacted.
use super::digests;
use super::guard::ApacheGuard;
use super::survey::{ClientPorts, Service, ask, srvr};
use crate::settings::Settings;
use crate::start_error::Step;
use base::World;
use client::zookeeper::srvr::{ApacheServer, Mode, Release};
use futures_util::future::join_all;
use net::Address;
use takeover::zookeeper::{DigestComparison, converted_end};
use tree::Zxid;

/// The Apache ZooKeeper server that runs with a node's configuration.
#[derive(Clone, Copy, Debug)]
pub struct OwnServer(ApacheServer);

impl OwnServer {
    /// Asks the node's plaintext client port. Returns `None` unless Apache ZooKeeper serves clients there.
    pub fn find(settings: &Settings) -> Step<'_, Option<OwnServer>> {
        Box::pin(async move {
            match ask(own_client_port(settings)).await {
                Service::Serving(server) => Some(OwnServer(server)),
                Service::NotServing | Service::Unknown => None,
            }
        })
    }

    /// Checks a conversion that ends at offset `end`, and was read after the server had responded. Returns what this proves.
    pub fn verify(&self, end: i64) -> Result<String, String> {
        let ApacheServer { release, mode, zxid } = self.0;
        let name = release.map_or("server".to_owned(), |release| format!("ZooKeeper {release}"));
        match end >= converted_end(Zxid(zxid)) {
            true => Ok(format!(
                "the files contain everything that the running {name} has served, up to zxid {}",
                Zxid(zxid)
            )),
            // With `syncEnabled=false` it logs nothing, and no election depends on its files.
            false if mode == Mode::Observer => {
                Ok(format!("the running {name} is an observer, whose node fetches what the files lack"))
            }
            false => Err(format!(
                "the running {name} has served zxid {}, but the files end before it. Check that dataDir and dataLogDir match its \
                 configuration, and that their volumes are mounted",
                Zxid(zxid)
            )),
        }
    }

    /// Compares the digests in the logs with those of this server's tree. Returns what this proves, if anything.
    pub fn verify_digests<'a>(
        self,
        world: &'a World,
        settings: &'a Settings,
    ) -> Step<'a, Result<Option<String>, String>> {
        Box::pin(async move {
            let Some(address) = own_client_port(settings) else { return Ok(None) };
            match digests::compare(&*world.disk, settings, self.0, &address)
                .await
                .map_err(|error| error.to_string())?
            {
                DigestComparison::Equal(zxid) => {
                    Ok(Some(format!("the files had the running server's digest at zxid {zxid}")))
                }
                DigestComparison::Different(zxid) => Err(digests::difference(zxid)),
                DigestComparison::Unknown => Ok(None),
            }
        })
    }

    /// Whether it belongs to an ensemble.
    pub fn is_member(&self) -> bool {
        self.0.mode != Mode::Standalone
    }

    /// Why this server cannot be replaced while the others keep running, as far as it and the configuration show.
    pub fn rolling_obstacle(&self, settings: &Settings) -> Option<String> {
        match self.0.mode {
            Mode::Standalone => Some("the server is standalone".to_owned()),
            _ if super::members_of(settings).is_empty() => {
                Some("the configuration lacks the ensemble's server.N entries".to_owned())
            }
            _ => obstacle(settings, self.0.release),
        }
    }
}

/// The configured plaintext client port, as seen from this host.
fn own_client_port(settings: &Settings) -> Option<Address> {
    let config = settings.zookeeper.as_ref().filter(|it| it.has_client_port && it.client_port != 0)?;
    let bound = config.client_port_address.as_deref().filter(|host| !net::is_unspecified(host));
    let host = bound.or(settings.own_server_entry.as_ref().map(|own| &*own.host)).unwrap_or(net::LOCAL_HOST);
    (!settings.zookeeper_port_is_default).then(|| Address { host: host.to_owned(), port: config.client_port })
}

/// Why the configuration or an Apache server's release rules out a rolling migration.
pub(super) fn obstacle(settings: &Settings, release: Option<Release>) -> Option<String> {
    settings.rolling_obstacle.map(str::to_owned).or_else(|| too_old(release))
}

pub(super) fn too_old(release: Option<Release>) -> Option<String> {
    let release = release.filter(|it| *it < Release::OLDEST)?;
    Some(format!("ZooKeeper {release} is older than {}", Release::OLDEST))
}

/// The findings of a dry run about the running ensemble.
#[derive(Clone, Debug, Default)]
pub struct RollingCheck {
    /// Why the server must not be stopped for a rolling replacement now.
    pub obstacles: Vec<String>,
    /// What could not be checked.
    pub warnings: Vec<String>,
}

/// Checks that a node would recognize the other servers, and that they all run a tested release.
pub fn check_rolling(settings: &Settings, own: Option<OwnServer>) -> Step<'_, RollingCheck> {
    Box::pin(async move {
        let (mut check, ports) = (RollingCheck::default(), ClientPorts::of(settings));
        let has_client_port = settings.zookeeper.as_ref().is_some_and(|it| it.has_client_port);
        match own {
            Some(own) => check.obstacles.extend(own.rolling_obstacle(settings)),
            None if has_client_port => {
                let reason = "Apache ZooKeeper serves no clients on this configuration's clientPort, so its files cannot be verified";
                check.obstacles.push(reason.to_owned());
            }
            None => {
                check.obstacles.extend(obstacle(settings, None));
                let reason =
                    "the server has no plaintext clientPort, so its release and zxid are not checked";
                check.warnings.push(reason.to_owned());
            }
        }
        let mut releases = Vec::from_iter(own.and_then(|own| own.0.release));
        for (id, service) in other_apache_servers(&ports).await {
            match service {
                Some(Service::Serving(server)) => releases.extend(server.release),
                Some(Service::Unknown) => check.warnings.push(format!(
                    "the client port of server {id} does not respond to srvr, so the node cannot compare zxids with it; \
                     end its server.N entry with ;PORT if that port differs"
                )),
                // `zoolog status` decides whether the next step of a replacement that has begun is safe.
                Some(Service::NotServing) => check.warnings.push(format!("server {id} serves no clients")),
                None if is_node(ports.address(id)).await => {}
                None => check.obstacles.push(format!(
                    "server {id} does not respond on its election port; start it, and check the firewall and that electionAlg is 3"
                )),
            }
        }
        check.obstacles.extend(obstacle(settings, releases.iter().copied().min()));
        let untested = releases.into_iter().find(|it| *it >= Release::FIRST_UNTESTED);
        check
            .obstacles
            .extend(untested.map(|release| format!("ZooKeeper {release} is newer than the tested releases")));
        check.obstacles.sort();
        check.obstacles.dedup();
        check
    })
}

/// The lowest zxid among the other members on which Apache ZooKeeper serves clients.
pub fn served_by_apache(settings: &Settings) -> Step<'_, Option<Zxid>> {
    Box::pin(async move {
        let services = other_apache_servers(&ClientPorts::of(settings)).await;
        let zxid = |(_, service): (i32, Option<Service>)| match service? {
            Service::Serving(server) if server.mode != Mode::Standalone => Some(Zxid(server.zxid)),
            _ => None,
        };
        services.into_iter().filter_map(zxid).min()
    })
}

async fn other_apache_servers(ports: &ClientPorts) -> Vec<(i32, Option<Service>)> {
    let guard = &ApacheGuard::new(&ports.members, ports.node_id, true);
    let others: Vec<i32> = ports.members.iter().map(|(id, _)| id).filter(|id| *id != ports.node_id).collect();
    join_all(others.into_iter().map(|id| async move { (id, ports.apache(id, guard).await) })).await
}

/// Whether a migrating node responds on a client port.
async fn is_node(address: Option<Address>) -> bool {
    srvr(address).await.contains("Migration stage: ")
}
