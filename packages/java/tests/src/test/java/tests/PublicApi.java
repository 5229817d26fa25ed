// Lists what callers can use of the package's classes. As a program, prints that to pin a release.
package tests;

import java.lang.reflect.Constructor;
import java.lang.reflect.Executable;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Type;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.SortedSet;
import java.util.TreeSet;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Unlike javap, this lists inherited members too, so one may move to a superclass. */
final class PublicApi {
    private static final String PACKAGE = "highwater.junit.";

    private PublicApi() {}

    public static void main(String[] classes) throws ClassNotFoundException {
        of(List.of(classes)).forEach(System.out::println);
    }

    /** One line for each fact about these classes and their nested ones. It starts with the class's name. */
    static SortedSet<String> of(Collection<String> classes) throws ClassNotFoundException {
        SortedSet<String> lines = new TreeSet<>();
        for (String name : classes) {
            describe(Class.forName(PACKAGE + name), lines);
        }
        return lines;
    }

    private static void describe(Class<?> type, SortedSet<String> lines) {
        if (!Modifier.isPublic(type.getModifiers())) {
            return;
        }
        Stream.Builder<String> facts = Stream.builder();
        facts.add("is public");
        for (Class<?> each = type; each != null && each != Object.class; each = each.getSuperclass()) {
            Stream.concat(Stream.of(each), Stream.of(each.getInterfaces()))
                    .filter(it -> it != type && Modifier.isPublic(it.getModifiers()))
                    .forEach(it -> facts.add("is a " + it.getName()));
        }
        for (Constructor<?> constructor : type.getConstructors()) {
            facts.add("new" + signature(constructor));
        }
        for (Field field : type.getFields()) {
            facts.add(Modifier.toString(field.getModifiers()) + " " + field.getGenericType().getTypeName()
                    + " " + field.getName());
        }
        for (Method method : type.getMethods()) {
            if (method.getDeclaringClass().getName().startsWith(PACKAGE)) {
                facts.add((Modifier.isStatic(method.getModifiers()) ? "static " : "")
                        + method.getGenericReturnType().getTypeName() + " " + method.getName() + signature(method));
            }
        }
        if (type.isAnnotation()) {
            Method[] elements = type.getDeclaredMethods();
            facts.add("requires " + Stream.of(elements)
                    .filter(it -> it.getDefaultValue() == null).map(Method::getName).sorted().toList());
            Stream.of(elements).forEach(it -> facts.add(
                    it.getName() + " defaults to " + Arrays.deepToString(new Object[] {it.getDefaultValue()})));
        }
        facts.build().forEach(fact -> lines.add((type.getName() + " " + fact).replace(PACKAGE, "")));
        Stream.of(type.getDeclaredClasses()).forEach(nested -> describe(nested, lines));
    }

    private static String signature(Executable executable) {
        return Stream.of(executable.getGenericParameterTypes()).map(Type::getTypeName)
                        .collect(Collectors.joining(", ", "(", executable.isVarArgs() ? " varargs)" : ")"))
                + Stream.of(executable.getExceptionTypes()).map(it -> " throws " + it.getName())
                        .collect(Collectors.joining());
    }
}
