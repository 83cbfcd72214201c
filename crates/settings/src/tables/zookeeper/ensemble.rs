//! ZooKeeper's keys of an ensemble: members, elections, traffic between servers.
//!
//! Names, types, defaults and ranges are those of ZooKeeper 3.9; the sentences are our own.
use super::zookeeper_rows;

zookeeper_rows! { ENSEMBLE, Acts;
    "bootstrapWithMajority", ZooCfg, Boolean, Some("false"), Any,
        "Whether a majority of the `server.N` entries may bootstrap a new ensemble. By default all must be running, because an absent server \
         may hold data. Every running server must have this setting or the file `initialize` in dataDir.",
        Differs("Apache ZooKeeper has no such key.");
    "dynamicConfigFile", ZooCfg, String, None, Any,
        "The file with the `server.N` entries. With `reconfigEnabled=true` the server writes it and updates this key in zoo.cfg.";
    "electionAlg", ZooCfg, Int, Some("3"), Any,
        "The leader election algorithm; ZooKeeper supports only one.",
        Only(&["3"], ELECTIONS);
    "electionPortBindRetry", ZooKeeperProperty, Int, Some("3"), AtLeast(0),
        "How many times, one second apart, a server tries to resolve and bind the address of its own `server.N` entry; 0 is unlimited.";
    "group.N", ZooCfg, String, None, Any,
        "A group of servers in a hierarchical quorum.",
        Nothing(ONE_VOTE_EACH);
    "initLimit", ZooCfg, Int, None, AtLeast(0),
        "How many ticks a server may take to connect to the leader and synchronize.",
        Differs("It is only reported by `conf`; synchronization has no time limit.");
    "observerMasterPort", ZooCfg, Int, Some("0"), Any,
        "The port on which a follower serves observers.",
        Only(&["0"], "observers replicate from the leader's quorum port");
    "oraclePath", ZooCfg, String, None, Any,
        "The oracle file that decides which of two servers continues after a failure.",
        Nothing("a two-node ensemble tolerates no failure; use three nodes");
    "peerType", ZooCfg, String, Some("participant"), OneOfIgnoringCase(&["participant", "observer"]),
        "Whether this server votes (`participant`) or only follows (`observer`).";
    "quorumListenOnAllIPs", ZooCfg, Boolean, Some("false"), Any,
        "Whether the quorum port binds to all interfaces instead of the address in this server's `server.N` entry.";
    "reconfigEnabled", ZooCfg, Boolean, Some("false"), Any,
        "Whether the operation `reconfig` changes the members of the ensemble. The `server.N` entries then only bootstrap it.",
        Differs("The log holds the membership; `zoo.cfg.dynamic.VERSION` is a copy.");
    "server.N", ZooCfg, String, None, Any,
        "A member of the ensemble, as host:port:electionPort[:participant|:observer][;[clientAddress:]clientPort].",
        Differs("The first port uses the Kafka protocol; the second is unused. If several hosts are listed, only the first is used.");
    "standaloneEnabled", ZooCfg, Boolean, Some("true"), Any,
        "Whether a single server runs in standalone mode. If false, a server with a `server.N` entry forms a one-node ensemble that others can join.";
    "syncLimit", ZooCfg, Int, None, AtLeast(0),
        "How many ticks a server may lag behind the leader before it is dropped.",
        Differs("It is only reported by `conf`; controller.quorum.fetch.timeout.ms sets the timeout.");
    "weight.N", ZooCfg, Int, None, Any,
        "How many votes a server has.",
        Only(&["1"], ONE_VOTE_EACH);
}

zookeeper_rows! { TRAFFIC, Nothing(ELECTIONS);
    "cnxTimeout", ZooKeeperProperty, Int, Some("5000"), Any,
        "How long connecting to another server for an election may take, in milliseconds.";
    "connectToLearnerMasterLimit", ZooCfg, Int, Some("0"), Any,
        "How many ticks a server tries to reach the leader; 0 follows initLimit.";
    "fastleader.maxNotificationInterval", ZooKeeperProperty, Int, Some("60000"), Any,
        "The longest wait between two rounds of an election, in milliseconds.";
    "fastleader.minNotificationInterval", ZooKeeperProperty, Int, Some("200"), Any,
        "The shortest wait between two rounds of an election, in milliseconds.";
    "follower.nodelay", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether a follower sets TCP_NODELAY.",
        Only(&["true"], ELECTIONS);
    "follower.skipLearnerRequestToNextProcessor", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether observer requests bypass a follower's request pipeline.";
    "forceSnapshotSync", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the leader always sends a whole snapshot.",
        Only(&["false"], "a node receives a snapshot only when it is behind the log start offset");
    "forward_learner_requests_to_commit_processor_disabled", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether forwarded requests bypass part of the leader's request pipeline.";
    "leader.ackLoggingFrequency", ZooKeeperProperty, Int, Some("1000"), Any,
        "After how many transactions the leader logs how long acknowledgements took.";
    "leader.closeSocketAsync", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the leader closes connections in the background.";
    "leader.maxConcurrentDiffSyncs", ZooKeeperProperty, Int, Some("100"), Any,
        "How many servers may catch up from the log at a time.";
    "leader.maxConcurrentSnapSyncs", ZooKeeperProperty, Int, Some("10"), Any,
        "How many servers may copy a snapshot at a time.";
    "leader.maxTimeToWaitForEpoch", ZooKeeperProperty, Int, Some("-1"), Any,
        "How long a new leader waits for its followers, in milliseconds; -1 follows initLimit.";
    "leader.nodelay", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether the leader sets TCP_NODELAY.",
        Only(&["true"], ELECTIONS);
    "leaderConnectDelayDuringRetryMs", ZooKeeperProperty, Int, Some("100"), Any,
        "How long a server waits before it tries the leader again, in milliseconds.";
    "leaderServes", ZooKeeperProperty, String, Some("yes"), Any,
        "Whether the leader accepts client connections.",
        Only(&["yes"], "every node serves clients; omit the leader from connect strings to reduce its load");
    "learner.asyncSending", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a follower sends to the leader in the background.";
    "learner.closeSocketAsync", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a follower closes connections in the background.";
    "multiAddress.enabled", ZooCfg, Boolean, Some("false"), Any,
        "Whether a server entry can list several addresses.",
        Only(&["false"], "only the first address is used");
    "multiAddress.reachabilityCheckEnabled", ZooCfg, Boolean, Some("true"), Any,
        "Whether a server checks which addresses of a server entry are reachable.",
        Nothing("only the first address is used");
    "multiAddress.reachabilityCheckTimeoutMs", ZooCfg, Int, Some("1000"), Any,
        "The timeout of the reachability check, in milliseconds.",
        Nothing("only the first address is used");
    "observer.election.DelayMs", ZooKeeperProperty, Long, Some("200"), Any,
        "How long an observer waits before it takes part in leader election, in milliseconds.";
    "observer.reconnectDelayMs", ZooKeeperProperty, Long, Some("0"), Any,
        "How long an observer waits before it connects again, in milliseconds.";
    "observer.syncEnabled", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether observers write the log and snapshots to their disks.",
        Only(&["true"], "every node has the log on its disk");
    "observerMaster.sizeLimit", ZooKeeperProperty, Int, Some("33554432"), Any,
        "How many bytes a follower buffers for the observers that it serves.",
        Nothing("observers replicate from the leader's quorum port");
    "quorum.cnxn.threads.size", ZooCfg, Int, Some("20"), Any,
        "How many threads set up connections between servers.",
        Nothing(ONE_POOL);
    "quorumCnxnTimeoutMs", ZooKeeperProperty, Int, Some("-1"), Any,
        "The read timeout for election connections, in milliseconds.";
    "syncEnabled", ZooCfg, Boolean, Some("true"), Any,
        "Whether observers write the log and snapshots to their disks.",
        Only(&["true"], "every node has the log on its disk");
}
