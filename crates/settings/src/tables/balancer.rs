//! Broker and topic keys of the balancer.
use super::{derived_rows, server_rows};

server_rows! { BALANCER, Zoolog, WhenSet, Acts;
    "balancer.disk.threshold.percent", Int, Some("80"), Between(20, 100), ClusterWide,
        "The disk use above which balancing moves replicas off a node and new partitions avoid it. Balancing fills a \
         node to 10 points below this. 100 disables both limits.";
    "balancer.enable", Boolean, Some("false"), Any, ClusterWide,
        "Whether the controller continuously fills new nodes, replaces the replicas of lost nodes, repairs rack \
         violations and relieves full disks. Drains work without it.";
    "balancer.interval.ms", Int, Some("30000"), AtLeast(100), ClusterWide,
        "How often continuous balancing checks an unchanged cluster, in milliseconds.";
    "balancer.max.moves.per.node", Int, Some("4"), Between(1, 1000), ClusterWide,
        "How many replicas move to a node, and how many off it, at a time. Sixteen partitions below 1 MiB count as one.";
    "balancer.node.timeout.ms", Long, Some("900000"), AtLeast(0), ClusterWide,
        "How long a node must be down before balancing replaces its replicas, in milliseconds.";
    "balancer.throttle.bytes.per.second", Long, Some("33554432"), AtLeast(1), ClusterWide,
        "How fast each node sends, and how fast it receives, replicas that the balancer moves, in bytes per second.";
}

derived_rows! { BALANCER_TOPIC, Zoolog, WhenSet, Acts;
    "balancer.pinned", Boolean, Some("false"), Any, [],
        "Whether balancing and drains leave the topic's replicas where they are.";
}
