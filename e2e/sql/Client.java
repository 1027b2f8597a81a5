import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;

/** Asks althing-sql with JDBC. Arguments: the port, and the authority of its certificate. */
class Client {
    static List<String> column(ResultSet rows, String name) throws SQLException {
        var found = new ArrayList<String>();
        while (rows.next()) {
            found.add(rows.getString(name));
        }
        return found;
    }

    static void expect(boolean holds, Object found) {
        if (!holds) {
            throw new AssertionError(found);
        }
    }

    public static void main(String[] arguments) throws SQLException {
        var url = "jdbc:postgresql://127.0.0.1:" + arguments[0] + "/althing?sslmode=verify-full&sslrootcert=" + arguments[1];
        try (var connection = DriverManager.getConnection(url, "root", "crown")) {
            var pods = connection.prepareStatement("SELECT name FROM pods WHERE namespace = ? AND mod_revision > ? ORDER BY name");
            pods.setString(1, "shop");
            pods.setLong(2, 1);
            // From the fifth time on, the driver prepares the statement under a name.
            for (int time = 0; time < 7; time++) {
                var names = column(pods.executeQuery(), "name");
                expect(names.equals(List.of("web-0", "web-1")), names);
            }

            var tables = column(connection.getMetaData().getTables(null, "public", "%", null), "TABLE_NAME");
            expect(tables.contains("pods"), tables);

            try {
                connection.createStatement().execute("DELETE FROM keys");
                expect(false, "no error");
            } catch (SQLException error) {
                expect(error.getSQLState().equals("25006"), error);
            }

            // Rows come in parts of this size. The largest one must not make the server reserve room for as many.
            connection.setAutoCommit(false);
            for (int size : new int[] {300, Integer.MAX_VALUE}) {
                var keys = connection.createStatement();
                keys.setFetchSize(size);
                var found = column(keys.executeQuery("SELECT key FROM keys WHERE key LIKE '/bulk/00001%'"), "key");
                expect(found.size() == 1000, found.size());
            }
            connection.commit();
        }
        System.out.println("all is well");
    }
}
