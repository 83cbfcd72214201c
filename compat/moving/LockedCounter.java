import java.util.Arrays;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.StandardLockInternalsDriver;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.data.Stat;

/**
 * A Curator client that increments a counter under a lock and watches it. Arguments: the hosts and the session timeout in milliseconds.
 *
 * <p>It prints `wrote VERSION ZXID`, `saw VERSION` and `error TEXT`. After one byte on stdin it stops writing and prints `stopped`. It exits
 * at the end of stdin.
 */
public final class LockedCounter {
    private static final String COUNTER = "/rolling/counter";
    private static final String LOCK = "/rolling/lock";

    /**
     * Curator 5.9.0 returns null from a protected create that loses its connection twice, because its search for the znode ends the retry loop
     * that they share. This driver then repeats the search and the create.
     */
    private static final class RetryingDriver extends StandardLockInternalsDriver {
        @Override
        public String createsTheLock(CuratorFramework client, String path, byte[] data) throws Exception {
            while (true) {
                String created = super.createsTheLock(client, path, data);
                if (created != null) {
                    return created;
                }
                for (String name : client.getChildren().forPath(LOCK)) {
                    Stat stat = client.checkExists().forPath(LOCK + "/" + name);
                    if (stat != null && stat.getEphemeralOwner() == client.getZookeeperClient().getZooKeeper().getSessionId()) {
                        return LOCK + "/" + name;
                    }
                }
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        int timeout = Integer.parseInt(arguments[1]);
        try (CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[0], timeout, timeout, new RetryForever(100))) {
            client.getConnectionStateListenable().addListener((ignored, state) -> {
                if (state == ConnectionState.LOST) {
                    System.out.println("error the session was lost");
                }
            });
            client.start();
            CuratorCache cache = CuratorCache.build(client, COUNTER, CuratorCache.Options.SINGLE_NODE_CACHE);
            cache.listenable().addListener((type, before, now) -> System.out.println("saw " + now.getStat().getVersion()));
            cache.start();
            InterProcessMutex lock = new InterProcessMutex(client, LOCK, new RetryingDriver());
            for (long number = 0; System.in.available() == 0; number++) {
                lock.acquire();
                increment(client, ("curator " + number).getBytes());
                lock.release();
                Thread.sleep(20);
            }
            System.out.println("stopped");
            System.in.readAllBytes();
        } catch (Exception error) {
            error.printStackTrace();
            System.out.println("error " + error);
        }
    }

    private static void increment(CuratorFramework client, byte[] data) throws Exception {
        Stat stat = new Stat();
        client.getData().storingStatIn(stat).forPath(COUNTER);
        try {
            stat = client.setData().withVersion(stat.getVersion()).forPath(COUNTER, data);
        } catch (KeeperException.BadVersionException conflict) {
            // A retry conflicts with its own first attempt. Any other writer held the lock at the same time.
            if (!Arrays.equals(client.getData().storingStatIn(stat).forPath(COUNTER), data)) {
                throw conflict;
            }
        }
        System.out.println("wrote " + stat.getVersion() + " " + stat.getMzxid());
    }
}
