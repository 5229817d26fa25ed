// What a whole JVM leaves behind, and how it finds the binary. The child JVMs have no Spring.
package tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static tests.Run.assertContains;

import highwater.junit.Action;
import highwater.junit.Cluster;
import highwater.junit.Highwater;
import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Timeout(180)
class JvmTest {
    private static final String PLATFORM_JAR = System.getProperty("highwater.classifier") + ".jar";

    private final List<Process> children = new ArrayList<>();

    @TempDir
    Path temporary;

    static class Child {
        @Test
        @Highwater(brokers = 1, args = "--processes")
        void runsUntilStandardInputCloses(Cluster cluster) throws IOException {
            System.out.println("ready");
            System.in.readAllBytes();
            // This runs the extracted binary again.
            cluster.kill(1);
            cluster.perform(new Action.Start(1));
        }

        public static void main(String[] args) {
            Run run = Run.of(Child.class);
            System.out.println(run.passed() + " passed " + run.failures());
        }
    }

    private Process startChild(boolean withPlatformJar, String... options) throws IOException {
        String classPath = Stream.of(System.getProperty("java.class.path").split(File.pathSeparator))
                .filter(it -> !it.contains("springframework") && (withPlatformJar || !it.endsWith(PLATFORM_JAR)))
                .collect(Collectors.joining(File.pathSeparator));
        // Perl gives the JVM a process group of its own.
        List<String> command = new ArrayList<>(List.of("perl", "-e", "setpgrp; exec @ARGV",
                System.getProperty("java.home") + "/bin/java",
                "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Djava.io.tmpdir=" + temporary, "-cp", classPath));
        command.addAll(List.of(options));
        command.add(Child.class.getName());
        ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true);
        builder.environment().put("TMPDIR", temporary.toString());
        Process child = builder.start();
        children.add(child);
        return child;
    }

    @AfterEach
    void killChildren() {
        children.forEach(Process::destroyForcibly);
    }

    private List<Path> files() throws IOException {
        try (Stream<Path> files = Files.list(temporary)) {
            return files.toList();
        }
    }

    /** An orphan that has exited stays a zombie, which has no command, if init does not reap it. */
    private static boolean isRunning(ProcessHandle process) {
        return process.isAlive() && process.info().command().isPresent();
    }

    @Test
    void neitherAKilledNorAFinishedJvmLeavesAProcessOrAFile() throws Exception {
        Process killed = startChild(true);
        Process finished = startChild(true);
        assertEquals("ready", killed.inputReader().readLine());
        assertEquals("ready", finished.inputReader().readLine());
        List<Path> extracted = files().stream().filter(it -> Files.exists(it.resolve("highwater"))).toList();
        assertEquals(2, extracted.size());
        for (Path directory : extracted) {
            assertEquals("rwx------", PosixFilePermissions.toString(Files.getPosixFilePermissions(directory)));
        }
        List<ProcessHandle> orphans = killed.descendants().filter(JvmTest::isRunning).toList();
        assertTrue(orphans.size() >= 3, "a supervisor, a broker and a controller");

        assertEquals(0, new ProcessBuilder("sh", "-c", "kill -s KILL -- -" + killed.pid()).start().waitFor());
        while (orphans.stream().anyMatch(JvmTest::isRunning)) {
            Thread.sleep(20);
        }
        finished.getOutputStream().close();
        assertEquals("1 passed []", finished.inputReader().readLine());
        while (!files().isEmpty()) {
            Thread.sleep(20);
        }
    }

    @Test
    void aMissingPlatformArtifactIsNamed() throws IOException {
        assertContains("add the dependency highwater:highwater-junit with the classifier "
                + System.getProperty("highwater.classifier"), startChild(false).inputReader().readLine());
    }

    @Test
    void anUnusableDirectoryIsNamedWithTheRemedy() throws IOException {
        Path absent = temporary.resolve("absent");
        String output = startChild(true, "-Dhighwater.tmpdir=" + absent).inputReader().readLine();
        assertContains("cannot extract the Highwater binary to " + absent, output);
        assertContains("set the system property highwater.tmpdir", output);
    }
}
