// Runs TLS handshakes in memory between Kafka's engine and a peer that presents a given chain.

import java.net.Socket;
import java.nio.ByteBuffer;
import java.security.GeneralSecurityException;
import java.security.Principal;
import java.security.PrivateKey;
import java.security.cert.X509Certificate;
import java.util.HashMap;
import java.util.Map;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLException;
import javax.net.ssl.TrustManager;
import javax.net.ssl.X509ExtendedKeyManager;
import javax.net.ssl.X509TrustManager;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

final class Handshakes {
    private final DefaultSslEngineFactory kafka = new DefaultSslEngineFactory();
    private final SSLContext peer = SSLContext.getInstance("TLS");

    /** Kafka has its default settings, the PEM trust store {@code trusted}, and its own key. */
    Handshakes(String trusted, String ownKey, String ownChain, X509Certificate[] chain, PrivateKey key)
            throws GeneralSecurityException {
        Map<String, Object> config = new HashMap<>(new ConfigDef().withClientSslSupport().parse(Map.of()));
        config.put("ssl.client.auth", "required");
        config.put("ssl.truststore.type", "PEM");
        config.put("ssl.truststore.certificates", new Password(trusted));
        config.put("ssl.keystore.type", "PEM");
        config.put("ssl.keystore.key", new Password(ownKey));
        config.put("ssl.keystore.certificate.chain", new Password(ownChain));
        kafka.configure(config);
        peer.init(new KeyManager[] {new Presenter(chain, key)}, new TrustManager[] {new TrustAll()}, null);
    }

    /** Why Kafka refuses the peer as a client, or null. */
    String asClient() {
        SSLEngine client = peer.createSSLEngine();
        client.setUseClientMode(true);
        return run(client, kafka.createServerSslEngine("peer", 1));
    }

    /** Why Kafka refuses the peer as a server, or null. A null host is not checked. */
    String asServer(String host) {
        SSLEngine server = peer.createSSLEngine();
        server.setUseClientMode(false);
        return run(kafka.createClientSslEngine(host == null ? "peer" : host, 1, host == null ? "" : "https"), server);
    }

    private static String run(SSLEngine client, SSLEngine server) {
        SSLEngine[] engines = {client, server};
        ByteBuffer[] sent = {ByteBuffer.allocate(1 << 16), ByteBuffer.allocate(1 << 16)};
        ByteBuffer received = ByteBuffer.allocate(1 << 16);
        try {
            // The server can send data before it has seen the client's certificate, so only data that
            // it receives proves success.
            for (int step = 0; received.position() == 0; step++) {
                if (step > 200) throw new AssertionError("the handshake is stuck");
                int side = step % 2;
                engines[side].wrap(ByteBuffer.allocate(1), sent[side]);
                engines[side].unwrap(sent[1 - side].flip(), received);
                sent[1 - side].compact();
                for (Runnable task; (task = engines[side].getDelegatedTask()) != null; ) task.run();
                if (side == 0) received.clear();
            }
            return null;
        } catch (SSLException | RuntimeException error) {
            return String.valueOf(error.getMessage());
        }
    }

    private static final class Presenter extends X509ExtendedKeyManager {
        private final X509Certificate[] chain;
        private final PrivateKey key;

        Presenter(X509Certificate[] chain, PrivateKey key) {
            this.chain = chain;
            this.key = key;
        }

        @Override public String chooseEngineClientAlias(String[] types, Principal[] issuers, SSLEngine engine) { return "key"; }
        @Override public String chooseEngineServerAlias(String type, Principal[] issuers, SSLEngine engine) { return "key"; }
        @Override public String chooseClientAlias(String[] types, Principal[] issuers, Socket socket) { return null; }
        @Override public String chooseServerAlias(String type, Principal[] issuers, Socket socket) { return null; }
        @Override public String[] getClientAliases(String type, Principal[] issuers) { return null; }
        @Override public String[] getServerAliases(String type, Principal[] issuers) { return null; }
        @Override public X509Certificate[] getCertificateChain(String alias) { return chain; }
        @Override public PrivateKey getPrivateKey(String alias) { return key; }
    }

    private static final class TrustAll implements X509TrustManager {
        @Override public void checkClientTrusted(X509Certificate[] chain, String type) {}
        @Override public void checkServerTrusted(X509Certificate[] chain, String type) {}
        @Override public X509Certificate[] getAcceptedIssuers() { return new X509Certificate[0]; }
    }
}
