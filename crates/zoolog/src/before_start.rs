//! The options of `serve` that make a node wait for a running Apache ZooKeeper ensemble before it starts.
use base::World;
use clap::Args;
use net::Address;
use node::{OldEnsemble, Preloaded, Settings, StartError};

const HEADING: &str = "Migration from Apache ZooKeeper";

/// The migration options of `serve`.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct MigrationOptions {
    /// Converts the tree while the Apache server on these directories still runs, and replaces that server when it stops
    #[arg(long, conflicts_with_all = ["follow", "join"], help_heading = HEADING)]
    prepare: bool,

    /// Follows the ensemble with these quorum ports (the first port in server.N) and relays clients to it, until `zoolog migration promote`; later starts continue without this option
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = parse, conflicts_with = "join", help_heading = HEADING)]
    follow: Vec<Address>,

    /// The client ports of all old servers [default: the hosts of --follow, with this node's clientPort]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = parse, requires = "follow", help_heading = HEADING)]
    relay_to: Vec<Address>,

    /// Their TLS client ports [default: the hosts of --follow, with this node's secureClientPort]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = parse, requires = "follow", help_heading = HEADING)]
    relay_tls_to: Vec<Address>,
}

impl MigrationOptions {
    /// Returns when the node can start.
    pub(crate) async fn run(
        &self,
        world: &World,
        settings: &mut Settings,
    ) -> Result<Option<Preloaded>, StartError> {
        let given = (!self.follow.is_empty()).then(|| OldEnsemble {
            quorum_ports: self.follow.clone(),
            client_ports: self.relay_to.clone(),
            secure_client_ports: self.relay_tls_to.clone(),
        });
        node::follow_until_promoted(world, settings, given).await?;
        match self.prepare {
            true => node::prepare_beside_server(world, settings).await,
            false => Ok(None),
        }
    }
}

pub(crate) fn parse(text: &str) -> Result<Address, &'static str> {
    net::parse_address(text).ok_or("expected host:port")
}
