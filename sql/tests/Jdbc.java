import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Timestamp;
import java.time.Instant;
import java.time.LocalDate;
import java.time.OffsetDateTime;
import java.util.Arrays;

/** Prints what the JDBC driver sees. The arguments are a URL, the stream of test_writing.py, and an empty table. */
public class Jdbc {
    public static void main(String[] arguments) throws Exception {
        String stream = arguments[1], table = arguments[2];
        try (Connection connection = DriverManager.getConnection(arguments[0])) {
            System.out.println("valid " + connection.isValid(60) + " " + connection.getSchema() + " " + connection.getTransactionIsolation());
            var catalog = connection.getMetaData();
            print("schema", catalog.getSchemas(null, "public"), "TABLE_SCHEM");
            print("table", catalog.getTables(null, "public", stream, new String[] {"TABLE"}), "TABLE_NAME");
            print("column", catalog.getColumns(null, "public", stream, "%"), "COLUMN_NAME", "TYPE_NAME", "DECIMAL_DIGITS");
            print("key", catalog.getPrimaryKeys(null, "public", stream), "COLUMN_NAME");

            String query = "SELECT * FROM " + stream + " WHERE id = ? AND name = ? AND price = ? AND day = ? AND seen > ?";
            try (PreparedStatement select = connection.prepareStatement(query)) {
                select.setLong(1, (1L << 62) + 1);
                select.setString(2, "d\u00f6rte");
                select.setBigDecimal(3, new BigDecimal("12.5"));
                select.setObject(4, LocalDate.of(2024, 2, 29));
                select.setTimestamp(5, Timestamp.from(Instant.parse("2024-02-29T12:00:00Z")));
                // The driver changes to a named statement and binary results after five executions.
                for (int run = 0; run < 7; run++) {
                    ResultSet row = select.executeQuery();
                    row.next();
                    System.out.println("row " + row.getObject("id") + " " + row.getObject("price") + " " + row.getObject("ratio") + " "
                        + row.getObject("paid") + " " + row.getObject("seen", OffsetDateTime.class) + " "
                        + Arrays.toString((Object[]) row.getArray("tags").getArray()));
                }
                System.out.println("type " + select.getMetaData().getColumnTypeName(1));
            }

            try (PreparedStatement insert = connection.prepareStatement("INSERT INTO " + table + " (_key, n) VALUES (?, ?)")) {
                for (int number = 0; number < 2; number++) {
                    insert.setString(1, "k" + number);
                    insert.setInt(2, number);
                    insert.addBatch();
                }
                System.out.println("inserted " + Arrays.toString(insert.executeBatch()));
            }

            try (Statement statement = connection.createStatement()) {
                connection.setAutoCommit(false);
                statement.setFetchSize(2);
                print("fetched", statement.executeQuery("SELECT value FROM generate_series(1, 5)"), "value");
                connection.commit();
                statement.setQueryTimeout(1);
                statement.executeQuery("SELECT id FROM " + stream + " EMIT CHANGES");
            } catch (SQLException error) {
                System.out.println("error " + error.getSQLState());
            }
        }
    }

    private static void print(String label, ResultSet rows, String... columns) throws SQLException {
        while (rows.next()) {
            StringBuilder line = new StringBuilder(label);
            for (String column : columns) {
                line.append(' ').append(rows.getString(column));
            }
            System.out.println(line);
        }
    }
}
