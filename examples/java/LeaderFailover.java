import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.List;
import java.util.regex.Pattern;

/**
 * Starts a Highwater cluster and injects failures over plain HTTP.
 *
 * <p>Run it with {@code java LeaderFailover.java}. The produce action stands in for a Kafka client;
 * give yours the bootstrap address.
 */
public final class LeaderFailover {
    private static final HttpClient HTTP =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    private static String control;

    public static void main(String[] args) throws IOException, InterruptedException {
        String binary = System.getenv().getOrDefault("HIGHWATER_BIN", "highwater");
        // The cluster stops when its standard input closes, even if this process is killed.
        Process up = new ProcessBuilder(binary, "up", "--preset", "fast", "--port", "0",
                        "--control", "0", "--json", "--quiet", "--while-stdin")
                .redirectError(ProcessBuilder.Redirect.INHERIT)
                .start();
        String ready = up.inputReader().readLine();
        check(ready != null, "the cluster did not start");
        control = strings(ready, "control").get(0);
        System.out.println("bootstrap.servers: " + strings(ready, "bootstrap").get(0));

        post("/actions/create-topic", """
                {"topic": "orders", "replicas": [[1, 2, 3]]}""");
        post("/faults/client", """
                {"api": "Produce", "action": "error", "error": "NOT_ENOUGH_REPLICAS", "count": 1}""");
        post("/actions/produce", """
                {"topic": "orders", "values": ["rejected"], "error": "NOT_ENOUGH_REPLICAS"}""");
        post("/actions/produce", """
                {"topic": "orders", "values": ["before"]}""");
        post("/faults/kill", """
                {"node": "leader:orders"}""");
        post("/actions/wait", """
                {"topic": "orders", "not_leader": 1}""");
        post("/actions/produce", """
                {"topic": "orders", "values": ["after"]}""");

        List<String> values = strings(post("/actions/read-replica", """
                {"topic": "orders"}"""), "value");
        check(values.equals(List.of("before", "after")), "unexpected records " + values);
        System.out.println("the new leader has " + values);
        up.getOutputStream().close();
        check(up.waitFor() == 0, "the cluster did not stop cleanly");
    }

    private static String post(String path, String body) throws IOException, InterruptedException {
        HttpRequest request = HttpRequest.newBuilder(URI.create("http://" + control + path))
                .header("Content-Type", "application/json")
                .POST(HttpRequest.BodyPublishers.ofString(body))
                .build();
        HttpResponse<String> response = HTTP.send(request, HttpResponse.BodyHandlers.ofString());
        check(response.statusCode() == 200, path + ": " + response.body());
        return response.body();
    }

    /** The string values of a key. The JDK has no JSON parser; use your project's instead. */
    private static List<String> strings(String json, String key) {
        Pattern field = Pattern.compile("\"" + key + "\":\\s*\"([^\"]*)\"");
        return field.matcher(json).results().map(match -> match.group(1)).toList();
    }

    private static void check(boolean condition, String message) {
        if (!condition) {
            throw new AssertionError(message);
        }
    }
}
