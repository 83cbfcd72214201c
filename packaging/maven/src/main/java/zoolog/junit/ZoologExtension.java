package zoolog.junit;

import java.lang.reflect.Field;
import java.util.function.Predicate;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;
import org.junit.platform.commons.support.ModifierSupport;

/** Implements {@link TemporaryZoolog}. JUnit stops each cluster when it closes the context that started it. */
final class ZoologExtension implements BeforeAllCallback, BeforeEachCallback, ParameterResolver {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(ZoologExtension.class);

    /** JUnit closes the first interface before 5.13, and the second one since. */
    private record Resource(Zoolog zoolog) implements ExtensionContext.Store.CloseableResource, AutoCloseable {
        @Override
        public void close() {
            zoolog.close();
        }
    }

    @Override
    public void beforeAll(ExtensionContext context) throws IllegalAccessException {
        inject(context, context.getRequiredTestClass(), null, ModifierSupport::isStatic);
    }

    @Override
    public void beforeEach(ExtensionContext context) throws IllegalAccessException {
        for (Object instance : context.getRequiredTestInstances().getAllInstances()) {
            inject(context, instance.getClass(), instance, ModifierSupport::isNotStatic);
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.isAnnotated(TemporaryZoolog.class);
    }

    @Override
    public Zoolog resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return start(context, parameter.findAnnotation(TemporaryZoolog.class).orElseThrow());
    }

    private static void inject(ExtensionContext context, Class<?> type, Object instance, Predicate<Field> filter)
            throws IllegalAccessException {
        for (Field field : AnnotationSupport.findAnnotatedFields(type, TemporaryZoolog.class, filter)) {
            if (field.getType() != Zoolog.class || ModifierSupport.isFinal(field)) {
                throw new ExtensionConfigurationException("@TemporaryZoolog needs a non-final field of type Zoolog: " + field);
            }
            field.setAccessible(true);
            field.set(instance, start(context, AnnotationSupport.findAnnotation(field, TemporaryZoolog.class).orElseThrow()));
        }
    }

    private static Zoolog start(ExtensionContext context, TemporaryZoolog options) {
        Zoolog zoolog = Zoolog.start(options.nodes(), options.settings());
        context.getStore(NAMESPACE).put(zoolog, new Resource(zoolog));
        return zoolog;
    }
}
