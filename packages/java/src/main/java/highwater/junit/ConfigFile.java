// Passes configuration in a private file, because other users can see a process's arguments.
package highwater.junit;

import java.io.IOException;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;
import java.util.function.Function;

final class ConfigFile {
    private ConfigFile() {}

    /** Calls `start` with the options that pass `config`, and then removes their file. */
    static <T> T with(Properties config, Function<List<String>, T> start) {
        if (config.isEmpty()) {
            return start.apply(List.of());
        }
        try {
            // Only its owner can read a temporary file.
            Path path = Files.createTempFile("highwater-", ".properties");
            try {
                try (OutputStream file = Files.newOutputStream(path)) {
                    config.store(file, null);
                }
                return start.apply(List.of("--config-file=" + path));
            } finally {
                path.toFile().delete();
            }
        } catch (IOException error) {
            throw new HighwaterException("cannot write the cluster's configuration: " + error, error);
        }
    }
}
