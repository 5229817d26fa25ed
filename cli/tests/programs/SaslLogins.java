import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.errors.SaslAuthenticationException;

/**
 * Logs in with each mechanism and a right and a wrong password, and keeps a SCRAM-SHA-512 connection
 * until it has re-authenticated.
 *
 * <p>usage: SaslLogins.java BOOTSTRAP PROTOCOL CA_FILE
 */
public final class SaslLogins {
    private SaslLogins() {}

    private static Admin connect(String[] arguments, String mechanism, String password) {
        String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        return Admin.create(Map.<String, Object>of(
                "bootstrap.servers", arguments[0],
                "security.protocol", arguments[1],
                "ssl.truststore.type", "PEM",
                "ssl.truststore.location", arguments[2],
                "sasl.mechanism", mechanism,
                "sasl.jaas.config", "org.apache.kafka.common.security." + module
                        + " required username=\"alice\" password=\"" + password + "\";"));
    }

    private static boolean hasReauthenticated(Admin admin) {
        return admin.metrics().entrySet().stream().anyMatch(entry ->
                entry.getKey().name().equals("successful-reauthentication-total")
                        && (Double) entry.getValue().metricValue() > 0);
    }

    public static void main(String[] arguments) throws Exception {
        for (String mechanism : new String[] {"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"}) {
            try (Admin admin = connect(arguments, mechanism, "alice-secret")) {
                long deadline = System.nanoTime() + 60_000_000_000L;
                do {
                    admin.listTopics().names().get();
                    Thread.sleep(100);
                    if (System.nanoTime() > deadline) {
                        throw new AssertionError("no re-authentication");
                    }
                } while (mechanism.equals("SCRAM-SHA-512") && !hasReauthenticated(admin));
            }
            String expected = mechanism.equals("PLAIN")
                    ? "Invalid username or password"
                    : "invalid credentials with SASL mechanism " + mechanism;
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
