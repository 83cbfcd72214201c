import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Counts each distinct value in the topic "orders" and writes every new count to "counts", exactly once. */
public class RunningCount {
    public static void main(String[] args) throws Exception {
        String bootstrapServers = args[0];
        KafkaSource<String> orders = KafkaSource.<String>builder()
                .setBootstrapServers(bootstrapServers)
                .setTopics("orders")
                .setGroupId("running-count")
                .setStartingOffsets(OffsetsInitializer.earliest())
                .setProperty("isolation.level", "read_committed")
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        KafkaSink<String> counts = KafkaSink.<String>builder()
                .setBootstrapServers(bootstrapServers)
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix("running-count")
                // Flink's default of one hour exceeds the broker's default transaction.max.timeout.ms.
                .setProperty("transaction.timeout.ms", "900000")
                .setRecordSerializer(KafkaRecordSerializationSchema.builder()
                        .setTopic("counts")
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build())
                .build();

        StreamExecutionEnvironment env = StreamExecutionEnvironment.getExecutionEnvironment();
        env.fromSource(orders, WatermarkStrategy.noWatermarks(), "orders")
                .map(item -> Tuple2.of(item, 1L))
                .returns(Types.TUPLE(Types.STRING, Types.LONG))
                .keyBy(count -> count.f0)
                .sum(1)
                .map(count -> count.f0 + " " + count.f1)
                .sinkTo(counts);
        env.execute("running-count");
    }
}
