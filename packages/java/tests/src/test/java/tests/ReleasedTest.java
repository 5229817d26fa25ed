// Every class and member of a released version remains as it was.
package tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class ReleasedTest {
    @ParameterizedTest
    @ValueSource(strings = {"98c5ad4c", "56e54265", "4f2d64c7"})
    void releasedMembersRemain(String release) throws Exception {
        List<String> pinned =
                Files.readAllLines(Path.of(System.getenv("HIGHWATER_RELEASED"), release, "packages/java.txt"));
        assertFalse(pinned.isEmpty());
        Set<String> current = PublicApi.of(pinned.stream().map(line -> line.split("[ $]")[0]).distinct().toList());
        assertEquals(List.of(), pinned.stream().filter(line -> !current.contains(line)).toList(), "removed or changed");
    }
}
