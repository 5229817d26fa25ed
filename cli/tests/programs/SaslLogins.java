import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.errors.SaslAuthenticationException;

/**
 * Logs in with each mechanism and a right and a wrong password, and keeps the SCRAM-SHA-512 and
 * OAUTHBEARER connections until they have re-authenticated. For OAUTHBEARER, the scope of an unsecured
 * token takes the place of the password.
 *
 * <p>usage: SaslLogins.java BOOTSTRAP PROTOCOL CA_FILE
 */
public final class SaslLogins {
    private SaslLogins() {}

    private static String jaas(String mechanism, String password) {
        if (mechanism.equals("OAUTHBEARER")) {
            return "oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=alice"
                    + " unsecuredLoginLifetimeSeconds=\"8\" unsecuredLoginExtension_id=\"1\""
                    + " unsecuredLoginListClaim_scope=\",other," + password + "\";";
        }
        String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        return module + " required username=\"alice\" password=\"" + password + "\";";
    }

    private static Admin connect(String[] arguments, String mechanism, String password) {
        return Admin.create(Map.<String, Object>of(
                "bootstrap.servers", arguments[0],
                "security.protocol", arguments[1],
                "ssl.truststore.type", "PEM",
                "ssl.truststore.location", arguments[2],
                "sasl.mechanism", mechanism,
                // A new token must be ready well before the session expires.
                "sasl.login.refresh.window.factor", "0.5",
                "sasl.login.refresh.window.jitter", "0",
                "sasl.jaas.config", "org.apache.kafka.common.security." + jaas(mechanism, password)));
    }

    private static boolean hasReauthenticated(Admin admin) {
        return admin.metrics().entrySet().stream().anyMatch(entry ->
                entry.getKey().name().equals("successful-reauthentication-total")
                        && (Double) entry.getValue().metricValue() > 0);
    }

    public static void main(String[] arguments) throws Exception {
        for (String mechanism : new String[] {"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"}) {
            boolean usesTokens = mechanism.equals("OAUTHBEARER");
            try (Admin admin = connect(arguments, mechanism, usesTokens ? "kafka" : "alice-secret")) {
                long deadline = System.nanoTime() + 60_000_000_000L;
                do {
                    admin.listTopics().names().get();
                    Thread.sleep(100);
                    if (System.nanoTime() > deadline) {
                        throw new AssertionError("no re-authentication");
                    }
                } while ((usesTokens || mechanism.equals("SCRAM-SHA-512")) && !hasReauthenticated(admin));
            }
            String expected = switch (mechanism) {
                case "PLAIN" -> "Invalid username or password";
                case "OAUTHBEARER" -> "{\"status\":\"insufficient_scope\", \"scope\":\"[kafka]\"}";
                default -> "invalid credentials with SASL mechanism " + mechanism;
            };
            try (Admin admin = connect(arguments, mechanism, "wrong")) {
                admin.listTopics().names().get();
                throw new AssertionError(mechanism + " accepted a wrong password");
            } catch (ExecutionException error) {
                Throwable cause = error.getCause();
                if (!(cause instanceof SaslAuthenticationException && cause.getMessage().endsWith(expected))) {
                    throw error;
                }
            }
        }
        System.out.println("ok");
    }
}
