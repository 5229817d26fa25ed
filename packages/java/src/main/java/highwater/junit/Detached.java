// Starts processes outside the JVM's process group, for which ProcessBuilder has no option.
package highwater.junit;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;

/** A detached process survives a SIGKILL of the test's process group, and can then clean up after it. */
final class Detached {
    /** macOS has no setsid command, but it has Perl. */
    private static final String PERL_WRAPPER = "setpgrp; exec { $ARGV[0] } @ARGV; die \"$ARGV[0]: $!\\n\"";

    private Detached() {}

    /** Both wrappers exec the command, so its process id is the child's. Without either, it stays in the group. */
    static ProcessBuilder builder(List<String> command) {
        List<String> line = new ArrayList<>(find("setsid").map(setsid -> List.of(setsid))
                .or(() -> find("perl").map(perl -> List.of(perl, "-e", PERL_WRAPPER, "--")))
                .orElse(List.of()));
        line.addAll(command);
        return new ProcessBuilder(line);
    }

    private static Optional<String> find(String name) {
        return Binary.which("/usr/bin/" + name).or(() -> Binary.which(name)).map(Path::toString);
    }
}
