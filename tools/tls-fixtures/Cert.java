// A certificate under construction. Keys and signatures are seeded, so the output is reproducible.

import java.math.BigInteger;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.SecureRandom;
import java.security.Signature;
import java.security.spec.MGF1ParameterSpec;
import java.security.spec.PSSParameterSpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

final class Cert {
    private static final Map<String, KeyPair> KEYS = new HashMap<>();
    private static final Map<String, String> SIGNATURES = Map.ofEntries(
        Map.entry("Ed25519", "1.3.101.112"),
        Map.entry("Ed448", "1.3.101.113"),
        Map.entry("SHA1withECDSA", "1.2.840.10045.4.1"),
        Map.entry("SHA224withECDSA", "1.2.840.10045.4.3.1"),
        Map.entry("SHA256withECDSA", "1.2.840.10045.4.3.2"),
        Map.entry("SHA384withECDSA", "1.2.840.10045.4.3.3"),
        Map.entry("SHA512withECDSA", "1.2.840.10045.4.3.4"),
        Map.entry("MD5withRSA", "1.2.840.113549.1.1.4"),
        Map.entry("SHA1withRSA", "1.2.840.113549.1.1.5"),
        Map.entry("RSASSA-PSS", "1.2.840.113549.1.1.10"),
        Map.entry("SHA256withRSA", "1.2.840.113549.1.1.11"),
        Map.entry("SHA384withRSA", "1.2.840.113549.1.1.12"),
        Map.entry("SHA512withRSA", "1.2.840.113549.1.1.13"));

    String subject;
    /** Null for a self-signed certificate. */
    Cert issuer;
    /** Overrides the name of the issuer. */
    String issuerName;
    String keyType = "Ed25519";
    String keySeed;
    String algorithm = "Ed25519";
    /** Overrides the copy of the algorithm that the signature does not cover. */
    String outerAlgorithm;
    int version = 3;
    BigInteger serial = BigInteger.ONE;
    String notBefore = "200101000000Z";
    String notAfter = "21200101000000Z";
    boolean hasBadSignature;
    final List<byte[]> extensions = new ArrayList<>();

    Cert(String subject, String keySeed, Cert issuer) {
        this.subject = subject;
        this.keySeed = keySeed;
        this.issuer = issuer;
    }

    /** Adds an extension. A bare number is an arc below id-ce. */
    Cert add(String id, boolean critical, byte[] value) {
        byte[] flag = critical ? Der.tlv(1, Der.bytes(0xff)) : Der.bytes();
        extensions.add(Der.seq(Der.oid(id.contains(".") ? id : "2.5.29." + id), flag, Der.tlv(4, value)));
        return this;
    }

    Cert clear() {
        extensions.clear();
        return this;
    }

    /** Marks a CA. A negative path length is none. */
    Cert ca(int pathLength) {
        byte[] limit = pathLength < 0 ? Der.bytes() : Der.integer(2, pathLength);
        return add("19", true, Der.seq(Der.tlv(1, Der.bytes(0xff)), limit));
    }

    Cert altNames(String names) {
        return add("17", subject.isEmpty(), Der.seq(split(names).map(Cert::generalName).toArray(byte[][]::new)));
    }

    Cert constrain(String permitted, String excluded) {
        return add("30", true, Der.seq(subtrees(0xa0, permitted), subtrees(0xa1, excluded)));
    }

    private static byte[] subtrees(int tag, String names) {
        if (names.isEmpty()) return Der.bytes();
        return Der.tlv(tag, split(names).map(name -> Der.seq(generalName(name))).toArray(byte[][]::new));
    }

    private static java.util.stream.Stream<String> split(String names) {
        return Arrays.stream(names.split(","));
    }

    static byte[] generalName(String name) {
        String[] pair = name.split(":", 2);
        return switch (pair[0]) {
            case "other" -> Der.tlv(0xa0, Der.oid("1.2.3.4"), Der.tlv(0xa0, Der.text(0x0c, pair[1])));
            case "email" -> Der.text(0x81, pair[1]);
            case "dns" -> Der.text(0x82, pair[1]);
            case "dir" -> Der.tlv(0xa4, Der.name(pair[1]));
            case "uri" -> Der.text(0x86, pair[1]);
            case "ip" -> Der.tlv(0x87, Arrays.stream(pair[1].split("/")).map(Cert::address).toArray(byte[][]::new));
            default -> throw new IllegalArgumentException(name);
        };
    }

    private static byte[] address(String literal) {
        try {
            return InetAddress.getByName(literal).getAddress();
        } catch (UnknownHostException error) {
            throw new IllegalArgumentException(literal, error);
        }
    }

    private static SecureRandom random(byte[] seed) throws GeneralSecurityException {
        var random = SecureRandom.getInstance("SHA1PRNG");
        random.setSeed(seed);
        return random;
    }

    /** The key type is an algorithm and an optional size, such as {@code EC/521}. */
    KeyPair key() throws GeneralSecurityException {
        String id = keyType + keySeed;
        if (!KEYS.containsKey(id)) {
            String[] type = keyType.split("/");
            var generator = KeyPairGenerator.getInstance(type[0]);
            int size = type.length > 1 ? Integer.parseInt(type[1]) : keyType.equals("Ed448") ? 448 : 255;
            generator.initialize(size, random(id.getBytes(StandardCharsets.UTF_8)));
            KEYS.put(id, generator.generateKeyPair());
        }
        return KEYS.get(id);
    }

    private static byte[] identifier(String algorithm) {
        byte[] parameters = algorithm.endsWith("withRSA") ? Der.tlv(5) : Der.bytes();
        if (algorithm.equals("RSASSA-PSS")) {
            byte[] sha256 = Der.seq(Der.oid("2.16.840.1.101.3.4.2.1"), Der.tlv(5));
            byte[] mask = Der.seq(Der.oid("1.2.840.113549.1.1.8"), sha256);
            parameters = Der.seq(Der.tlv(0xa0, sha256), Der.tlv(0xa1, mask), Der.tlv(0xa2, Der.integer(2, 32)));
        }
        return Der.seq(Der.oid(SIGNATURES.get(algorithm)), parameters);
    }

    private static byte[] time(String time) {
        return Der.text(time.length() == 13 ? 0x17 : 0x18, time);
    }

    byte[] encode() throws GeneralSecurityException {
        Cert signer = issuer == null ? this : issuer;
        byte[] signed = Der.seq(
            version == 1 ? Der.bytes() : Der.tlv(0xa0, Der.integer(2, version - 1)),
            Der.tlv(2, serial.toByteArray()),
            identifier(algorithm),
            Der.name(issuerName == null ? signer.subject : issuerName),
            Der.seq(time(notBefore), time(notAfter)),
            Der.name(subject),
            key().getPublic().getEncoded(),
            extensions.isEmpty() ? Der.bytes() : Der.tlv(0xa3, Der.seq(extensions.toArray(byte[][]::new))));
        var signature = Signature.getInstance(algorithm);
        if (algorithm.equals("RSASSA-PSS")) {
            signature.setParameter(new PSSParameterSpec("SHA-256", "MGF1", MGF1ParameterSpec.SHA256, 32, 1));
        }
        signature.initSign(signer.key().getPrivate(), random(signed));
        signature.update(hasBadSignature ? Der.seq(signed) : signed);
        byte[] outer = identifier(outerAlgorithm == null ? algorithm : outerAlgorithm);
        return Der.seq(signed, outer, Der.tlv(3, Der.bytes(0), signature.sign()));
    }
}
