import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.tools.ConsumerPerformance;
import org.apache.kafka.tools.ProducerPerformance;

/**
 * Runs kafka-producer-perf-test and kafka-consumer-perf-test repeatedly in one JVM, so that their code stays compiled.
 *
 * <p>Each input line is "ACTION BOOTSTRAP TOPIC RECORDS CODEC". The output line is the rate that the tool reports, in records per second.
 */
public final class PerfTools {
    /** Columns of the consumer's report. */
    private static final int CONSUMED_RECORDS = 4, FETCH_RATE = 9;

    public static void main(String[] arguments) throws Exception {
        PrintStream results = System.out;
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
            String[] job = input.nextLine().split(" ");
            String action = job[0], records = job[3];
            String common = "--bootstrap-server " + job[1] + " --topic " + job[2] + " --num-records " + records + " --reporting-interval 600000";
            String[] produce = (common + " --throughput -1 --payload-file payload --command-property compression.type=" + job[4]).split(" ");
            // At the tail, the group continues where its previous run ended.
            String[] consume = (common + " --hide-header --group " + (action.equals("tail") ? job[2] : "group" + System.nanoTime())).split(" ");
            ByteArrayOutputStream report = new ByteArrayOutputStream();
            System.setOut(new PrintStream(report));
            switch (action) {
                case "produce" -> ProducerPerformance.main(produce);
                case "catch-up" -> ConsumerPerformance.main(consume);
                case "tail" -> {
                    var consumer = CompletableFuture.runAsync(() -> ConsumerPerformance.main(consume));
                    ProducerPerformance.main(produce);
                    consumer.get();
                }
                default -> throw new IllegalArgumentException(action);
            }
            results.println(rate(report.toString(), action, records));
        }
    }

    /** Fails unless the tool has transferred exactly the requested number of records. */
    private static String rate(String report, String action, String records) {
        for (String line : report.split("\n")) {
            String[] columns = line.split(", ");
            if (action.equals("produce") && columns[0].equals(records + " records sent")) {
                return columns[1].split(" ")[0];
            }
            if (columns.length > FETCH_RATE && columns[CONSUMED_RECORDS].equals(records)) {
                return columns[FETCH_RATE];
            }
        }
        throw new IllegalStateException("expected " + records + " records:\n" + report);
    }
}
