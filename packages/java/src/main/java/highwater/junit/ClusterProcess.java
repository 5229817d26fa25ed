// The `highwater up` child process and its log.
package highwater.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.RandomAccessFile;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

final class ClusterProcess {
    // `highwater up` reports its own timeouts, which are shorter.
    private static final int START_TIMEOUT_SECONDS = 90;
    private static final int STOP_TIMEOUT_SECONDS = 40;

    private final Process process;

    /** An unlinked file, so it leaves nothing behind. Unlike a channel, an interrupt does not close it. */
    private final RandomAccessFile logFile;

    /** The whole log once the process has stopped, and null before. */
    private String finalLog;

    ClusterProcess(List<String> command, String token) {
        ProcessBuilder builder = Detached.builder(command);
        builder.environment().remove(ControlClient.TOKEN_FILE_VARIABLE);
        if (token != null) {
            builder.environment().put(ControlClient.TOKEN_VARIABLE, token);
        }
        try {
            Path path = Files.createTempFile("highwater-", ".log");
            try {
                logFile = new RandomAccessFile(path.toFile(), "r");
                process = builder.redirectError(path.toFile()).start();
            } finally {
                Files.delete(path);
            }
        } catch (IOException error) {
            throw new HighwaterException("cannot run " + command.get(0) + ": " + error, error);
        }
    }

    /** Returns the line of JSON that reports readiness, or stops the process and throws. */
    Map<?, ?> awaitReady() {
        FutureTask<Object> line = new FutureTask<>(() -> ControlClient.decode(process.inputReader(UTF_8).readLine()));
        Thread reader = new Thread(line, "highwater-start");
        reader.setDaemon(true);
        reader.start();
        String problem = "did not start";
        try {
            if (line.get(START_TIMEOUT_SECONDS, TimeUnit.SECONDS) instanceof Map<?, ?> ready) {
                return ready;
            }
        } catch (ExecutionException error) {
            problem = "did not print its addresses as JSON";
        } catch (TimeoutException error) {
            problem = "is not ready after " + START_TIMEOUT_SECONDS + " s";
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            problem = "was still starting when the thread was interrupted";
        }
        stop();
        String status = process.isAlive() ? "" : " (exit status " + process.exitValue() + ")";
        throw new HighwaterException("`highwater up` " + problem + status + ":\n" + log());
    }

    long pid() {
        return process.pid();
    }

    synchronized String log() {
        if (finalLog != null) {
            return finalLog;
        }
        try {
            byte[] content = new byte[Math.toIntExact(logFile.length())];
            logFile.seek(0);
            logFile.readFully(content);
            return new String(content, UTF_8);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    synchronized void stop() {
        if (finalLog != null) {
            return;
        }
        // A test that timed out is interrupted, and its cluster must still get to delete its data.
        boolean interrupted = Thread.interrupted();
        try (logFile) {
            // This closes standard input and sends SIGTERM.
            process.destroy();
            try {
                if (!process.waitFor(STOP_TIMEOUT_SECONDS, TimeUnit.SECONDS)) {
                    process.destroyForcibly().waitFor();
                }
            } catch (InterruptedException error) {
                interrupted = true;
                process.destroyForcibly();
            }
            finalLog = log();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        } finally {
            if (interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }
}
