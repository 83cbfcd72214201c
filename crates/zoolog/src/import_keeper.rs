//! `zoolog import --from-keeper`: connects to the source as a ZooKeeper client and copies its tree.
use crate::import::{PROGRESS_INTERVAL_MS, explained};
use base::World;
use base::properties::Properties;
use client::zookeeper::{Ensemble, ZooKeeper};
use client::{Access, ZooKeeperLogin, parse_servers};
use commands::Contacted;
use std::error::Error;
use takeover::Report;

/// The usual `tcp_port` of ClickHouse Keeper.
const KEEPER_PORT_DEFAULT: u16 = 9181;

pub(crate) async fn run(
    world: &World,
    servers: &str,
    properties: &Properties,
    user: Option<&str>,
    settings: &node::Settings,
) -> Result<Report, Box<dyn Error>> {
    let mut access = Access::for_zookeeper(properties)?;
    if let Some(name) = user {
        let password = std::env::var("ZOOLOG_PASSWORD")
            .map_err(|_| format!("no password for {name}; set ZOOLOG_PASSWORD"))?;
        access.login = Some(ZooKeeperLogin {
            by_sasl: false,
            name: name.to_owned(),
            password: password.as_str().into(),
        });
    }
    let ensemble = Ensemble { servers: parse_servers(servers, KEEPER_PORT_DEFAULT)?, chroot: String::new() };
    let contacted = Contacted::of_zookeeper(&ensemble.servers, &access);
    let mut source = explained(&contacted, ZooKeeper::connect(&ensemble, &access).await).await?;
    let mut printed_ms = world.clock.monotonic_ms();
    let progress = |count| {
        if world.clock.monotonic_ms() - printed_ms >= PROGRESS_INTERVAL_MS {
            printed_ms = world.clock.monotonic_ms();
            println!("{count} znodes copied");
        }
    };
    let report =
        import::import_tree(&*world.disk, &mut source, &node::directories_of(settings), progress).await;
    source.close().await;
    Ok(explained(&contacted, report).await?)
}
