import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** A source that counts for ever into the topic `numbers`, and goes on where Connect says that it was. */
public class Counting extends SourceConnector {
    public String version() { return "1"; }
    public void start(Map<String, String> settings) {}
    public void stop() {}
    public ConfigDef config() { return new ConfigDef(); }
    public Class<? extends Task> taskClass() { return Counter.class; }
    public List<Map<String, String>> taskConfigs(int most) { return List.of(Map.of()); }
    public ExactlyOnceSupport exactlyOnceSupport(Map<String, String> settings) { return ExactlyOnceSupport.SUPPORTED; }

    public static class Counter extends SourceTask {
        private static final Map<String, String> SOURCE = Map.of("source", "count");
        private long next;

        public String version() { return "1"; }
        public void stop() {}

        public void start(Map<String, String> settings) {
            Map<String, Object> last = context.offsetStorageReader().offset(SOURCE);
            next = last == null ? 0 : (Long) last.get("number") + 1;
        }

        public List<SourceRecord> poll() throws InterruptedException {
            Thread.sleep(10);
            List<SourceRecord> records = new ArrayList<>();
            for (long end = next + 5; next < end; next++) {
                records.add(new SourceRecord(SOURCE, Map.of("number", next), "numbers", Schema.STRING_SCHEMA, "" + next));
            }
            return records;
        }
    }
}
