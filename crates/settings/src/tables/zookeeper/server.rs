//! ZooKeeper's keys of a single server: ports, directories, sessions, limits, znodes.
//!
//! Names, types, defaults and ranges are those of ZooKeeper 3.9; the sentences are our own.
use super::zookeeper_rows;

zookeeper_rows! { SERVER, Acts;
    "4lw.commands.whitelist", ZooKeeperProperty, String, Some("srvr,ruok"), Any,
        "A comma-separated list of enabled four-letter commands; `*` enables all.";
    "clientPort", ZooCfg, Int, Some("2181"), Between(0, 65_535),
        "The port for ZooKeeper clients; 0 selects a free port. An empty value (`clientPort=`) disables the listener.";
    "clientPortAddress", ZooCfg, String, None, Any,
        "The address on which clientPort listens. Unset means every interface.";
    "clientPortListenBacklog", ZooCfg, Int, Some("-1"), AtLeast(-1),
        "The listen backlog; -1 uses the server's default.";
    "dataDir", ZooCfg, String, None, Any,
        "The data directory, which contains `myid`, the znode log and, unless log.dirs is set, Kafka partitions. Defaults to log.dirs.";
    "dataLogDir", ZooCfg, String, None, Any,
        "A separate directory for the znode log, for example on a faster disk. Defaults to dataDir.";
    "emulate353TTLNodes", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether TTL znodes use the format of ZooKeeper 3.5.3.",
        Only(&["false"], "TTL znodes use the format of ZooKeeper 3.5.4 and later");
    "enforceQuota", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether writes that exceed a hard quota are rejected.";
    "extendedTypesEnabled", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether TTL znodes can be created.";
    "globalOutstandingLimit", ZooKeeperProperty, Int, Some("1000"), AtLeast(1),
        "How many requests may be outstanding before the servers stop reading from clients. Voters share the limit.";
    "jute.maxbuffer", ZooKeeperProperty, Int, Some("1048575"), AtLeast(1),
        "The maximum request size, and thus approximately the maximum znode size, in bytes.";
    "jute.maxbuffer.extrasize", ZooKeeperProperty, Int, Some("1048575"), Any,
        "How far a transaction may exceed jute.maxbuffer on the server, in bytes.",
        Nothing("any request within jute.maxbuffer is stored, regardless of its size in the log");
    "largeRequestMaxBytes", ZooKeeperProperty, Int, Some("104857600"), Any,
        "The maximum total size of in-flight large requests, in bytes.",
        Nothing("in-flight requests are limited by count; use globalOutstandingLimit");
    "largeRequestThreshold", ZooKeeperProperty, Int, Some("-1"), Any,
        "The size from which a request counts as large, in bytes; -1 turns that limit off.",
        Only(&["-1"], "in-flight requests are limited by count; use globalOutstandingLimit");
    "localSessionsEnabled", ZooCfg, Boolean, Some("false"), Any,
        "Whether new sessions are local to their server. A local session cannot fail over or create ephemeral znodes. A standalone server has no local sessions.";
    "localSessionsUpgradingEnabled", ZooCfg, Boolean, Some("false"), Any,
        "Whether a local session is upgraded to a global one when it creates an ephemeral znode.";
    "maxClientCnxns", ZooCfg, Int, Some("60"), RaisedTo(0),
        "The maximum number of connections per IP address; 0 sets no limit.";
    "maxCnxns", ZooKeeperProperty, Int, Some("0"), RaisedTo(0),
        "The maximum total number of connections; 0 sets no limit.";
    "maxSessionTimeout", ZooCfg, Int, Some("-1"), AtLeast(-1),
        "The longest session timeout that a client gets, in milliseconds; -1 is 20 ticks.";
    "minSessionTimeout", ZooCfg, Int, Some("-1"), AtLeast(-1),
        "The shortest session timeout that a client gets, in milliseconds; -1 is 2 ticks.";
    "nio.sessionlessCnxnTimeout", ZooKeeperProperty, Int, Some("10000"), AtLeast(1),
        "How long a connection may stay open without a session, in milliseconds.";
    "readonlymode.enabled", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether a server that has lost its quorum serves read-only clients.";
    "skipACL", ZooKeeperProperty, String, Some("no"), Any,
        "`yes`, in lowercase, disables ACL checks; any other value enforces them.";
    "tickTime", ZooCfg, Int, Some("3000"), AtLeast(1),
        "The length of a tick, in milliseconds. By default, session timeouts range from 2 to 20 ticks.";
    "znode.container.checkIntervalMs", ZooKeeperProperty, Int, Some("60000"), AtLeast(1),
        "How often the server checks for empty containers and expired TTL znodes, in milliseconds.";
    "znode.container.maxNeverUsedIntervalMs", ZooKeeperProperty, Long, Some("0"), Any,
        "The age at which a container that never had a child is deleted, in milliseconds; 0 keeps it.";
    "znode.container.maxPerMinute", ZooKeeperProperty, Int, Some("10000"), AtLeast(1),
        "The maximum number of container and TTL znodes deleted per minute.";
}

zookeeper_rows! { THROTTLES, Nothing(REQUEST_THROTTLE);
    "connection_throttle_decrease_ratio", ZooKeeperProperty, Double, Some("0"), Any,
        "The fraction of tokens below which the connection drop probability decreases.",
        Acts;
    "connection_throttle_drop_decrease", ZooKeeperProperty, Double, Some("0.002"), Any,
        "The step by which the connection drop probability decreases.",
        Acts;
    "connection_throttle_drop_increase", ZooKeeperProperty, Double, Some("0.02"), Any,
        "The step by which the connection drop probability increases.",
        Acts;
    "connection_throttle_fill_count", ZooKeeperProperty, Int, Some("1"), Any,
        "The number of tokens added to the connection throttle per refill.",
        Acts;
    "connection_throttle_fill_time", ZooKeeperProperty, Int, Some("1"), Any,
        "The refill interval of the connection throttle, in milliseconds.",
        Acts;
    "connection_throttle_freeze_time", ZooKeeperProperty, Int, Some("-1"), Any,
        "The interval between adjustments of the connection drop probability, in milliseconds.",
        Acts;
    "connection_throttle_global_session_weight", ZooKeeperProperty, Int, Some("3"), Any,
        "How many tokens a new global session takes.",
        Acts;
    "connection_throttle_local_session_weight", ZooKeeperProperty, Int, Some("1"), Any,
        "How many tokens a new local session takes.",
        Acts;
    "connection_throttle_renew_session_weight", ZooKeeperProperty, Int, Some("2"), Any,
        "How many tokens a renewed session takes.",
        Acts;
    "connection_throttle_tokens", ZooKeeperProperty, Int, Some("0"), Any,
        "The size of the connection throttle's token bucket; 0 disables the throttle.",
        Acts;
    "connection_throttle_weight_enabled", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether the connection throttle weights sessions by type.",
        Acts;
    "request_stale_connection_check", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether requests from closed connections are dropped.",
        Nothing(REQUEST_THROTTLE);
    "request_stale_latency_check", ZooKeeperProperty, Boolean, Some("false"), Any,
        "Whether requests that took longer than their session's timeout are dropped.",
        Only(&["false"], REQUEST_THROTTLE);
    "request_throttle_drop_stale", ZooKeeperProperty, Boolean, Some("true"), Any,
        "Whether the throttle drops stale requests rather than pass them on.",
        Nothing(REQUEST_THROTTLE);
    "request_throttle_max_requests", ZooKeeperProperty, Int, Some("0"), Any,
        "The maximum number of requests processed concurrently; 0 disables the throttle.",
        Acts;
    "request_throttle_stall_time", ZooKeeperProperty, Int, Some("100"), Any,
        "How long a throttled request waits between checks, in milliseconds.",
        Acts;
    "request_throttler.shutdownTimeout", ZooKeeperProperty, Int, Some("10000"), Any,
        "How long shutdown waits for throttled requests to drain, in milliseconds.",
        Nothing(REQUEST_THROTTLE);
    "throttled_op_wait_time", ZooKeeperProperty, Int, Some("0"), Any,
        "How long a request can be throttled before it fails, in milliseconds; 0 sets no limit.",
        Acts;
}
