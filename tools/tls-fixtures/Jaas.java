// Prints the options that Kafka reads from a login module, inline (`sasl.jaas.config`) and in the
// section `KafkaServer` of a file. They are null if it rejects the text.

import com.fasterxml.jackson.databind.ObjectMapper;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.URIParameter;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import javax.security.auth.login.Configuration;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.JaasContext;

public final class Jaas {
    private static final List<String> OPTIONS = List.of("", "a=word// gone=\"old\"\n", "a=word/ gone=\"old\"\n", "a=word/* gone=\"old\" */ b=c",
        "a=b / gone=old\r c=d", "a=b/c", "a=\"b/c//d/*e\"", "a=b # c=d\n", "a=b /*/ c=d */", "a=b /* *\n/ c=d */", "a=\"a\\101b\"",
        "a=\"\\0\\7\\18\\377\\400\\1011\"", "a=\"\\a\\b\\f\\n\\r\\t\\v\\e\\\\\\\"\\u0041\"", "a='b\"c'", "a=\"b\\\nc\"", "a=\"open\n b=c",
        "a=\"b\"c=\"d\"", "a=b\"c\"=d", "a=\"\"", "a=b a=c", "\"a b\"=c", "a = b", "a=", "a", "a==b", "a=b,c=d", "a=123", "a=-b", "a=b-1.2_$*",
        "a=b@c!", "a={b}", "a=b\\c", "a=\\ b=c", "a=\\\"b\\\"", "a=b \\\n c=d", "a=\u00e9\u20ac\ud83d\ude00", "a=b\u00a0c", "a=b\u2003c",
        "a=b\u00a0gone=old", "a=b\u0001c=d", "a=b; /* open", "a=b;;", "a=b; N required");
    private static final String[] VALUES = {"b", "\"b c\"", "'b'", "b1", "\"\\142\"", "b\\", "b}", "\"b"};
    private static final String[] SEPARATORS = {" ", "\n", "\r", "", "/", "//", "/*", "*/", " /* */ ", "\t"};

    private Jaas() {}

    public static void main(String[] arguments) throws Exception {
        List<String> all = new ArrayList<>(OPTIONS);
        var random = new Random(1);
        for (int i = 0; i < 150; i++) {
            var options = new StringBuilder();
            for (String name : List.of("x=", "y=", "z=")) {
                options.append(name + VALUES[random.nextInt(VALUES.length)] + SEPARATORS[random.nextInt(SEPARATORS.length)]);
            }
            all.add(options + "\n");
        }
        Path path = Files.createTempFile("jaas", ".conf");
        var json = new ObjectMapper();
        for (String options : all) {
            String module = "org.apache.kafka.common.security.plain.PlainLoginModule required " + options + ";";
            Files.writeString(path, "KafkaServer { " + module + " };");
            Map<String, Object> line = new LinkedHashMap<>(Map.of("options", options));
            line.put("inline", read(() -> JaasContext.loadClientContext(Map.of("sasl.jaas.config", new Password(module)))
                .configurationEntries().get(0).getOptions()));
            line.put("file", read(() -> Configuration.getInstance("JavaLoginConfig", new URIParameter(path.toUri()))
                .getAppConfigurationEntry("KafkaServer")[0].getOptions()));
            System.out.println(json.writeValueAsString(line));
        }
        Files.delete(path);
    }

    private static Map<String, ?> read(Callable<Map<String, ?>> options) {
        try {
            return new TreeMap<>(options.call());
        } catch (Exception rejected) {
            return null;
        }
    }
}
