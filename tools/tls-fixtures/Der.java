// Encodes ASN.1, including the invalid certificates that OpenSSL and keytool refuse to write.

import java.io.ByteArrayOutputStream;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Map;

final class Der {
    private static final Map<String, String> ATTRIBUTES = Map.of(
        "CN", "2.5.4.3", "O", "2.5.4.10", "OU", "2.5.4.11", "E", "1.2.840.113549.1.9.1");

    private Der() {}

    static byte[] tlv(int tag, byte[]... parts) {
        var body = new ByteArrayOutputStream();
        Arrays.stream(parts).forEach(body::writeBytes);
        var out = new ByteArrayOutputStream();
        out.write(tag);
        if (body.size() > 255) {
            out.writeBytes(bytes(0x82, body.size() >> 8));
        } else if (body.size() > 127) {
            out.write(0x81);
        }
        out.write(body.size());
        out.writeBytes(body.toByteArray());
        return out.toByteArray();
    }

    static byte[] bytes(int... values) {
        byte[] bytes = new byte[values.length];
        for (int i = 0; i < values.length; i++) bytes[i] = (byte) values[i];
        return bytes;
    }

    static byte[] seq(byte[]... parts) {
        return tlv(0x30, parts);
    }

    static byte[] text(int tag, String text) {
        return tlv(tag, text.getBytes(StandardCharsets.UTF_8));
    }

    static byte[] integer(int tag, long value) {
        return tlv(tag, BigInteger.valueOf(value).toByteArray());
    }

    static byte[] oid(String dotted) {
        String[] arcs = dotted.split("\\.");
        var out = new ByteArrayOutputStream();
        for (int i = 1; i < arcs.length; i++) {
            var arc = new BigInteger(arcs[i]);
            if (i == 1) arc = arc.add(BigInteger.valueOf(40 * Long.parseLong(arcs[0])));
            for (int shift = (arc.bitLength() - 1) / 7 * 7; shift >= 0; shift -= 7) {
                out.write(arc.shiftRight(shift).intValue() & 0x7f | (shift > 0 ? 0x80 : 0));
            }
        }
        return tlv(6, out.toByteArray());
    }

    /** A bit string with the given bits set, all within the first byte. */
    static byte[] bits(int... positions) {
        int value = Arrays.stream(positions).map(position -> 0x80 >> position).sum();
        return tlv(3, bytes(Integer.numberOfTrailingZeros(value), value));
    }

    /**
     * A name such as {@code O=Acme/CN=alice}, in encoding order. A value is a UTF8String, unless it
     * starts with {@code printable:}, {@code ia5:} or {@code bmp:}.
     */
    static byte[] name(String name) {
        return seq(Arrays.stream(name.split("/")).filter(part -> !part.isEmpty())
            .map(part -> tlv(0x31, Arrays.stream(part.split("\\+")).map(Der::attribute).toArray(byte[][]::new)))
            .toArray(byte[][]::new));
    }

    private static byte[] attribute(String attribute) {
        String[] pair = attribute.split("=", 2);
        String[] typed = pair[1].split(":", 2);
        byte[] value = switch (typed[0]) {
            case "printable" -> text(0x13, typed[1]);
            case "ia5" -> text(0x16, typed[1]);
            case "bmp" -> tlv(0x1e, typed[1].getBytes(StandardCharsets.UTF_16BE));
            default -> text(0x0c, pair[1]);
        };
        return seq(oid(ATTRIBUTES.get(pair[0])), value);
    }
}
