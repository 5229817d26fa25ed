// Runs sample test classes, which may fail, in a JUnit launcher of their own.
package tests;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import highwater.junit.Cluster;
import highwater.junit.HighwaterException;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;

/** The number of tests that passed, the failures' messages, and standard error. */
record Run(long passed, List<String> failures, String stderr) {
    static Run of(Class<?>... classes) {
        return of(Map.of(), classes);
    }

    static Run of(Map<String, String> configuration, Class<?>... classes) {
        var request = LauncherDiscoveryRequestBuilder.request()
                .selectors(Stream.of(classes).map(DiscoverySelectors::selectClass).toList())
                .configurationParameters(configuration)
                .build();
        var listener = new SummaryGeneratingListener();
        var captured = new ByteArrayOutputStream();
        PrintStream original = System.err;
        System.setErr(new PrintStream(captured, true, UTF_8));
        try {
            LauncherFactory.create().execute(request, listener);
        } finally {
            System.setErr(original);
        }
        return new Run(
                listener.getSummary().getTestsSucceededCount(),
                listener.getSummary().getFailures().stream().map(it -> it.getException().toString()).toList(),
                captured.toString(UTF_8));
    }

    void assertPassed(int count) {
        assertEquals(List.of(), failures);
        assertEquals(count, passed);
    }

    /** The log that was printed for a test, or "" if there was none. */
    String logOf(String test) {
        int start = stderr.indexOf("--- Highwater log of " + test);
        return start < 0 ? "" : stderr.substring(start, stderr.indexOf("--- end of Highwater log", start));
    }

    static void assertContains(String expected, Object actual) {
        assertTrue(actual.toString().contains(expected), () -> "no '" + expected + "' in: " + actual);
    }

    static void assertStopped(Cluster cluster) {
        assertContains("no control API", assertThrows(HighwaterException.class, cluster::heal));
    }
}
