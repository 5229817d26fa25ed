// Explore turns the result of a search into the result of a test.
package tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static tests.Run.assertContains;

import highwater.junit.Cluster;
import highwater.junit.Explore;
import highwater.junit.HighwaterException;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.FutureTask;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

@Timeout(180)
class ExploreTest {
    private static final String PRODUCE = "echo a | \"$0\" produce --bootstrap-server {bootstrap} --topic out --sync";

    private static String binary;

    @TempDir
    Path temporary;

    @BeforeAll
    static void findBinary() {
        try (Cluster cluster = Cluster.builder().brokers(1).start()) {
            binary = ProcessHandle.of(cluster.pid()).orElseThrow().info().command().orElseThrow();
        }
    }

    private static void explore(String script, String... options) {
        Stream<String> program = Stream.of("--", "sh", "-c", script, binary, "s3cret", "--out");
        Explore.run(Stream.concat(Stream.of(options), program).toArray(String[]::new));
    }

    private void exploreWithMock(String script) throws IOException {
        Path mock = Files.writeString(temporary.resolve("mock"), "#!/bin/sh\necho Replay s3cret >&2\n" + script);
        assertTrue(mock.toFile().setExecutable(true));
        Explore.run(mock);
    }

    private static String failure(Class<? extends Throwable> kind, Executable search) {
        String message = assertThrows(kind, search).getMessage();
        assertFalse(message.contains("s3cret"), message);
        return message;
    }

    private static String error(Executable search) {
        return failure(HighwaterException.class, search);
    }

    @Test
    void findingsFailTheTestAndOutlastALaterSearch() throws IOException {
        String message = failure(AssertionError.class, () -> explore(PRODUCE + "; true", "--max-findings=1"));
        explore(PRODUCE, "--runs=1");
        Path out = Path.of(message.split("\nReport: ")[1]).getParent();
        try (Stream<Path> directories = Files.list(Path.of("findings").toAbsolutePath())) {
            assertEquals(List.of(out), directories.toList());
        }
        assertContains("Finding 1: A Produce error is ignored\n  The Produce of `a`", message);
        assertContains("\n  Fault: fail the first Produce", message);
        assertContains("\nRules: highwater\n", message);
        assertContains("\n  Replay: highwater scenario run " + out + "/finding-1.yaml", message);
        assertTrue(Files.exists(out.resolve("finding-1.yaml")));
    }

    @Test
    void aChosenDirectoryIsKept() {
        explore(PRODUCE, "--runs=1", "--out", temporary.toString());
        assertTrue(Files.exists(temporary.resolve("report.html")));
    }

    @Test
    void aSearchThatCannotRunGivesTheReason() {
        assertContains("no verdict: the program failed", error(() -> explore("exit 3", "--out=" + temporary)));
        assertContains("argument '--rnus' found", error(() -> Explore.run("--rnus")));
        assertContains("unexpected argument found", error(() -> Explore.run("--check s3cret")));
        assertContains("absent' is not an executable file", error(() -> Explore.run(Path.of("absent"))));
        assertContains("without a result (exit status 137)", error(() -> exploreWithMock("kill -s KILL $$")));
    }

    @Test
    void theServiceAndInconclusivePlansAreNamed() {
        String result = """
                echo '{"verdict": "V", "report": "P", "findings": [%s], "coverage":
                    {"plans": [{"reason": null}, {"description": "freeze", "reason": "stuck"}]}}'; exit %d""";
        String finding = """
                {"number": 1, "title": "T", "service": "pay", "explanation": "E", "faults": [], "replay": "R"}""";
        assertEquals("highwater explore: V\n\nFinding 1: T\n  Service: pay\n  E\n  Replay: R\n\nReport: P",
                failure(AssertionError.class, () -> exploreWithMock(result.formatted(finding, 1))));
        assertEquals("highwater explore: V\n  freeze: stuck\n\nReport: P",
                error(() -> exploreWithMock(result.formatted("", 2))));
    }

    @Test
    void aCancelledTestStopsTheProgram() throws Exception {
        String script = "cd '" + temporary + "'; echo $$ > $$; mv $$ pid; sleep 20; touch finished";
        FutureTask<String> search = new FutureTask<>(() -> error(() -> explore(script, "--out=" + temporary)));
        Thread thread = new Thread(search);
        thread.start();
        while (!Files.exists(temporary.resolve("pid"))) {
            Thread.sleep(20);
        }
        thread.interrupt();
        assertContains("the thread was interrupted", search.get());
        assertTrue(ProcessHandle.of(Long.parseLong(Files.readString(temporary.resolve("pid")).strip())).isEmpty());
        assertFalse(Files.exists(temporary.resolve("finished")));
    }

    @Test
    void aSearchThatPassesPrintsItsNotices() {
        PrintStream original = System.err;
        ByteArrayOutputStream printed = new ByteArrayOutputStream();
        System.setErr(new PrintStream(printed, true));
        try {
            explore(PRODUCE, "--runs=1", "--accept=resend");
        } finally {
            System.setErr(original);
        }
        assertContains("highwater explore: --accept resend matched no finding.", printed.toString());
    }
}
