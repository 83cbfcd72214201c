package zoolog.junit;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/**
 * A running Kafka cluster, ZooKeeper ensemble and schema registry on free loopback ports.
 *
 * <p>It stops and removes its data on {@link #close}, or when the JVM exits. Failures are thrown as {@link ZoologException}.
 */
public final class Zoolog implements AutoCloseable {
    /** The addresses of one node. They stay the same when it restarts. */
    public record Node(int id, String kafka, String zookeeper, String schemaRegistry, String http) {
    }

    private final ServerProcess process;
    private final JsonObject ready;

    private Zoolog(ServerProcess process) {
        this.process = process;
        this.ready = process.read();
    }

    /** Starts one node and waits until it is ready. */
    public static Zoolog start() {
        return start(1);
    }

    /** Starts a cluster and waits until it is ready. Each setting is {@code key=value}. */
    public static Zoolog start(int nodes, String... settings) {
        List<String> command = new ArrayList<>(List.of(Binary.find().toString(), "dev", "--temporary", "-o", "json"));
        command.add("--nodes=" + nodes);
        for (String setting : settings) {
            command.add("--override=" + setting);
        }
        return new Zoolog(new ServerProcess(command));
    }

    /** The value for {@code bootstrap.servers}. */
    public String kafka() {
        return ready.get("kafka").getAsString();
    }

    /** The ZooKeeper connection string. */
    public String zookeeper() {
        return ready.get("zookeeper").getAsString();
    }

    /** The URL of the schema registry. */
    public String schemaRegistry() {
        return ready.get("schema_registry").getAsString();
    }

    /** The URL of the web console and the metrics. */
    public String http() {
        return ready.get("http").getAsString();
    }

    /** The temporary data directory. */
    public Path directory() {
        return Path.of(ready.get("directory").getAsString());
    }

    /** The nodes, whose IDs start at 1. */
    public List<Node> nodes() {
        List<Node> nodes = new ArrayList<>();
        for (JsonElement element : ready.getAsJsonArray("nodes")) {
            JsonObject node = element.getAsJsonObject();
            nodes.add(new Node(node.get("id").getAsInt(), node.get("kafka").getAsString(), node.get("zookeeper").getAsString(),
                    node.get("schema_registry").getAsString(), node.get("http").getAsString()));
        }
        return List.copyOf(nodes);
    }

    /** Kills a node with SIGKILL. Its data stays. */
    public void kill(int node) {
        process.send("kill", withNode(node));
    }

    /** Kills a node if it runs, starts it on the same ports, and waits until it is ready. */
    public void restart(int node) {
        process.send("restart", withNode(node));
    }

    /** Suspends a node. Its connections stay open, but it does not respond. */
    public void freeze(int node) {
        process.send("freeze", withNode(node));
    }

    /** Resumes a frozen node. */
    public void thaw(int node) {
        process.send("thaw", withNode(node));
    }

    /** Makes another node the leader of a partition, and returns its ID. */
    public int moveLeader(String topic, int partition) {
        return moveLeader(topic, partition, new JsonObject());
    }

    /** Makes this node the leader of a partition, and returns its ID. */
    public int moveLeader(String topic, int partition, int node) {
        return moveLeader(topic, partition, withNode(node));
    }

    private int moveLeader(String topic, int partition, JsonObject fields) {
        fields.addProperty("topic", topic);
        fields.addProperty("partition", partition);
        return process.send("move-leader", fields).get("leader").getAsInt();
    }

    /** Expires a ZooKeeper session, whose ID is {@code ZooKeeper.getSessionId()}. */
    public void expireSession(long session) {
        JsonObject fields = new JsonObject();
        fields.addProperty("session", "0x" + Long.toHexString(session));
        process.send("expire-session", fields);
    }

    /** Selects the next request of a Kafka API, to fail or delay it: {@code next("Produce").count(2).disconnect()}. */
    public Requests next(String api) {
        return new Requests(process, api);
    }

    /** Stops the cluster and waits until its data is removed. Further calls do nothing. */
    @Override
    public void close() {
        process.stop();
    }

    private static JsonObject withNode(int node) {
        JsonObject fields = new JsonObject();
        fields.addProperty("node", node);
        return fields;
    }
}
