//! Converts the loaded configuration into a node's settings.
use crate::advertised::Naming;
use crate::client_ports::PortSetting;
use crate::host;
use crate::logins::KERBEROS;
use crate::node_config::NodeConfig;
use controller::config::Listener;
use node::Settings;
use uuid::Uuid;

/// The settings of the node that this configuration describes.
pub fn settings(mut config: NodeConfig) -> Settings {
    let is_broker = config.frontends.kafka != PortSetting::Closed;
    let own_port = config.cluster.own.as_ref().map(|own| own.port);
    if !is_broker {
        let for_peers = &config.broker.controller_listener_names;
        let is_for_peers =
            |listener: &Listener| for_peers.contains(&listener.name) || Some(listener.port) == own_port;
        config.broker.listeners.retain(is_for_peers);
    }
    let kafka_port_is_default = config.frontends.kafka == PortSetting::Default
        && own_port != config.broker.listeners.first().map(|it| it.port);
    if kafka_port_is_default {
        // The advertised port follows the port that the listener is bound to.
        for advertised in &mut config.broker.advertised_listeners {
            advertised.port = 0;
        }
    }
    let naming = Naming::new(&config, host::canonical_host_name);
    let for_clients = naming.for_clients();
    let for_peers = naming.for_peers(&for_clients);
    // The node fills in the directory ID, the cluster ID and its own address.
    let mut ensemble = config.ensemble(Uuid::nil());
    ensemble.cluster = config.quorum(config.new_cluster_id.clone(), None);
    Settings {
        ensemble,
        data_dir: config.data_dir(),
        unifies_peer_port: config.unifies_peer_port(),
        rolling_obstacle: config.rolling_obstacle(),
        bind_attempts: config.bind_attempts(),
        permissions: config.permissions,
        zookeeper: (config.frontends.zookeeper != PortSetting::Closed).then_some(config.zookeeper),
        admin: config.admin,
        zookeeper_port_is_default: config.frontends.zookeeper == PortSetting::Default,
        kafka_port_is_default,
        is_broker,
        chroot: config.chroot,
        log_dirs: if is_broker { config.log_dirs } else { Vec::new() },
        for_clients,
        for_peers: Some(for_peers),
        own_server_entry: config.cluster.own,
        jaas: config.jaas,
        kerberos: KERBEROS,
        cluster_size: config.cluster.size,
        supported_level: node::ClusterLevel::CURRENT,
        broker_runtime: None,
        bucket: None,
        broker: config.broker,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::load;

    fn of(pairs: &[(&str, &str)]) -> Settings {
        let pairs: Vec<_> =
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        settings(load(&base::SystemDisk, &[], &pairs, &[]).expect("a configuration"))
    }

    fn may_be_elsewhere(pairs: &[(&str, &str)]) -> (bool, bool) {
        let settings = of(pairs);
        (settings.zookeeper_port_is_default, settings.kafka_port_is_default)
    }

    #[test]
    fn an_implicit_default_port_may_be_in_use() {
        assert_eq!(may_be_elsewhere(&[]), (true, true));
        let zoo = [
            ("clientPort", "2182"),
            ("server.1", "localhost:2888:3888"),
            ("server.2", "localhost:2889:3889"),
        ];
        let zoo = [&zoo[..], &[("node.id", "1")]].concat();
        assert_eq!(may_be_elsewhere(&zoo), (false, true));
        assert_eq!(of(&zoo).for_clients[0].port, 0, "the bound port is advertised");
        assert_eq!(may_be_elsewhere(&[("listeners", "PLAINTEXT://:9093")]), (true, false));
        assert_eq!(may_be_elsewhere(&[("advertised.listeners", "PLAINTEXT://outside:9092")]), (true, false));
        // A broker that points to a ZooKeeper on that port must not silently use its own tree instead.
        assert_eq!(may_be_elsewhere(&[("zookeeper.connect", "localhost:2181")]), (false, true));
        let voters = [("controller.quorum.voters", "1@localhost:9092,2@localhost:9093"), ("node.id", "1")];
        assert_eq!(may_be_elsewhere(&voters), (true, false));
    }

    #[test]
    fn an_empty_value_disables_a_front_end() {
        let zookeeper = of(&[("listeners", "")]);
        assert!(
            !zookeeper.is_broker && zookeeper.zookeeper.is_some() && zookeeper.broker.listeners.is_empty()
        );
        let member = of(&[
            ("listeners", ""),
            ("server.1", "localhost:2888:3888"),
            ("server.2", "localhost:2889:3889"),
            ("node.id", "1"),
        ]);
        let ports: Vec<u16> = member.broker.listeners.iter().map(|listener| listener.port).collect();
        assert_eq!(ports, [2888], "the others still reach it");
        let kafka = of(&[("clientPort", "")]);
        assert!(kafka.is_broker && kafka.zookeeper.is_none());
    }
}
