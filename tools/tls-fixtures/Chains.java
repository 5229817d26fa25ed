// Prints a matrix of certificate chains with Kafka's verdict on each, as client and as server.
// A line defines either a certificate or key, or a case that refers to those by their numbers.

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.ByteArrayInputStream;
import java.math.BigInteger;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.function.Consumer;

public final class Chains {
    private static final String CLIENT_AUTH = "1.3.6.1.5.5.7.3.2";
    private static final String SERVER_AUTH = "1.3.6.1.5.5.7.3.1";
    private static final String NETSCAPE_TYPE = "2.16.840.1.113730.1.1";
    private static final String UUID_OID = "2.25.329800735698586629295641978511506172918";
    private static final String[] POLICIES = {"2.5.29.32.0", "1.2.3.1", "1.2.3.2"};
    private static final Map<String, Integer> NUMBERS = new HashMap<>();
    private static final ObjectMapper JSON = new ObjectMapper();

    private Chains() {}

    /** By default the root is trusted, and the peer presents the leaf and the intermediate. */
    private static final class Case {
        final Cert root = new Cert("CN=root", "root", null).ca(-1);
        final Cert ca = new Cert("CN=ca", "ca", root).ca(-1);
        final Cert leaf = new Cert("O=Acme/CN=alice", "leaf", ca);
        List<Cert> trusted = List.of(root);
        List<Cert> chain = new ArrayList<>(List.of(leaf, ca));
        String host;

        /** Inserts a CA directly above the leaf. */
        Cert extend(String subject) {
            leaf.issuer = new Cert(subject, "ca" + chain.size(), leaf.issuer).ca(-1);
            chain.add(1, leaf.issuer);
            return leaf.issuer;
        }
    }

    public static void main(String[] arguments) {
        properties();
        paths();
        algorithms();
        nameConstraints();
        policies();
        hosts();
    }

    /** Each property of a certificate, in each position. */
    private static void properties() {
        Map<String, Consumer<Cert>> changes = new LinkedHashMap<>();
        changes.put("unchanged", c -> {});
        changes.put("no extensions", Cert::clear);
        changes.put("version 1", c -> c.clear().version = 1);
        changes.put("version 2", c -> c.clear().version = 2);
        changes.put("version 1 with extensions", c -> c.clear().ca(-1).version = 1);
        changes.put("version 4", c -> c.clear().version = 4);
        changes.put("CA:false", c -> c.clear().add("19", true, Der.seq()));
        changes.put("explicit CA:false", c -> c.clear().add("19", true, Der.seq(Der.tlv(1, Der.bytes(0)))));
        changes.put("CA:false with a path length", c -> c.clear().add("19", true, Der.seq(Der.integer(2, 3))));
        changes.put("keyCertSign without CA:true", c -> c.clear().add("15", true, Der.bits(0, 5)));
        for (int length : new int[] {0, 1, 256, Integer.MAX_VALUE}) {
            changes.put("path length " + length, c -> c.clear().ca(length));
        }
        changes.put("expired", c -> c.notAfter = "210101000000Z");
        changes.put("not yet valid", c -> c.notBefore = "21100101000000Z");
        changes.put("valid from 1960", c -> c.notBefore = "600101000000Z");
        changes.put("malformed date", c -> c.notAfter = "2120010100000xZ");
        changes.put("short date", c -> c.notAfter = "2120Z");
        changes.put("valid until 9999", c -> c.notAfter = "99991231235959Z");
        changes.put("bad signature", c -> c.hasBadSignature = true);
        changes.put("two signature algorithms", c -> c.outerAlgorithm = "Ed448");
        changes.put("negative serial", c -> c.serial = BigInteger.valueOf(-5));
        changes.put("long serial", c -> c.serial = BigInteger.ONE.shiftLeft(200));
        changes.put("empty subject", c -> c.subject = "");
        changes.put("empty subject with an alternative name", c -> { c.subject = ""; c.altNames("dns:a"); });
        changes.put("duplicate extension", c -> c.altNames("dns:a").altNames("dns:b"));
        for (int[] bits : new int[][] {{0}, {1}, {2}, {4}, {5}, {6}, {0, 5}}) {
            changes.put("key usage " + Arrays.toString(bits), c -> c.add("15", bits[0] % 2 == 0, Der.bits(bits)));
        }
        for (String usage : List.of(CLIENT_AUTH, SERVER_AUTH, "2.5.29.37.0", "1.3.6.1.5.5.7.3.3",
                "2.16.840.1.113730.4.1", "1.3.6.1.4.1.311.10.3.3")) {
            changes.put("extended key usage " + usage, c -> c.add("37", true, Der.seq(Der.oid(UUID_OID), Der.oid(usage))));
        }
        for (int bit : new int[] {0, 1, 5}) {
            changes.put("Netscape type " + bit, c -> c.add(NETSCAPE_TYPE, false, Der.bits(bit)));
        }
        changes.put("critical Netscape type", c -> c.add(NETSCAPE_TYPE, true, Der.bits(0, 1, 5)));
        changes.put("critical key identifier", c -> c.add("14", true, Der.tlv(4, Der.bytes(1))));
        changes.put("critical alternative name", c -> c.add("17", true, Der.seq(Cert.generalName("dns:a"))));
        byte[] qualifiers = Der.seq(Der.seq(Der.oid("1.3.6.1.5.5.7.2.1"), Der.text(0x16, "http://example.com")));
        for (boolean critical : new boolean[] {false, true}) {
            String prefix = critical ? "critical " : "";
            changes.put(prefix + "unknown extension", c -> c.add(UUID_OID, critical, Der.tlv(5)));
            changes.put(prefix + "malformed key usage", c -> c.add("15", critical, Der.tlv(5)));
            changes.put(prefix + "policy", c -> c.add("32", critical, Der.seq(Der.seq(Der.oid(UUID_OID)))));
            for (String policy : List.of(POLICIES[0], POLICIES[1])) {
                changes.put(prefix + "qualified policy " + policy,
                    c -> c.add("32", critical, Der.seq(Der.seq(Der.oid(policy), qualifiers))));
            }
            changes.put(prefix + "requireExplicitPolicy", c -> c.add("36", critical, Der.seq(Der.integer(0x80, 0))));
        }
        changes.forEach((name, change) -> {
            record("root: " + name, c -> change.accept(c.root));
            record("intermediate: " + name, c -> change.accept(c.ca));
            record("leaf: " + name, c -> change.accept(c.leaf));
            record("trusted leaf: " + name, c -> { change.accept(c.leaf); c.trusted = List.of(c.leaf); });
        });
    }

    private static void paths() {
        for (int version : new int[] {1, 3}) {
            for (boolean sendsIssuer : new boolean[] {false, true}) {
                record("issued by a trusted self-signed leaf of version " + version + ", sent " + sendsIssuer, c -> {
                    c.ca.clear().version = version;
                    if (version == 3) c.ca.add("19", true, Der.seq());
                    c.ca.issuer = null;
                    c.leaf.subject = "CN=admin";
                    c.trusted = List.of(c.root, c.ca);
                    if (!sendsIssuer) c.chain.remove(c.ca);
                });
            }
            record("issued by a trusted leaf of version " + version, c -> {
                c.ca.clear().version = version;
                c.trusted = List.of(c.ca);
            });
            record("self-issued intermediate of version " + version, c -> {
                c.ca.clear().version = version;
                c.ca.subject = c.root.subject;
            });
        }
        record("second self-issued intermediate of version 1", c -> c.extend("CN=ca").clear().version = 1);
        record("same name and key as a trusted leaf", c -> {
            c.leaf.issuer = null;
            c.chain.remove(c.ca);
            Cert other = new Cert(c.leaf.subject, "leaf", null).altNames("dns:a");
            c.trusted = List.of(other);
        });
        record("missing intermediate", c -> c.chain.remove(c.ca));
        record("trusted intermediate", c -> c.trusted = List.of(c.ca));
        record("root included", c -> c.chain.add(c.root));
        record("root before intermediate", c -> c.chain.add(1, c.root));
        record("intermediate twice", c -> c.chain.add(c.ca));
        record("unrelated certificate", c -> c.chain.add(new Cert("CN=other", "other", null).ca(-1)));
        record("untrusted root included", c -> { c.chain.add(c.root); c.trusted = List.of(new Cert("CN=x", "x", null).ca(-1)); });
        record("root with another key", c -> c.trusted = List.of(new Cert("CN=root", "x", null).ca(-1)));
        record("root with another name", c -> c.trusted = List.of(new Cert("CN=x", "root", null).ca(-1)));
        record("two roots of one name", c -> c.trusted = List.of(new Cert("CN=root", "x", null).ca(-1), c.root));
        record("cross-signed root", c -> c.chain.add(new Cert("CN=root", "root", new Cert("CN=old", "old", null)).ca(-1)));
        record("root followed by its impostor", c -> c.chain.add(new Cert("CN=root", "x", c.root).ca(-1)));
        record("cycle", c -> { c.ca.issuer = new Cert("CN=x", "x", c.ca).ca(-1); c.chain.add(c.ca.issuer); });
        record("many possible issuers", c -> {
            c.chain.remove(c.ca);
            for (int i = 0; i < 4; i++) c.chain.add(new Cert("CN=ca", "ca", null).ca(10 + i));
        });
        record("self-signed intermediate before its cross-signed form", c -> {
            c.chain.add(1, c.root);
            c.chain.add(1, new Cert("CN=ca", "ca", null).ca(-1));
        });
        for (String name : List.of("CN=CA", "CN=printable:ca", "CN= ca ", "CN=c a", "CN=ia5:ca", "CN=bmp:ca", "CN=\uff43a", "O=ca")) {
            record("issuer spelled " + name, c -> c.leaf.issuerName = name);
        }
        Map<String, Consumer<Cert>> faults = new LinkedHashMap<>();
        faults.put("expired", c -> c.notAfter = "210101000000Z");
        faults.put("rekeyed", c -> c.keySeed = "x");
        faults.put("non-CA", Cert::clear);
        faults.put("constrained", c -> c.constrain("dir:O=Other", ""));
        faults.forEach((name, fault) -> {
            record(name + " intermediate before a good one", c -> {
                c.chain.add(1, new Cert("CN=ca", "ca", c.root).ca(-1));
                fault.accept(c.chain.get(1));
            });
            record("unordered with " + name + " intermediate", c -> {
                c.chain.set(1, new Cert("CN=ca", "ca", c.root).ca(-1));
                fault.accept(c.chain.get(1));
                c.chain.add(1, c.root);
            });
        });
        record("unordered with a non-CA root", c -> c.chain.add(1, c.root.clear()));
        for (int count : new int[] {5, 6, 9, 10}) {
            for (boolean ordered : new boolean[] {true, false}) {
                record(count + " intermediates, ordered " + ordered, c -> {
                    for (int i = 1; i < count; i++) c.extend("CN=ca" + i);
                    if (!ordered) c.chain.add(c.chain.remove(1));
                });
            }
        }
        for (int length = 0; length < 3; length++) {
            for (String below : List.of("CN=ca", "CN=a", "CN=a,CN=a", "CN=a,CN=b")) {
                int limit = length;
                record("path length " + length + " above " + below, c -> {
                    c.ca.clear().ca(limit);
                    for (String subject : below.split(",")) c.extend(subject).clear().ca(5);
                });
            }
        }
        for (int id : new int[] {1, 2}) {
            byte[] keyId = Der.seq(Der.tlv(0x80, Der.bytes(id)));
            byte[] serial = Der.seq(Der.tlv(0xa1, Cert.generalName("dir:CN=root")), Der.integer(0x82, id));
            byte[] own = Der.tlv(4, Der.bytes(1));
            record("root's key identifier " + id, c -> { c.root.add("14", false, own); c.ca.add("35", false, keyId); });
            record("intermediate's key identifier " + id, c -> { c.ca.add("14", false, own); c.leaf.add("35", false, keyId); });
            record("absent key identifier " + id, c -> c.ca.add("35", false, keyId));
            record("root's serial " + id, c -> c.ca.add("35", false, serial));
            record("version 1 root's serial " + id, c -> { c.root.clear().version = 1; c.ca.add("35", false, serial); });
        }
    }

    private static void algorithms() {
        List<String> pairs = new ArrayList<>(List.of("Ed448 Ed448", "RSA/512 SHA256withRSA", "RSA/1024 SHA256withRSA",
            "RSA/2048 MD5withRSA", "RSA/2048 SHA1withRSA", "RSA/2048 SHA256withRSA", "RSA/2048 SHA384withRSA",
            "RSA/2048 SHA512withRSA", "RSA/2048 RSASSA-PSS", "RSASSA-PSS/2048 RSASSA-PSS", "EC/256 SHA1withECDSA",
            "EC/256 SHA224withECDSA"));
        for (int curve : new int[] {256, 384, 521}) {
            for (int hash : new int[] {256, 384, 512}) pairs.add("EC/" + curve + " SHA" + hash + "withECDSA");
        }
        for (String pair : pairs) {
            for (String fault : List.of("", ", bad signature")) {
                record("signature: " + pair + fault, c -> {
                    c.ca.keyType = pair.split(" ")[0];
                    c.leaf.algorithm = pair.split(" ")[1];
                    c.leaf.hasBadSignature = !fault.isEmpty();
                });
            }
        }
        record("root signed with MD5", c -> {
            c.root.keyType = "RSA/2048";
            c.root.algorithm = "MD5withRSA";
            c.ca.algorithm = "SHA256withRSA";
        });
        for (String type : List.of("EC/256", "EC/384", "EC/521", "Ed448", "RSA/1024", "RSA/2048", "RSASSA-PSS/2048")) {
            record("key: " + type, c -> c.leaf.keyType = type);
        }
        record("key: another EC/521", c -> { c.leaf.keyType = "EC/521"; c.leaf.keySeed = "x"; });
    }

    /** Each row has a subtree, then subjects or alternative names. */
    private static void nameConstraints() {
        String[][] rows = {
            {"dns:example.com", "dns:example.com", "dns:A.Example.COM", "dns:badexample.com", "dns:com", "dns:*.example.com",
                "dns:a.example.com,dns:other.org", "ip:10.0.0.1", "CN=a.example.com", "CN=admin", "CN=a-1", "CN=Alice Smith",
                "CN=a_b", "CN=-a", "CN=a..b", "CN=*.other.org", "CN=10.0.0.1", "CN=admin/CN=example.com", "CN=bmp:admin", "O=Acme",
                "CN=admin;dns:example.com", "CN=admin;email:a@example.com"},
            {"dns:.example.com", "dns:example.com", "dns:a.example.com"},
            {"dns:", "dns:example.com"},
            {"dns:a.org,dns:b.org", "dns:b.org", "dns:c.org"},
            {"ip:10.0.0.0/255.0.0.0", "ip:10.1.2.3", "ip:11.0.0.1", "ip:a00::1", "CN=10.0.0.1", "CN=11.0.0.1", "CN=::1",
                "CN=11.0.0.1;ip:10.0.0.1", "CN=11.0.0.1;dns:a", "CN=admin"},
            {"ip:fd00::/ff00::", "ip:fd00::1", "ip:fe00::1", "ip:253.0.0.1"},
            {"email:example.com", "email:a@Example.com", "email:a@b.example.com", "email:a@other.org", "E=ia5:a@example.com",
                "E=ia5:a@other.org", "E=ia5:a@other.org;dns:a"},
            {"email:.example.com", "email:a@example.com", "email:a@b.example.com"},
            {"email:a@example.com", "email:A@example.com", "email:ba@example.com"},
            {"uri:example.com", "uri:spiffe://Example.com/a", "uri:https://u@example.com:1?q", "uri:https://a.example.com",
                "uri:https://example.com@other.org/", "uri:https://other.org/@example.com", "uri:urn:example.com"},
            {"uri:.example.com", "uri:https://example.com", "uri:https://a.example.com#f", "uri:https://badexample.com"},
            {"dir:O=Acme", "O=Acme", "O=Acme/CN=alice", "O=printable:ACME/CN=alice", "O=\uff21cme/CN=alice", "O=bmp:Acme",
                "O=Other/CN=alice", "CN=alice/O=Acme", "O=Acme+OU=Sales", "O=Acme;dir:O=Other", "O=Acme;dir:O=Acme/OU=a", ";dns:a"},
            {"dir:O=Acme/OU=a b", "O=Acme", "O=Acme/OU=a  b/CN=alice", "O=Acme/OU=ab"},
            {"dir:O=a+OU=b", "OU=b+O=a/CN=alice", "O=a/OU=b"},
            {"other:a", "other:a", "other:b", "dns:a"},
        };
        for (String[] row : rows) {
            for (String names : Arrays.asList(row).subList(1, row.length)) {
                record("permitted " + row[0] + " for " + names, c -> { c.ca.constrain(row[0], ""); rename(c.leaf, names); });
                record("excluded " + row[0] + " for " + names, c -> { c.ca.constrain("", row[0]); rename(c.leaf, names); });
            }
        }
        for (String names : List.of("dns:a.example.com", "dns:b.example.com", "dns:other.org", "CN=admin")) {
            record("root permits example.com for " + names, c -> { c.root.constrain("dns:example.com", ""); rename(c.leaf, names); });
            record("permitted and excluded for " + names, c -> {
                c.ca.constrain("dns:example.com", "dns:b.example.com");
                rename(c.leaf, names);
            });
            record("nested constraints for " + names, c -> {
                c.ca.constrain("dns:example.com", "");
                c.extend("O=ca").constrain("dns:a.example.com,dns:other.org", "");
                rename(c.leaf, names);
            });
        }
        for (String subject : List.of("O=Acme/CN=ca", "O=Other", "CN=ca")) {
            record("constrained intermediate " + subject, c -> { c.ca.constrain("dir:O=Acme", ""); c.extend(subject); });
        }
        for (int count : new int[] {499, 500}) {
            record(count + " names below 500 subtrees", c -> {
                c.ca.constrain("dns:a,".repeat(500), "");
                rename(c.leaf, "dns:a,".repeat(count));
            });
        }
        record("constrained self-issued leaf", c -> { c.ca.constrain("dir:O=Acme", ""); c.leaf.subject = "CN=ca"; });
        record("constraints of the leaf", c -> c.leaf.constrain("dir:O=Other", ""));
        for (int tag : new int[] {0x80, 0x81}) {
            byte[] subtree = Der.seq(Cert.generalName("dir:O=Acme"), Der.integer(tag, 1));
            record("subtree with distance " + tag, c -> c.ca.add("30", true, Der.seq(Der.tlv(0xa0, subtree))));
        }
        for (String host : List.of("a.example.com", "a.other.org")) {
            record("wildcard common name below constraints as " + host, c -> {
                c.ca.constrain("dns:example.com", "");
                c.leaf.subject = "CN=*" + host.substring(1);
                c.host = host;
            });
        }
    }

    /** Applies a subject, alternative names, or both with a semicolon between them. */
    private static void rename(Cert leaf, String names) {
        leaf.subject = "O=Acme";
        for (String part : names.split(";")) {
            if (part.matches("[a-z]+:.*")) leaf.altNames(part);
            else leaf.subject = part;
        }
    }

    private static void policies() {
        // One part for each CA from the top, then the leaf: policies (p), a mapping (m),
        // requireExplicitPolicy (r), inhibitPolicyMapping (x) and inhibitAnyPolicy (i). Policy 0 is
        // anyPolicy, and s marks a self-issued certificate.
        List<String> specs = new ArrayList<>(List.of("p1 r0|p1", "p1 r0|p2", "p1 r0|", "p0 r0|p2", "p1 r0|p0", "r1|", "r2|", "r2||",
            "r2|s|", "r2|s", "r1|s", "p1|p1 r0", "p1|p2 r0", "p1|p2 r1", "p1 r0 m12|p2", "p1 r0 m12|p1", "p0 r0 m12 i0|p2", "p1 m10|p1",
            "p1 m01|p1", "m01|", "p1 r0 x0|p1 m12|p2", "p1 r0 x1|p1 m12|p2", "p1 r0 x1|p1|p1 m12|p2", "p1 r0 x1|p1 s|p1 m12|p2",
            "p1 r0 x0 m12|p2", "p0 r0 i0|p0", "p0 r0 i1|p0", "p0 r0 i1|p0|p0", "p0 r0 i0|p0 s|p1", "p0 r0 i0|p0 s", "p0 r0 i1|p0 s|p0",
            "p2 r0 m12|p1", "p1 r0 m21|p1", "p1 r0|p1 m22|p2", "r1|r5|"));
        var random = new Random(1);
        while (specs.size() < 100) {
            List<String> parts = new ArrayList<>();
            for (int count = 2 + random.nextInt(3); count > 0; count--) {
                String part = List.of("p0", "p0", "p1", "p1", "p12", "p01", "p2").get(random.nextInt(7));
                if (parts.isEmpty()) part += " r" + random.nextInt(3);
                for (String kind : List.of(" x", " i")) {
                    if (random.nextInt(4) == 0) part += kind + random.nextInt(2);
                }
                parts.add(part + List.of("", "", " m12", " m21").get(random.nextInt(4)));
            }
            specs.add(String.join("|", parts));
        }
        specs.stream().distinct().forEach(spec -> record("policies " + spec, c -> {
            String[] parts = spec.split("\\|", -1);
            for (int i = 0; i < parts.length; i++) {
                addPolicies(i == 0 ? c.ca : i == parts.length - 1 ? c.leaf : c.extend("CN=ca" + i), parts[i]);
            }
        }));
    }

    private static void addPolicies(Cert cert, String spec) {
        List<byte[]> constraints = new ArrayList<>();
        for (String word : spec.split(" ")) {
            if (word.isEmpty()) continue;
            int[] digits = word.substring(1).chars().map(digit -> digit - '0').toArray();
            var ids = Arrays.stream(digits).mapToObj(digit -> Der.oid(POLICIES[digit]));
            switch (word.charAt(0)) {
                case 'p' -> cert.add("32", true, Der.seq(ids.map(id -> Der.seq(id)).toArray(byte[][]::new)));
                case 'm' -> cert.add("33", true, Der.seq(Der.seq(ids.toArray(byte[][]::new))));
                case 'r' -> constraints.add(Der.integer(0x80, digits[0]));
                case 'x' -> constraints.add(Der.integer(0x81, digits[0]));
                case 'i' -> cert.add("54", true, Der.integer(2, digits[0]));
                default -> cert.subject = cert.issuer.subject;
            }
        }
        if (!constraints.isEmpty()) cert.add("36", true, Der.seq(constraints.toArray(byte[][]::new)));
    }

    /** Each row has a host, then subjects or alternative names. */
    private static void hosts() {
        String[][] rows = {
            {"kafka-1.example.com", "dns:KAFKA-1.example.com", "dns:a,dns:kafka-1.example.com", "dns:example.com", "dns:kafka-1",
                "dns:kafka-1.example.com.", "dns:*.example.com", "dns:*.com", "dns:*", "dns:kafka-*.example.com", "dns:*-1.example.com",
                "dns:*-2.example.com", "dns:afka*.example.com", "dns:k*f*1.example.com", "dns:k*x*1.example.com",
                "dns:kafka-1*1.example.com", "dns:*.*.com", "dns:kafka-1.*.com", "dns:kafka-1.example.*", "dns:*.example.com.org",
                "uri:https://kafka-1.example.com", "email:kafka-1.example.com", "O=kafka-1.example.com",
                "CN=kafka-1.example.com", "CN=*.example.com", "CN=bmp:kafka-1.example.com", "CN=\u212aafka-1.example.com",
                "CN=kafka-1.example.com/CN=a", "CN=a/CN=kafka-1.example.com", "CN=kafka-1.example.com;dns:a",
                "CN=kafka-1.example.com;ip:10.0.0.1"},
            {"example.com", "dns:*.example.com", "dns:*.com"},
            {"example.com.", "dns:example.com"},
            {"localhost", "dns:*", "dns:local*", "CN=localhost"},
            {"kafka_1", "dns:kafka_1"},
            {"10.0.0.1", "ip:10.0.0.1", "ip:10.0.0.2", "dns:10.0.0.1", "CN=10.0.0.1"},
            {"::1", "ip:::1", "ip:::2", "ip:0.0.0.1"},
        };
        for (String[] row : rows) {
            for (String names : Arrays.asList(row).subList(1, row.length)) {
                record("host " + row[0] + " for " + names, c -> { c.host = row[0]; rename(c.leaf, names); });
            }
        }
        record("trusted leaf for another host", c -> { c.host = "a"; c.trusted = List.of(c.leaf); });
    }

    private static void record(String name, Consumer<Case> change) {
        Case c = new Case();
        change.accept(c);
        try {
            List<byte[]> trusted = encode(c.trusted);
            List<byte[]> chain = encode(c.chain);
            Map<String, Object> line = new LinkedHashMap<>(Map.of("name", name));
            line.put("trusted", trusted.stream().map(Chains::number).toList());
            line.put("chain", chain.stream().map(Chains::number).toList());
            line.put("key", number(c.leaf.key().getPrivate().getEncoded()));
            if (c.host != null) line.put("host", c.host);
            String[] refusals = refusals(c, trusted, chain);
            line.put("client", refusals[0] == null);
            line.put("server", refusals[1] == null);
            System.out.println(JSON.writeValueAsString(line));
            System.err.println(name + ": " + Arrays.toString(refusals));
        } catch (Exception error) {
            throw new IllegalStateException(name, error);
        }
    }

    private static String[] refusals(Case c, List<byte[]> trusted, List<byte[]> chain) throws Exception {
        X509Certificate[] presented;
        try {
            parse(trusted);
            presented = parse(chain);
        } catch (CertificateException error) {
            return new String[] {error.toString(), error.toString()};
        }
        Cert own = new Cert("CN=kafka", "kafka", null);
        own.keyType = "EC/256";
        own.algorithm = "SHA256withECDSA";
        var handshakes = new Handshakes(pem("CERTIFICATE", trusted),
            pem("PRIVATE KEY", List.of(own.key().getPrivate().getEncoded())), pem("CERTIFICATE", List.of(own.encode())),
            presented, c.leaf.key().getPrivate());
        return new String[] {handshakes.asClient(), handshakes.asServer(c.host)};
    }

    private static X509Certificate[] parse(List<byte[]> encoded) throws CertificateException {
        var parsed = new X509Certificate[encoded.size()];
        for (int i = 0; i < parsed.length; i++) {
            var input = new ByteArrayInputStream(encoded.get(i));
            parsed[i] = (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(input);
        }
        return parsed;
    }

    private static List<byte[]> encode(List<Cert> certs) throws Exception {
        List<byte[]> encoded = new ArrayList<>();
        for (Cert cert : certs) encoded.add(cert.encode());
        return encoded;
    }

    private static String pem(String label, List<byte[]> blocks) {
        var text = new StringBuilder();
        for (byte[] der : blocks) {
            text.append("-----BEGIN %s-----\n%s\n-----END %1$s-----\n".formatted(label, Base64.getEncoder().encodeToString(der)));
        }
        return text.toString();
    }

    private static int number(byte[] der) {
        String text = Base64.getEncoder().encodeToString(der);
        if (NUMBERS.putIfAbsent(text, NUMBERS.size()) == null) System.out.println("{\"der\":\"" + text + "\"}");
        return NUMBERS.get(text);
    }
}
