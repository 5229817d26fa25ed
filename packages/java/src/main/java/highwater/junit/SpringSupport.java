// Ties a cluster to a Spring test's application context. No other class refers to Spring.
package highwater.junit;

import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/** Spring finds this factory through META-INF/spring.factories. */
final class SpringSupport implements ContextCustomizerFactory {
    private static final String BEAN = "highwaterCluster";

    /** Part of Spring's cache key, so classes share a context only if their options are equal. */
    private record Customizer(Highwater options) implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
            // In a @ContextHierarchy, the root's cluster and property are inherited.
            if (context.getParent() != null && context.getParent().containsBean(BEAN)) {
                return;
            }
            var beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
            Cluster cluster = Cluster.start(options);
            beans.registerSingleton(BEAN, cluster);
            // The first bean to be registered is destroyed last, after the application's clients.
            beans.registerDisposableBean(BEAN, cluster::close);
            context.getEnvironment().getPropertySources().addFirst(
                    new MapPropertySource(BEAN, Map.of("spring.kafka.bootstrap-servers", cluster.bootstrap())));
        }
    }

    @Override
    public ContextCustomizer createContextCustomizer(Class<?> test, List<ContextConfigurationAttributes> attributes) {
        Highwater options = TestContextAnnotationUtils.findMergedAnnotation(test, Highwater.class);
        return options == null ? null : new Customizer(options);
    }

    static Cluster cluster(ExtensionContext context) {
        return SpringExtension.getApplicationContext(context).getBean(BEAN, Cluster.class);
    }

    /** Whether Spring injects the parameter itself. JUnit rejects a parameter that has two resolvers. */
    static boolean resolves(ParameterContext parameter, ExtensionContext context) {
        return new SpringExtension().supportsParameter(parameter, context);
    }
}
