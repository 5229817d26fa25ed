// JSON requests to the control API. No other class refers to Gson.
package highwater.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonParseException;
import com.google.gson.ToNumberPolicy;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

final class ControlClient {
    static final String TOKEN_VARIABLE = "HIGHWATER_CONTROL_TOKEN";
    static final String TOKEN_FILE_VARIABLE = "HIGHWATER_CONTROL_TOKEN_FILE";

    // The server has its own timeouts, which report the cluster's state. This one is a last resort.
    private static final Duration TIMEOUT = Duration.ofSeconds(180);
    private static final HttpClient HTTP = HttpClient.newBuilder()
            .version(HttpClient.Version.HTTP_1_1)
            .proxy(HttpClient.Builder.NO_PROXY)
            .build();
    // A null record value is a tombstone, so it must be sent.
    private static final Gson GSON = new GsonBuilder()
            .serializeNulls()
            .disableHtmlEscaping()
            .setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE)
            .create();

    private final String address;
    private final String token;

    ControlClient(String address, String token) {
        this.address = address;
        this.token = token;
    }

    /** Returns `given`, or else the token that the `highwater` command would use, or else null. */
    static String resolveToken(String given) {
        String token = given != null ? given : System.getenv(TOKEN_VARIABLE);
        String file = System.getenv(TOKEN_FILE_VARIABLE);
        if (token == null && file != null) {
            try {
                token = Files.readString(Path.of(file)).replaceFirst("^\uFEFF", "");
            } catch (IOException error) {
                // The error names the path, which may be the token itself, set in the wrong variable.
                throw new HighwaterException(
                        TOKEN_FILE_VARIABLE + ": cannot read the file: " + error.getClass().getSimpleName());
            }
        }
        // HttpRequest would quote an invalid header value in its exception.
        if (token != null && !token.strip().matches("[!-~]{1,1024}")) {
            throw new HighwaterException("invalid token; use 1 to 1024 ASCII letters, digits or punctuation");
        }
        return token == null ? null : token.strip();
    }

    /** Returns the token in the URL that `up --lab` prints, or null if it has none. */
    static String tokenInUrl(String address) {
        Matcher matcher = Pattern.compile("\\?token=(\\w+)").matcher(address);
        return matcher.find() ? matcher.group(1) : null;
    }

    /** Returns the token that this user's cluster at the address has generated, or null if there is none. */
    private String generatedToken() {
        Map<String, String> variables = System.getenv();
        String state = variables.getOrDefault("XDG_STATE_HOME", "");
        if (state.isEmpty()) {
            state = variables.getOrDefault("HOME", System.getProperty("user.home")) + "/.local/state";
        }
        try {
            return resolveToken(Files.readString(Path.of(state, "highwater/tokens", address)));
        } catch (IOException absent) {
            return null;
        }
    }

    /** Reduces the lab's URL to `host:port`, and expands a bare port to a loopback address. */
    static String hostAndPort(String address) {
        String text = address == null ? "" : address.strip().replaceFirst("^http://", "");
        if (text.contains("://") || !text.matches("[\\w.:\\[\\]-]+([/?#].*)?")) {
            throw new HighwaterException("the control API's address must be HOST:PORT, a port or an http:// URL");
        }
        return text.replaceFirst("[/?#].*", "").replaceFirst("^\\d+$", "127.0.0.1:$0");
    }

    static Object decode(String json) {
        return GSON.fromJson(json, Object.class);
    }

    Object request(String method, String path, Object body) {
        if (!path.startsWith("/")) {
            throw new IllegalArgumentException("the path must start with a slash: " + path);
        }
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create("http://" + address + path))
                .timeout(TIMEOUT)
                .header("Content-Type", "application/json")
                .method(method, body == null ? BodyPublishers.noBody() : BodyPublishers.ofString(GSON.toJson(body)));
        // A generated token changes when its cluster restarts, so it is read for each request.
        String bearer = token != null ? token : generatedToken();
        if (bearer != null) {
            request.header("Authorization", "Bearer " + bearer);
        }
        try {
            HttpResponse<String> response = HTTP.send(request.build(), BodyHandlers.ofString(UTF_8));
            Object result = decode(response.body());
            if (response.statusCode() != 200) {
                Object message = result instanceof Map<?, ?> map ? map.get("error") : result;
                throw new HighwaterException(String.valueOf(message), response.statusCode());
            }
            return result;
        } catch (IOException | JsonParseException error) {
            throw new HighwaterException(
                    "no control API at " + address + " (" + error + "); is the cluster running?", error);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new HighwaterException("interrupted during " + method + " " + path, error);
        }
    }
}
