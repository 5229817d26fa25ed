// Finds the `highwater` binary, and extracts the one in the platform artifact.
package highwater.junit;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.lang.ProcessBuilder.Redirect;
import java.net.URL;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.List;
import java.util.Locale;
import java.util.Optional;
import java.util.stream.Stream;

final class Binary {
    private static final String DIRECTORY_PROPERTY = "highwater.tmpdir";

    /** Removes the directory $1 when standard input closes. Unlike a shutdown hook, it survives SIGKILL. */
    private static final String CLEANER = "trap '' HUP INT TERM; read -r _; rm -rf -- \"$1\"";

    private static Path extracted;

    /** Keeps the cleaner's standard input open until the JVM exits. */
    private static Process cleaner;

    private Binary() {}

    /** The first of `name`, HIGHWATER_BIN, the platform artifact's binary and the one on PATH. */
    static Path find(String name) {
        String named = name != null ? name : System.getenv("HIGHWATER_BIN");
        if (named != null && !named.isEmpty()) {
            return which(named).orElseThrow(() -> new HighwaterException("cannot find the Highwater binary: '" + named
                    + (named.contains("/") ? "' is not an executable file" : "' is not on PATH")));
        }
        String classifier = classifier();
        URL bundled = Binary.class.getClassLoader().getResource("META-INF/highwater/" + classifier + "/highwater");
        if (bundled != null) {
            return extract(bundled);
        }
        String remedy = classifier.matches("(linux|osx)-(x86_64|aarch_64)")
                ? "add the dependency highwater:highwater-junit with the classifier " + classifier
                : "there is no platform artifact for " + classifier + "; build the binary";
        return which("highwater").orElseThrow(() -> new HighwaterException(
                "cannot find the Highwater binary: " + remedy + ", or set HIGHWATER_BIN to its path"));
    }

    /** This platform, as os-maven-plugin names it. */
    private static String classifier() {
        String os = System.getProperty("os.name").toLowerCase(Locale.ROOT);
        String architecture = System.getProperty("os.arch");
        return (os.startsWith("mac") ? "osx" : os.split(" ")[0]) + "-" + switch (architecture) {
            case "amd64" -> "x86_64";
            case "aarch64" -> "aarch_64";
            default -> architecture;
        };
    }

    static Optional<Path> which(String name) {
        Stream<Path> candidates = name.contains("/")
                ? Stream.of(Path.of(name))
                : Stream.of(System.getenv().getOrDefault("PATH", "").split(File.pathSeparator))
                        .filter(directory -> !directory.isEmpty())
                        .map(directory -> Path.of(directory, name));
        return candidates.filter(path -> Files.isRegularFile(path) && Files.isExecutable(path)).findFirst();
    }

    /**
     * Each JVM has its own copy, in a directory that only its user can open. The copy must outlive
     * the start of a cluster, because `--processes` runs it again for every restart.
     */
    private static synchronized Path extract(URL bundled) {
        if (extracted != null) {
            return extracted;
        }
        Path parent = Path.of(System.getProperty(DIRECTORY_PROPERTY, System.getProperty("java.io.tmpdir")));
        String remedy = "; set the system property " + DIRECTORY_PROPERTY + " to another directory";
        try (InputStream content = bundled.openStream()) {
            Path directory = Files.createTempDirectory(parent.toAbsolutePath(), "highwater-junit-");
            cleaner = Detached.builder(List.of("/bin/sh", "-c", CLEANER, "highwater-cleaner", directory.toString()))
                    .redirectOutput(Redirect.DISCARD)
                    .redirectError(Redirect.DISCARD)
                    .start();
            Path binary = directory.resolve("highwater");
            try {
                Files.copy(content, binary);
                Files.setPosixFilePermissions(binary, PosixFilePermissions.fromString("r-x------"));
                if (!Files.isExecutable(binary)) {
                    throw new HighwaterException(
                            "cannot run the Highwater binary from " + parent + ", which is mounted noexec" + remedy);
                }
                extracted = binary;
                return binary;
            } finally {
                if (extracted == null) {
                    cleaner.getOutputStream().close();
                }
            }
        } catch (IOException error) {
            throw new HighwaterException(
                    "cannot extract the Highwater binary to " + parent + " (" + error + ")" + remedy, error);
        }
    }
}
