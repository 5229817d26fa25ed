// Prints what Kafka makes of `ssl.principal.mapping.rules`. The first line lists the subjects. Each
// other line has rules and the names by subject number, which are null if Kafka rejects the rules.
// A subject without a name is refused.

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

public final class Rules {
    private static final List<String> NAMES = List.of("kafka", "Kafka", "\u212aafka", "ka\u017fka", "a", "A", "k", "aa", "ab", "a-b.c",
        "a_1", "12", "\u0661\u0662", "a b", "a\u00a0b", "a\u000bb", "\u00e9", "\u00c9", "a\u00e9", "\u0130", "\u0131", "i", "\u00df",
        "\u039f\u03a3", "a\n", "a\r\n", "a\rb", "a\nb", "a\u0085", "a\u2028", "a.b", "a+", "]", "-", "&", "~", ":", "<a>", "\ud83d\ude00", "");
    /** Patterns for the common name, separated by white space. */
    private static final String PATTERNS = """
        \\w+ \\W+ \\d+ \\D+ a\\sb a\\Sb a\\hb a\\Hb a\\vb a\\Vb a\\R [\\w]+ [^\\w]+ [^\\W]+ [\\d\\s]+ .* .+? [^,]*? (?s).* (?d).* (?s:.)(?-s).
        a\\b.* a\\B.* \\b.+ (?U)a\\b.* a$\\s* a\\Z\\s* a\\z (?m)a$\\s.* (?m)a\\s+^.* (?d)a$\\s* (?dm)a$\\s^b a\\r$\\n \\Aa
        (?i)kafka (?i)kaska (?i)[a-z]+ (?i)[^a-z]+ (?i)[^k] (?i)\\w+ (?i)\u00e9 (?i:K)afka (?i)k(?-i)AFKA ((?i)k)AFKA (?i)\\x41 (?i)\\Qa\\E
        (?iu)kafka (?iu)\u00e9 (?iu)[a-z]+ (?iu)\\w+ (?iu)i (?U)\\w+ (?U)\\d+ (?U)a\\sb (?iU)\u00c9 (?U)\\p{Alpha}+ (?U)\\p{Alnum}+ (?u)\\w+
        \\p{Alnum}+ \\p{Alpha}+ \\p{Lower}+ \\p{Upper}+ \\p{Digit}+ \\p{XDigit}+ \\p{Punct}+ \\p{Graph}+ \\p{Print}+ \\p{ASCII}+
        a\\p{Blank}b a\\p{Space}b a\\p{Cntrl}b \\P{Alpha}+ [\\p{Alnum}.-]+ (?i)\\p{Lower}+ (?i)\\P{Upper}+ (?i)\\p{Lu}+
        \\pL+ \\p{L}+ \\p{Lu} \\p{IsLl}+ \\p{IsLatin}+ \\p{IsGreek}+ \\p{IsAlphabetic}+ \\p{IsAlpha}+ \\p{IsDigit}+ \\p{sc=Greek}+ \\p{gc=Nd}+
        \\p{javaLowerCase}+ \\p{javaLetterOrDigit}+ \\p{InGreek}+ \\p{alpha}+ \\p{Latin}+ \\p{Nope} \\p{L
        [[:alpha:]]+ [\\w-.]+ [\\w.-]+ [.-\\w] [-a]+ [a-]+ [a-c-e]+ [+--] [z-a] []a]+ [^]a]+ [] [a [a[b]]+ [^a[b]]+ [a-[b]]+ [a-z&&[^k]]+
        [a-z&&a-b]+ [^a-z&&[^k]]+ [\\w&&\\D&&[^_]]+ [&] [a&b]+ [~~a] [a--b] [\\]\\-] [\\b] [\\Q]-a\\E]+ [$^.]+
        \\Qa.b\\E \\Qa+\\E \\Qa\\E+ \\Q\\Ea \\Q1\\E2 a\\E \\<a\\> a\\-b\\.c \\\u00e9 \\y \\0141 \\08 \\x61 \\x{1F600} \\x6 \\u00e9 \\ud83d\\ude00 a\\cJ a\\n a\\t \\e
        a{2} a{1,} a{1,2}?a a{,2} a{2,1} a{ {1}a a} a] a** a*+a a++ a?+b (?>a+)a *a a| (?:) (a)\\2 (?i)(a)\\2 (?<n>a)\\k<n> (?P<n>a) (?<n_1>a) (?<n>a)(?<n>b)
        (?!kafka).+ (?=a).+ .+(?<!a) .+(?<=a|12) (?#c)a (?z)a a) (a (?x)a#b \\X \\G.* \\N{DIGIT\\sONE} \\b{g}a
        """;
    private static final List<String> RULES = List.of("", "DEFAULT", " DEFAULT , ,", "default", "DEFAULTS", "RULE:a", "RULE:a/b", "RULE:a/b/X",
        "RULE:^CN=(.*)$/$1/L", "RULE:^CN=(.*)$/$1/U", "RULE:^CN=(.*)$/$1/LU", "RULE:^CN=(\\w+)$/$1/L", "RULE:^CN=(\\w+)$/$1/U, DEFAULT",
        "RULE:^CN=([^,]*?)$/$1@x/", "RULE:.*/x/", "RULE:CN=a|CN=ab/x/", "RULE:CN=(a)|CN=(k)/$1-$2/", "RULE:CN=(a)/$0$01$10$2\\$\\/\\x/",
        "RULE:CN=a/$1/,DEFAULT", "RULE:CN=(a)/$/,DEFAULT", "RULE:CN=(a)/$x/", "RULE:CN=(?<n>a)/${n}/", "RULE:CN=(?<n>a)/${m}/,DEFAULT",
        "RULE:CN=\\Qa.b/x/", "RULE:(?x) CN = ( a [ b ] ) # c/$1/", "RULE:(?x)CN=a\\ b/x/", "RULE:CN=a{1, 2}/x/", "RULE:(?i)cn=a|cn=k/x/");
    private static final String[] ATOMS = {"a", "k", "K", "b", "\\w", "\\W", "\\d", "\\s", "\\S", ".", "[a-k]", "[^a]", "[\\w-.]", "\\p{Alpha}", "\\Q.\\E"};
    private static final String[] QUANTIFIERS = {"", "", "+", "*", "?", "+?", "*?", "{1,2}", "*+"};

    private Rules() {}

    public static void main(String[] arguments) throws IOException {
        List<String> all = new ArrayList<>(RULES);
        for (String pattern : PATTERNS.strip().split("\\s+")) all.add("RULE:^CN=(" + pattern + ")$/$1/");
        var random = new Random(1);
        for (int i = 0; i < 100; i++) {
            var rule = new StringBuilder("RULE:" + List.of("", "(?i)", "(?s)", "(?m)").get(random.nextInt(4)) + "^CN=");
            for (int group = 0; group < 3; group++) {
                rule.append("(" + ATOMS[random.nextInt(ATOMS.length)] + QUANTIFIERS[random.nextInt(QUANTIFIERS.length)] + ")");
                if (random.nextBoolean()) rule.append("?");
            }
            all.add(rule + "$/$1|$2|$3/");
        }
        var json = new ObjectMapper();
        List<String> subjects = NAMES.stream().map(name -> "CN=" + name).toList();
        System.out.println(json.writeValueAsString(subjects));
        for (String rules : all) {
            Map<String, Object> line = new LinkedHashMap<>(Map.of("rules", rules));
            line.put("names", names(rules, subjects));
            System.out.println(json.writeValueAsString(line));
        }
    }

    private static Map<Integer, String> names(String rules, List<String> subjects) {
        SslPrincipalMapper mapper;
        try {
            mapper = SslPrincipalMapper.fromRules(rules);
        } catch (IllegalArgumentException error) {
            return null;
        }
        Map<Integer, String> names = new TreeMap<>();
        for (int i = 0; i < subjects.size(); i++) {
            try {
                names.put(i, mapper.getName(subjects.get(i)));
            } catch (IOException | IllegalArgumentException | IndexOutOfBoundsException refused) {
                continue;
            }
        }
        return names;
    }
}
