// Builds a generated action type from its JSON form, through the setters that a user would call.
package tests;

import highwater.junit.Action;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

final class TypedActions {
    private TypedActions() {}

    static Action build(Map<?, ?> action) {
        Map.Entry<?, ?> entry = action.entrySet().iterator().next();
        Class<?> type = Stream.of(Action.class.getClasses())
                .filter(it -> sameName(it.getSimpleName(), entry.getKey()))
                .findFirst()
                .orElseThrow(() -> new AssertionError("no type for " + action));
        return (Action) convert(entry.getValue(), type);
    }

    private static boolean sameName(String java, Object wire) {
        return java.equalsIgnoreCase(((String) wire).replaceAll("[-_]", ""));
    }

    /** Whether a setter's overload is the one for this value. */
    private static boolean accepts(Class<?> type, Object value) {
        if (type == String.class || type.isEnum()) {
            return value == null || value instanceof String;
        }
        return type.isPrimitive()
                ? value instanceof Number || value instanceof Boolean
                : value instanceof Map || value instanceof List;
    }

    private static Object convert(Object value, Type type) {
        if (value instanceof List<?> list) {
            Type element = ((ParameterizedType) type).getActualTypeArguments()[0];
            return list.stream().map(it -> convert(it, element)).toList();
        } else if (type == int.class || type == Integer.class) {
            return Math.toIntExact((Long) value);
        } else if (type == byte[].class) {
            return HexFormat.of().parseHex((String) ((Map<?, ?>) value).get("hex"));
        } else if (type instanceof Class<?> named && named.isEnum()) {
            return Stream.of(named.getEnumConstants())
                    .filter(it -> it.toString().equals(value)).findFirst().orElseThrow();
        } else if (type instanceof Class<?> named && value instanceof Map<?, ?> fields) {
            return instantiate(named, fields);
        }
        return value;
    }

    private static Object instantiate(Class<?> type, Map<?, ?> fields) {
        try {
            var constructor = type.getDeclaredConstructor();
            constructor.setAccessible(true);
            Object instance = constructor.newInstance();
            for (Map.Entry<?, ?> field : fields.entrySet()) {
                Method setter = Stream.of(type.getDeclaredMethods())
                        .filter(it -> sameName(it.getName(), field.getKey()) && it.getParameterCount() == 1)
                        .filter(it -> accepts(it.getParameterTypes()[0], field.getValue()))
                        .findFirst()
                        .orElseThrow(() -> new AssertionError(type + " has no setter for " + field));
                setter.invoke(instance, convert(field.getValue(), setter.getGenericParameterTypes()[0]));
            }
            return instance;
        } catch (ReflectiveOperationException error) {
            throw new AssertionError(error);
        }
    }
}
