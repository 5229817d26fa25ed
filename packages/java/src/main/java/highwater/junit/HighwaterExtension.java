// Ties clusters to JUnit's lifecycle.
package highwater.junit;

import java.util.Optional;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.BeforeTestExecutionCallback;
import org.junit.jupiter.api.extension.DynamicTestInvocationContext;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ExtensionContext.Store;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;
import org.opentest4j.TestAbortedException;

/** Implements {@link Highwater}. All state is in JUnit's stores, so tests can run in parallel. */
final class HighwaterExtension
        implements ParameterResolver, BeforeEachCallback, BeforeTestExecutionCallback,
                AfterEachCallback, AfterAllCallback, InvocationInterceptor {
    private static final Namespace NAMESPACE = Namespace.create(HighwaterExtension.class);
    /** A node collects events for 100 ms before it logs them. */
    private static final long LOG_DELAY_MS = 300;
    private static final String SPRING_EXTENSION =
            "org.springframework.test.context.junit.jupiter.SpringExtension";

    /** A cluster in a store. JUnit closes a CloseableResource, and from 5.13 an AutoCloseable. */
    private record Entry(Cluster cluster, boolean owned)
            implements Store.CloseableResource, AutoCloseable {
        @Override
        public void close() {
            if (owned) {
                cluster.close();
            }
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Cluster.class
                && !(usesSpring(context) && SpringSupport.resolves(parameter, context));
    }

    @Override
    public Cluster resolveParameter(ParameterContext parameter, ExtensionContext context) {
        if (usesSpring(context)) {
            return borrowFromSpring(context);
        }
        ExtensionContext owner = owner(context).orElseThrow(() -> new ParameterResolutionException(
                "each test has its own cluster, so there is none for "
                        + parameter.getDeclaringExecutable().getName()
                        + "; move the parameter to a test or a @BeforeEach method, or annotate the"
                        + " class with @Highwater(shared = true)"));
        Highwater options = options(context);
        // A store falls back on its ancestors, so each owner needs a key of its own.
        return owner.getStore(NAMESPACE)
                .getOrComputeIfAbsent(owner.getUniqueId(), id -> new Entry(Cluster.start(options), true), Entry.class)
                .cluster();
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        Optional<Highwater> onMethod = annotation(context);
        if (usesSpring(context)) {
            if (onMethod.isPresent()) {
                throw new ExtensionConfigurationException("in a Spring test, the cluster belongs to the"
                        + " application context; move @Highwater to the class");
            }
            borrowFromSpring(context);
        } else if (onMethod.filter(Highwater::shared).isPresent()) {
            throw new ExtensionConfigurationException(
                    "a method cannot share its cluster; move @Highwater(shared = true) to the class");
        }
    }

    @Override
    public void beforeTestExecution(ExtensionContext context) {
        // @DirtiesContext may have replaced the application context since beforeEach.
        if (usesSpring(context)) {
            borrowFromSpring(context);
        }
    }

    @Override
    public void afterEach(ExtensionContext context) {
        context.getExecutionException().ifPresent(failure -> printLog(context, failure));
    }

    @Override
    public void afterAll(ExtensionContext context) {
        afterEach(context);
    }

    @Override
    public void interceptDynamicTest(
            Invocation<Void> invocation, DynamicTestInvocationContext test, ExtensionContext context)
            throws Throwable {
        try {
            invocation.proceed();
        } catch (Throwable failure) {
            printLog(context, failure);
            throw failure;
        }
    }

    private static void printLog(ExtensionContext context, Throwable failure) {
        if (failure instanceof TestAbortedException) {
            return;
        }
        try {
            Thread.sleep(LOG_DELAY_MS);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
        Optional<ExtensionContext> holder =
                usesSpring(context) ? test(context).or(() -> Optional.of(context)) : owner(context);
        // One call, so that the logs of parallel tests do not interleave.
        holder.map(it -> it.getStore(NAMESPACE).get(it.getUniqueId(), Entry.class))
                .ifPresent(entry -> System.err.print("--- Highwater log of " + context.getDisplayName() + " ---\n"
                        + entry.cluster().log() + "--- end of Highwater log ---\n"));
    }

    /** Stores the cluster for printLog, because looking it up there could load a new application context. */
    private static Cluster borrowFromSpring(ExtensionContext context) {
        Cluster cluster = SpringSupport.cluster(context);
        context.getStore(NAMESPACE).put(context.getUniqueId(), new Entry(cluster, false));
        return cluster;
    }

    /** The context whose end stops the cluster. Empty outside a test, unless the cluster is shared. */
    private static Optional<ExtensionContext> owner(ExtensionContext context) {
        return options(context).shared() ? annotated(context) : test(context);
    }

    private static Optional<ExtensionContext> test(ExtensionContext context) {
        return lineage(context).filter(it -> it.getTestMethod().isPresent()).findFirst();
    }

    private static Highwater options(ExtensionContext context) {
        return annotated(context).flatMap(HighwaterExtension::annotation).orElseThrow();
    }

    private static Optional<ExtensionContext> annotated(ExtensionContext context) {
        return lineage(context).filter(it -> annotation(it).isPresent()).findFirst();
    }

    private static Optional<Highwater> annotation(ExtensionContext context) {
        return AnnotationSupport.findAnnotation(context.getElement(), Highwater.class);
    }

    /** Compares names, because SpringSupport cannot be loaded without Spring. */
    private static boolean usesSpring(ExtensionContext context) {
        return lineage(context)
                .flatMap(it -> AnnotationSupport.findRepeatableAnnotations(it.getElement(), ExtendWith.class).stream())
                .flatMap(it -> Stream.of(it.value()))
                .anyMatch(extension -> extension.getName().equals(SPRING_EXTENSION));
    }

    /** A context and its ancestors, nearest first. */
    private static Stream<ExtensionContext> lineage(ExtensionContext context) {
        return Stream.iterate(context, it -> it != null, it -> it.getParent().orElse(null));
    }
}
