import java.sql.DriverManager;
import java.time.Duration;

/** Keeps each customer's total in a SQLite database. An exception ends the program. */
public final class Sink {
    public static void main(String[] arguments) throws Exception {
        var url = "jdbc:sqlite:" + System.getenv("HIGHWATER_RUN_DIR") + "/shop.db";
        try (var database = DriverManager.getConnection(url); var consumer = Clients.subscribe("sink")) {
            var schema = database.createStatement();
            schema.execute("CREATE TABLE IF NOT EXISTS totals (customer TEXT PRIMARY KEY, cents INTEGER)");
            schema.execute("CREATE TABLE IF NOT EXISTS processed (order_id TEXT PRIMARY KEY)");
            // The ids and the totals are stored together, or not at all.
            database.setAutoCommit(false);
            var mark = database.prepareStatement("INSERT OR IGNORE INTO processed VALUES (?)");
            var add = database.prepareStatement("INSERT INTO totals VALUES (?, ?)"
                    + " ON CONFLICT (customer) DO UPDATE SET cents = cents + excluded.cents");
            while (true) {
                var orders = consumer.poll(Duration.ofSeconds(1));
                for (var order : orders) {
                    var fields = order.value().split(",");
                    mark.setString(1, fields[0]);
                    if (mark.executeUpdate() == 1) {
                        add.setString(1, fields[1]);
                        add.setInt(2, Integer.parseInt(fields[2]));
                        add.executeUpdate();
                    }
                }
                database.commit();
                consumer.commitSync(orders.nextOffsets());
            }
        }
    }
}
