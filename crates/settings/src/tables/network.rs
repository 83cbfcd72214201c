//! Broker keys of listeners, connections and sockets.
//!
//! Names, types, defaults and ranges are those of Kafka 4.3; the sentences are our own.
use super::server_rows;

server_rows! { NETWORK, Kafka, Always, Acts;
    "advertised.listeners", List, None, NON_EMPTY_LIST, ReadOnly,
        "The addresses advertised to clients and other brokers, if they differ from listeners. 0.0.0.0 \
         cannot be advertised.";
    "connection.failed.authentication.delay.ms", Int, Some("100"), AtLeast(0), ReadOnly,
        "The delay before closing a connection after failed authentication, in milliseconds. It slows down password guessing.";
    "connections.max.idle.ms", Long, Some("600000"), Any, ReadOnly,
        "How long a connection may be idle before it is closed, in milliseconds.";
    "controller.listener.names", List, None, NON_EMPTY_LIST, ReadOnly,
        "Names of the listeners that only controllers use, in order of preference. Unset means that \
         nodes communicate over the brokers' listeners.";
    "early.start.listeners", List, None, LIST, ReadOnly,
        "Listeners that open before the node has caught up with the cluster's metadata. Unset means the \
         controller's listeners.",
        Nothing("all listeners open together, once the node has caught up");
    "fetch.max.bytes", Int, Some("57671680"), AtLeast(1024), ReadOnly,
        "The maximum size of a fetch response, in bytes. A first batch that exceeds it is still returned.";
    "inter.broker.listener.name", String, None, Any, ReadOnly,
        "The listener for inter-broker communication. Set either this or security.inter.broker.protocol.";
    "listener.security.protocol.map", String, Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"),
        Any, PerBroker,
        "Maps listener names to security protocols. A name that is a protocol maps to itself.";
    "listeners", List, Some("PLAINTEXT://:9092"), NON_EMPTY_LIST, PerBroker,
        "Where the broker listens, as NAME://host:port. An empty host means every interface, port 0 a \
         free port.";
    "max.connection.creation.rate", Int, Some("2147483647"), AtLeast(0), ClusterWide,
        "The maximum number of new connections per second. Further connections are throttled.";
    "max.connections", Int, Some("2147483647"), AtLeast(0), ClusterWide,
        "The maximum number of open connections. At the limit, the broker stops accepting connections.";
    "max.connections.per.ip", Int, Some("2147483647"), AtLeast(0), ClusterWide,
        "The maximum number of connections per IP address; further ones are closed. 0 is allowed only \
         with overrides.";
    "max.connections.per.ip.overrides", String, Some(""), Any, ClusterWide,
        "Per-address or per-host overrides of max.connections.per.ip, as host:limit pairs.";
    "max.incremental.fetch.session.cache.slots", Int, Some("1000"), AtLeast(0), ReadOnly,
        "The maximum number of cached incremental fetch sessions.";
    "max.request.partition.size.limit", Int, Some("2000"), AtLeast(1), ReadOnly,
        "The maximum number of partitions in one page of a metadata response.";
    "queued.max.request.bytes", Long, Some("-1"), Any, ReadOnly,
        "How many bytes of requests may be queued before the broker stops reading; -1 means a quarter of the memory budget.";
    "queued.max.requests", Int, Some("500"), AtLeast(1), ReadOnly,
        "How many requests may be queued before the broker stops reading.",
        Nothing("queued requests are limited by size; use queued.max.request.bytes");
    "request.timeout.ms", Int, Some("30000"), Any, ReadOnly,
        "The timeout for a request to another node, in milliseconds.",
        Nothing(CALLS);
    "security.inter.broker.protocol", String, Some("PLAINTEXT"),
        OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), ReadOnly,
        "The security protocol between brokers. Set either this or inter.broker.listener.name.";
    "socket.connection.setup.timeout.max.ms", Long, Some("30000"), Any, ReadOnly,
        "The maximum connection setup timeout after exponential backoff, in milliseconds.",
        Nothing(CALLS);
    "socket.connection.setup.timeout.ms", Long, Some("10000"), Any, ReadOnly,
        "How long a connection to another node may take to be set up, in milliseconds; it doubles with \
         each failure.",
        Nothing(CALLS);
    "socket.listen.backlog.size", Int, Some("1024"), AtLeast(1), ReadOnly,
        "How many connections may wait to be accepted. The kernel's own limit applies as well.";
    "socket.receive.buffer.bytes", Int, Some("-1"), Any, ReadOnly,
        "The receive buffer of client connections, in bytes; -1 leaves it to the operating system.";
    "socket.request.max.bytes", Int, Some("104857600"), AtLeast(1), ReadOnly,
        "The largest request frame that is read, in bytes; a longer one closes its connection.";
    "socket.send.buffer.bytes", Int, Some("262144"), Any, ReadOnly,
        "The send buffer of incoming connections, in bytes; -1 leaves it to the operating system. Unless it is \
         set, the operating system sizes the buffers of distant followers.";
}
