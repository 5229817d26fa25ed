// Runs packages/cases.json, which every language's package must pass.
package tests;

import static java.nio.charset.StandardCharsets.UTF_8;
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
import highwater.junit.Control;
import highwater.junit.HighwaterException;
import highwater.junit.InjectedFault;
import highwater.junit.StoredRecord;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.net.ConnectException;
import java.net.Socket;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

class CasesTest {
    /** The subject of a `fault` step. */
    private static InjectedFault lastFault;

    @Test
    void aConfigValueIsAnArrayButNeitherNullNorAMap() {
        Cluster.Builder builder = Cluster.builder().brokers(1);
        assertContains("config a must be", assertThrows(HighwaterException.class, () -> builder.config("a", null)));
        assertContains("not a map", assertThrows(HighwaterException.class, () -> builder.config("a", Map.of())));
        builder.config("log.cleanup.policy", new String[] {"compact", "delete"}).start().close();
    }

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
        Cluster cluster = withWarning((String) test.get("warning"), builder::start);
        List<ProcessHandle> started = ProcessHandle.current().children()
                .filter(it -> !before.contains(it) && it.info().command().orElse("").endsWith("/highwater"))
                .toList();
        try (cluster) {
            for (Object step : (List<?>) test.get("steps")) {
                Map<?, ?> fields = (Map<?, ?>) step;
                withWarning((String) fields.get("warning"), () -> {
                    check(cluster, fields);
                    return null;
                });
            }
        }
        cluster.close();
        assertEquals(List.of(cluster.pid()), started.stream().map(ProcessHandle::pid).toList());
        assertEquals(List.of(false), started.stream().map(ProcessHandle::isAlive).toList());
        for (String address : (cluster.control() + "," + cluster.bootstrap()).split(",")) {
            URI uri = URI.create("tcp://" + address);
            assertThrows(ConnectException.class, () -> new Socket(uri.getHost(), uri.getPort()).close());
        }
        Run.assertStopped(cluster);
    }

    /** Checks that standard error gets this warning, or nothing if it is null. */
    private static <T> T withWarning(String warning, Supplier<T> call) {
        var captured = new ByteArrayOutputStream();
        PrintStream original = System.err;
        System.setErr(new PrintStream(captured, true, UTF_8));
        try {
            T result = call.get();
            if (warning == null) {
                assertEquals("", captured.toString(UTF_8));
            } else {
                assertContains(warning, captured.toString(UTF_8));
            }
            return result;
        } finally {
            System.setErr(original);
        }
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
        } else if (step.get("method") instanceof Map<?, ?> action) {
            return callWith(cluster, action);
        } else if (step.get("fault") instanceof List<?> call) {
            return callFault(call);
        } else if (step.get("connect") instanceof String address) {
            String[] parts = cluster.control().split(":");
            String token = step.containsKey("without_token") ? null : "s3cret";
            Control control = new Control(address.replace("HOST", parts[0]).replace("PORT", parts[1]), token);
            assertEquals(cluster.control(), control.control());
            control.heal();
        } else if (step.get("hidden_from_ps") instanceof String secret) {
            String arguments = ProcessHandle.of(cluster.pid()).flatMap(it -> it.info().commandLine()).orElseThrow();
            assertFalse(arguments.contains(secret), arguments);
            assertFalse(Files.exists(Path.of(arguments.split("--config-file=")[1])), arguments);
        } else if (step.get("request") instanceof List<?> request) {
            Object body = request.size() > 2 ? request.get(2) : null;
            return cluster.request((String) request.get(0), (String) request.get(1), body);
        } else if (step.get("call") instanceof List<?> call) {
            return call(cluster, call);
        } else if (step.get("log_contains") instanceof String text) {
            assertContains(text, cluster.log());
        } else if (step.get("bootstrap_servers") instanceof Long count) {
            assertEquals(count.intValue(), cluster.brokers().size());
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

    /** Performs an action through the method that takes it. */
    private static Object callWith(Cluster cluster, Map<?, ?> json) {
        Action action = TypedActions.build(json);
        if (action instanceof Action.CreateTopic options) {
            cluster.createTopic(options);
        } else if (action instanceof Action.Produce options) {
            Map<?, ?> given = (Map<?, ?>) json.get("produce");
            return given.containsKey("partition")
                    ? cluster.produce(options)
                    : cluster.produceWithKey(
                            (String) given.get("topic"), (String) given.get("key"), strings(given.get("values")));
        } else if (action instanceof Action.ReadCommitted options) {
            return cluster.consume(options);
        } else if (action instanceof Action.ReadReplica options) {
            return fields(cluster.readReplica(options));
        } else if (action instanceof Action.Wait condition) {
            cluster.waitFor(condition);
        } else if (action instanceof Action.ClientFault fault) {
            lastFault = cluster.clientFault(fault);
        } else if (action instanceof Action.MoveLeader options) {
            return cluster.moveLeader(options);
        } else {
            return fields(cluster.loseRecords((Action.LoseRecords) action));
        }
        return null;
    }

    private static List<?> fields(List<StoredRecord> records) {
        return records.stream().map(it -> Map.of("offset", it.offset(), "leader_epoch", it.leaderEpoch(),
                "key", String.valueOf(it.key()), "value", it.value())).toList();
    }

    private static Object callFault(List<?> call) {
        switch (call.get(0) + "/" + (call.size() - 1)) {
            case "hits/0" -> {
                return lastFault.hits();
            }
            case "wait/1" -> lastFault.waitFor((Long) call.get(1));
            case "wait/2" -> lastFault.waitFor((Long) call.get(1), Duration.ofMillis((Long) call.get(2)));
            case "remove/0" -> lastFault.remove();
            case "discard/0" -> lastFault.discard();
            default -> fail("unknown call " + call);
        }
        return null;
    }

    private static Object onNode(Cluster cluster, String method, Object node) {
        Integer id = node instanceof Long number ? number.intValue() : null;
        return switch (method) {
            case "kill" -> id != null ? cluster.kill(id) : cluster.kill((String) node);
            case "start" -> cluster.start(id);
            case "power_loss" -> cluster.powerLoss(id);
            case "wipe" -> cluster.wipe(id);
            case "stop" -> cluster.stop(id);
            case "freeze" -> cluster.freeze(id);
            case "thaw" -> cluster.thaw(id);
            case "isolate" -> cluster.isolate(id);
            default -> fail("unknown call " + method);
        };
    }

    private static Object call(Cluster cluster, List<?> call) {
        Object first = call.size() > 1 ? call.get(1) : null;
        Integer partition = call.size() > 2 && call.get(2) instanceof Long number ? number.intValue() : null;
        switch ((String) call.get(0)) {
            case "create_topic" -> cluster.createTopic((String) first);
            case "heal" -> cluster.heal();
            case "reset" -> cluster.reset();
            case "produce" -> {
                return cluster.produce((String) first, strings(call.get(2)));
            }
            case "rolling_restart" -> cluster.rollingRestart();
            case "snapshot" -> {
                return cluster.snapshot();
            }
            case "values" -> {
                return partition == null ? cluster.values((String) first) : cluster.values((String) first, partition);
            }
            case "consume" -> {
                return cluster.consume((String) first);
            }
            case "all_values" -> {
                return cluster.allValues((String) first);
            }
            case "leader" -> {
                return (partition == null ? cluster.leader((String) first) : cluster.leader((String) first, partition))
                        .stream().boxed().findFirst().orElse(null);
            }
            default -> {
                return onNode(cluster, (String) call.get(0), first);
            }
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
