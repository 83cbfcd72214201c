package zoolog.junit;

import com.google.gson.JsonObject;
import java.time.Duration;

/** A selection of the next requests of a Kafka API. It has no effect until a fault is applied to it. */
public final class Requests {
    private final ServerProcess process;
    private final JsonObject fields = new JsonObject();

    Requests(ServerProcess process, String api) {
        this.process = process;
        fields.addProperty("api", api);
    }

    /** Selects this many requests instead of one. */
    public Requests count(int count) {
        fields.addProperty("count", count);
        return this;
    }

    /** Selects only requests to this node. */
    public Requests node(int node) {
        fields.addProperty("node", node);
        return this;
    }

    /** Fails the requests with an error code, such as {@code NOT_LEADER_OR_FOLLOWER}. */
    public void fail(String error) {
        JsonObject command = fields.deepCopy();
        command.addProperty("error", error);
        process.send("fail", command);
    }

    /** Closes the connections of the requests instead of responding. */
    public void disconnect() {
        process.send("fail", fields.deepCopy());
    }

    /** Delays the requests. */
    public void delay(Duration delay) {
        JsonObject command = fields.deepCopy();
        command.addProperty("ms", delay.toMillis());
        process.send("delay", command);
    }
}
