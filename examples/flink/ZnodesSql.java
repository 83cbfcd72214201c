import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.TableEnvironment;

/** Maintains the number of znodes under /services in the znode /service-count, on an embedded Flink cluster. */
public class ZnodesSql {
    public static void main(String[] args) throws Exception {
        Configuration config = new Configuration();
        config.setString("parallelism.default", "1");
        config.setString("jobmanager.bind-host", "localhost");
        config.setString("rest.bind-address", "localhost");
        TableEnvironment tables = TableEnvironment.create(config);
        tables.executeSql("""
                CREATE TABLE znodes (path STRING, data STRING, PRIMARY KEY (path) NOT ENFORCED) WITH (
                  'connector' = 'upsert-kafka', 'topic' = '__znodes', 'properties.bootstrap.servers' = '%s',
                  'key.format' = 'raw', 'value.format' = 'raw', 'value.fields-include' = 'EXCEPT_KEY')
                """.formatted(args[0]));
        tables.executeSql("""
                INSERT INTO znodes
                SELECT '/service-count', CAST(COUNT(*) AS STRING) FROM znodes WHERE path LIKE '/services/%'
                """).await();
    }
}
