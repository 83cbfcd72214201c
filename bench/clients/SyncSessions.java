import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ZKClientConfig;

/**
 * Synchronous ZooKeeper sessions with one thread and one znode each: 90% getData and 10% setData.
 *
 * <p>Reads one command per line ("open ADDRESS,... [KEY_STORE TRUST_STORE]", "run MILLISECONDS" or "close") and prints a number
 * when it is done: for "run", the completed requests. Sessions with stores use TLS. Any error ends the process.
 */
public class SyncSessions {
    private static final int SESSIONS = 100;
    private static final int SESSION_TIMEOUT_MS = 30_000;
    private static final int WRITE_PERCENT = 10;
    private static final byte[] DATA = new byte[100];
    private static final ZooKeeper[] sessions = new ZooKeeper[SESSIONS];

    public static void main(String[] arguments) throws Exception {
        ExecutorService threads = Executors.newFixedThreadPool(SESSIONS);
        try (BufferedReader input = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line; (line = input.readLine()) != null; ) {
                String[] words = line.split(" ");
                long start = System.nanoTime();
                List<Callable<Long>> tasks = new ArrayList<>();
                for (int i = 0; i < SESSIONS; i++) {
                    int index = i;
                    tasks.add(() -> switch (words[0]) {
                        case "open" -> open(index, words[1].split(","), config(words));
                        case "run" -> run(index, start + Long.parseLong(words[1]) * 1_000_000);
                        case "close" -> close(index);
                        default -> throw new IllegalArgumentException(words[0]);
                    });
                }
                long total = 0;
                for (Future<Long> result : threads.invokeAll(tasks)) {
                    total += result.get();
                }
                System.out.println(total);
            }
        } finally {
            threads.shutdownNow();
        }
    }

    private static String path(int index) {
        return "/java-" + index;
    }

    private static ZKClientConfig config(String[] words) {
        ZKClientConfig config = new ZKClientConfig();
        if (words.length > 2) {
            config.setProperty("zookeeper.client.secure", "true");
            config.setProperty("zookeeper.clientCnxnSocket", "org.apache.zookeeper.ClientCnxnSocketNetty");
            config.setProperty("zookeeper.ssl.keyStore.location", words[2]);
            config.setProperty("zookeeper.ssl.trustStore.location", words[3]);
        }
        return config;
    }

    private static long open(int index, String[] addresses, ZKClientConfig config) throws Exception {
        // One at a time, because ZooKeeper's accept backlog is smaller than the number of sessions.
        synchronized (sessions) {
            sessions[index] = new ZooKeeper(addresses[index % addresses.length], SESSION_TIMEOUT_MS, event -> {}, config);
            sessions[index].exists("/", false);
        }
        sessions[index].create(path(index), DATA, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT);
        return 1;
    }

    private static long run(int index, long deadline) throws Exception {
        String path = path(index);
        long requests = 0;
        for (; System.nanoTime() - deadline < 0; requests++) {
            if (ThreadLocalRandom.current().nextInt(100) < WRITE_PERCENT) {
                sessions[index].setData(path, DATA, -1);
            } else if (sessions[index].getData(path, false, null).length != DATA.length) {
                throw new IllegalStateException("wrong data in " + path);
            }
        }
        return requests;
    }

    private static long close(int index) throws Exception {
        sessions[index].delete(path(index), -1);
        sessions[index].close();
        return 1;
    }
}
