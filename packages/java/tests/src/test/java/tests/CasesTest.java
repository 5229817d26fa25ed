// Runs packages/cases.json, which every language's package must pass.
package tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.fail;
import static tests.Run.assertContains;

import com.google.gson.GsonBuilder;
import com.google.gson.ToNumberPolicy;
import highwater.junit.Action;
import highwater.junit.Cluster;
import highwater.junit.HighwaterException;
import java.io.IOException;
import java.net.ConnectException;
import java.net.Socket;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;

class CasesTest {
    @TestFactory
    Stream<DynamicTest> sharedCases() throws IOException {
        Map<?, ?> file = new GsonBuilder().setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE).create()
                .fromJson(Files.readString(Path.of(System.getenv("HIGHWATER_CASES"))), Map.class);
        List<?> cases = (List<?>) file.get("cases");
        assertFalse(cases.isEmpty());
        return cases.stream().map(it -> (Map<?, ?>) it)
                .map(it -> DynamicTest.dynamicTest((String) it.get("name"), () -> run(it)));
    }

    private static void run(Map<?, ?> test) {
        Cluster.Builder builder = builder((Map<?, ?>) test.get("start"));
        if (test.get("start_error") instanceof String expected) {
            assertContains(expected, assertThrows(HighwaterException.class, builder::start).getMessage());
            return;
        }
        List<ProcessHandle> before = ProcessHandle.current().children().toList();
        Cluster cluster = builder.start();
        List<ProcessHandle> started = ProcessHandle.current().children()
                .filter(it -> !before.contains(it) && it.info().command().orElse("").endsWith("/highwater"))
                .toList();
        try (cluster) {
            for (Object step : (List<?>) test.get("steps")) {
                check(cluster, (Map<?, ?>) step);
            }
        }
        cluster.close();
        assertEquals(List.of(false), started.stream().map(ProcessHandle::isAlive).toList());
        for (String address : (cluster.control() + "," + cluster.bootstrap()).split(",")) {
            URI uri = URI.create("tcp://" + address);
            assertThrows(ConnectException.class, () -> new Socket(uri.getHost(), uri.getPort()).close());
        }
        Run.assertStopped(cluster);
    }

    private static Cluster.Builder builder(Map<?, ?> options) {
        Cluster.Builder builder = Cluster.builder();
        options.forEach((option, value) -> {
            switch ((String) option) {
                case "brokers" -> builder.brokers(((Long) value).intValue());
                case "preset" -> builder.preset((String) value);
                case "config" -> ((Map<?, ?>) value).forEach((key, setting) -> builder.config((String) key, setting));
                case "args" -> builder.args(strings(value));
                case "binary" -> builder.binary((String) value);
                case "token" -> builder.token((String) value);
                default -> fail("unknown option " + option);
            }
        });
        return builder;
    }

    private static void check(Cluster cluster, Map<?, ?> step) {
        if (step.get("error") instanceof Map<?, ?> expected) {
            var error = assertThrows(HighwaterException.class, () -> execute(cluster, step), step::toString);
            assertContains((String) expected.get("message"), error.getMessage());
            if (expected.get("status") instanceof Long status) {
                assertEquals(status.intValue(), error.status().orElseThrow(), step::toString);
            }
            return;
        }
        Object result = execute(cluster, step);
        if (step.containsKey("result")) {
            assertMatches(step.get("result"), result, step + " returned " + result);
        }
    }

    private static Object execute(Cluster cluster, Map<?, ?> step) {
        if (step.get("perform") instanceof Map<?, ?> action) {
            return cluster.perform(TypedActions.build(action)).toJson();
        } else if (step.get("request") instanceof List<?> request) {
            Object body = request.size() > 2 ? request.get(2) : null;
            return cluster.request((String) request.get(0), (String) request.get(1), body);
        } else if (step.get("call") instanceof List<?> call) {
            return call(cluster, call);
        } else if (step.get("log_contains") instanceof String text) {
            assertContains(text, cluster.log());
        } else if (step.get("bootstrap_servers") instanceof Long count) {
            assertEquals(count.intValue(), cluster.bootstrap().split(",").length);
        } else if (step.containsKey("every_action_has_a_type")) {
            Map<?, ?> paths = (Map<?, ?>) ((Map<?, ?>) cluster.request("GET", "/openapi.json", null)).get("paths");
            Set<String> served = paths.keySet().stream().map(String::valueOf)
                    .filter(path -> path.startsWith("/actions/"))
                    .map(path -> path.substring("/actions/".length()))
                    .collect(Collectors.toSet());
            assertEquals(served, Set.copyOf(Action.NAMES));
            served.forEach(name -> assertEquals(name, TypedActions.build(Map.of(name, Map.of())).name()));
        } else {
            fail("unknown step " + step);
        }
        return null;
    }

    private static Object call(Cluster cluster, List<?> call) {
        Object first = call.size() > 1 ? call.get(1) : null;
        switch ((String) call.get(0)) {
            case "create_topic" -> cluster.createTopic((String) first);
            case "heal" -> cluster.heal();
            case "reset" -> cluster.reset();
            case "produce" -> {
                return cluster.produce((String) first, strings(call.get(2)));
            }
            case "values" -> {
                return cluster.values((String) first);
            }
            case "leader" -> {
                return cluster.leader((String) first).stream().boxed().findFirst().orElse(null);
            }
            case "kill" -> {
                return first instanceof Long id ? cluster.kill(id.intValue()) : cluster.kill((String) first);
            }
            case "start" -> {
                return first instanceof Long id ? cluster.start(id.intValue()) : cluster.start((String) first);
            }
            default -> fail("unknown call " + call);
        }
        return null;
    }

    private static String[] strings(Object list) {
        return ((List<?>) list).toArray(new String[0]);
    }

    /** Maps match as subsets, and lists element by element. */
    private static void assertMatches(Object expected, Object actual, String message) {
        if (expected instanceof Map<?, ?> map) {
            Map<?, ?> found = assertInstanceOf(Map.class, actual, message);
            map.forEach((key, value) -> assertMatches(value, found.get(key), message));
        } else if (expected instanceof List<?> list) {
            List<?> found = assertInstanceOf(List.class, actual, message);
            assertEquals(list.size(), found.size(), message);
            for (int index = 0; index < list.size(); index++) {
                assertMatches(list.get(index), found.get(index), message);
            }
        } else {
            assertEquals(expected, actual instanceof Integer number ? Long.valueOf(number) : actual, message);
        }
    }
}
