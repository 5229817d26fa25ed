// Runs `highwater explore` as a test.
package highwater.junit;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.stream.Stream;

/** Searches for the faults that break an application. It needs no {@link Highwater} annotation. */
public final class Explore {
    /** A usage error quotes the offending argument. Unless that is an option, it may hold a password. */
    private static final String QUOTED_VALUE =
            "(?s)(argument|value) '(?:[^-]|[\\w-]*[^\\w'-]).*'( found| for)| *tip: to pass.*'\n\n";

    private static final int SHOWN_PLANS = 5;

    private Explore() {}

    /**
     * Runs {@code highwater explore} with {@code args}. Unless they have {@code --out}, a search that does not
     * pass leaves its files in a new directory under {@code findings}. An interrupt stops the search.
     *
     * @throws AssertionError with the findings, if there are any
     * @throws HighwaterException if the search has no verdict
     */
    public static void run(String... args) {
        run((Path) null, args);
    }

    /** Like {@link #run(String...)}, with another binary than HIGHWATER_BIN or the platform artifact's. */
    public static void run(Path binary, String... args) {
        String program = Binary.find(binary == null ? null : binary.toAbsolutePath().toString()).toString();
        Path out = Path.of("findings", UUID.randomUUID().toString().substring(0, 8)).toAbsolutePath();
        List<String> command = new ArrayList<>(List.of(program, "explore", "--json"));
        if (Stream.of(args).takeWhile(it -> !it.equals("--")).noneMatch(it -> it.matches("--out(=.*)?"))) {
            command.add("--out=" + out);
        }
        command.addAll(List.of(args));
        try {
            // Reading from a pipe could not be interrupted.
            Path streams = Files.createTempDirectory("highwater-explore-");
            try {
                search(command, streams.resolve("stdout"), streams.resolve("stderr"));
            } finally {
                delete(streams);
            }
            delete(out);
        } catch (IOException error) {
            throw new HighwaterException("cannot run " + program + ": " + error, error);
        }
    }

    private static void search(List<String> command, Path stdout, Path stderr) throws IOException {
        Process process = new ProcessBuilder(command).redirectInput(new File("/dev/null"))
                .redirectOutput(stdout.toFile()).redirectError(stderr.toFile()).start();
        int status;
        try {
            status = process.waitFor();
        } catch (InterruptedException error) {
            // This sends SIGTERM, which lets the search stop its programs and delete its clusters.
            process.destroy();
            process.onExit().join();
            Thread.currentThread().interrupt();
            throw new HighwaterException("highwater explore was stopped, because the thread was interrupted", error);
        }
        String json = status <= 2 ? Files.readString(stdout) : "";
        if (status == 2 && json.isEmpty()) {
            String usage = Files.readString(stderr).replaceAll(QUOTED_VALUE, "$1$2");
            throw new HighwaterException("highwater explore: " + usage);
        } else if (!json.startsWith("{")) {
            // Standard error is left out, because its replay lines have the user's commands.
            throw new HighwaterException("highwater explore ended without a result (exit status " + status + ")");
        }
        Map<?, ?> result = (Map<?, ?>) ControlClient.decode(json);
        if (result.get("notices") instanceof List<?> notices) {
            notices.forEach(notice -> System.err.println("highwater explore: " + notice));
        }
        if (status != 0) {
            String message = "highwater explore: " + describe(result);
            if (status == 1) {
                throw new AssertionError(message);
            }
            throw new HighwaterException(message);
        }
    }

    private static String describe(Map<?, ?> result) {
        if (result.containsKey("error")) {
            return "no verdict: " + result.get("error");
        }
        StringBuilder text = new StringBuilder().append(result.get("verdict"));
        text.append(result.get("rules") == null ? "" : "\nRules: " + result.get("rules"));
        List<Map<?, ?>> findings = objects(result.get("findings")).toList();
        for (Map<?, ?> finding : findings) {
            text.append("\n\nFinding " + finding.get("number") + ": " + finding.get("title"));
            text.append(finding.get("service") == null ? "" : "\n  Service: " + finding.get("service"));
            text.append("\n  " + finding.get("explanation"));
            ((List<?>) finding.get("faults")).forEach(fault -> text.append("\n  Fault: " + fault));
            text.append(finding.get("rules_cause") == null ? "" : "\n  Cause: " + finding.get("rules_cause"));
            text.append(finding.get("id") == null ? "" : "\n  Id: " + finding.get("id"));
            text.append("\n  Replay: " + finding.get("replay"));
        }
        objects(((Map<?, ?>) result.get("coverage")).get("plans"))
                .filter(plan -> findings.isEmpty() && plan.get("reason") != null)
                .limit(SHOWN_PLANS)
                .forEach(plan -> text.append("\n  " + plan.get("description") + ": " + plan.get("reason")));
        return text + "\n\nReport: " + result.get("report");
    }

    private static Stream<Map<?, ?>> objects(Object list) {
        return ((List<?>) list).stream().map(it -> (Map<?, ?>) it);
    }

    private static void delete(Path directory) throws IOException {
        try (Stream<Path> paths = Files.exists(directory) ? Files.walk(directory) : Stream.empty()) {
            paths.sorted(Comparator.reverseOrder()).map(Path::toFile).forEach(File::delete);
        }
    }
}
