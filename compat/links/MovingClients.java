import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/** The Java clients of applications.py. Reads `start ROLE SERVERS RUN` and `stop ROLE`, and prints one line per event. */
public class MovingClients extends Thread implements ConsumerRebalanceListener {
    private static final Duration POLL = Duration.ofMillis(100);

    private final String role, name, servers, run, stateDirectory;
    private volatile boolean isStopping;

    MovingClients(String[] command, String stateDirectory) {
        this.role = command[1];
        this.name = "java-" + role;
        this.servers = command[2];
        this.run = command[3];
        this.stateDirectory = stateDirectory;
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, MovingClients> clients = new HashMap<>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] command = line.split(" ");
            if (command[0].equals("start")) {
                clients.put(command[1], new MovingClients(command, arguments[0]));
                clients.get(command[1]).start();
            } else {
                clients.get(command[1]).isStopping = true;
            }
        }
        System.exit(0);
    }

    public void run() {
        try {
            switch (role) {
                case "producer" -> produce();
                case "pipeline" -> copy();
                case "streams" -> count();
                default -> consume();
            }
        } catch (Exception error) {
            fail(error);
        }
        emit("stopped");
    }

    private void emit(String event) { System.out.println(name + " " + event.replace('\n', ' ')); }
    private void fail(Throwable error) { emit("error " + error + " caused by " + error.getCause()); }
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) { emit("rebalance"); }
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) { emit("rebalance"); }

    private Properties settings(Map<String, String> more) {
        var settings = new Properties();
        settings.putAll(Map.of("bootstrap.servers", servers, "client.id", name, "auto.offset.reset", "earliest"));
        settings.putAll(more);
        return settings;
    }

    private KafkaProducer<String, String> producer(Map<String, String> more) {
        return new KafkaProducer<>(settings(more), new StringSerializer(), new StringSerializer());
    }

    private KafkaConsumer<String, String> consumer(Map<String, String> more) {
        var consumer = new KafkaConsumer<>(settings(more), new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("input"), this);
        return consumer;
    }

    private void produce() throws InterruptedException {
        try (var producer = producer(Map.of())) {
            for (int number = 0; !isStopping; number++) {
                String value = run + ":" + number;
                producer.send(new ProducerRecord<>("input", number % 4, "" + number % 4, value), (stored, error) -> {
                    if (error == null) emit("progress " + stored.partition() + " " + stored.offset() + " " + value);
                    else fail(error);
                });
                Thread.sleep(100);
            }
        }
    }

    private void consume() {
        try (var consumer = consumer(Map.of("group.id", role, "group.protocol", role, "auto.commit.interval.ms", "500"))) {
            while (!isStopping) {
                consumer.poll(POLL).forEach(it -> emit("progress " + it.partition() + " " + it.offset() + " " + it.value()));
            }
        }
    }

    private void copy() throws InterruptedException {
        var reading = Map.of("group.id", name, "enable.auto.commit", "false", "isolation.level", "read_committed");
        try (var consumer = consumer(reading); var producer = producer(Map.of("transactional.id", name))) {
            producer.initTransactions();
            while (!isStopping) {
                var records = consumer.poll(POLL);
                if (records.isEmpty()) continue;
                producer.beginTransaction();
                records.forEach(it -> producer.send(new ProducerRecord<>(name, it.partition(), it.key(), it.value())));
                producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                Thread.sleep(300);
                producer.commitTransaction();
                emit("progress");
            }
        }
    }

    /** The store is in memory, so every start restores it from the changelog. */
    private void count() throws InterruptedException {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("input").groupByKey().count(Materialized.as(Stores.inMemoryKeyValueStore("counts")))
            .toStream().mapValues(count -> count.toString()).peek((key, count) -> emit("progress")).to(name);
        var serde = Serdes.StringSerde.class.getName();
        var streams = new KafkaStreams(builder.build(), settings(Map.of(
            "application.id", name, "processing.guarantee", "exactly_once_v2", "commit.interval.ms", "500",
            "statestore.cache.max.bytes", "0", "state.dir", stateDirectory, "group.instance.id", name,
            "transaction.timeout.ms", "60000", "default.key.serde", serde, "default.value.serde", serde)));
        streams.setStateListener((state, before) -> { if (state == KafkaStreams.State.REBALANCING) emit("rebalance"); });
        streams.setUncaughtExceptionHandler(error -> {
            fail(error);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        try (streams) {
            streams.start();
            while (!isStopping) Thread.sleep(100);
        }
    }
}
