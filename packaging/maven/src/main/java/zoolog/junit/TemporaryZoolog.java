package zoolog.junit;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Injects a running {@link Zoolog} into a parameter or a field.
 *
 * <p>A parameter of a test or an instance field gets a new cluster for each test. A static field gets one for the whole class.
 */
@Documented
@Target({ElementType.FIELD, ElementType.PARAMETER})
@Retention(RetentionPolicy.RUNTIME)
@ExtendWith(ZoologExtension.class)
public @interface TemporaryZoolog {
    /** The number of nodes. */
    int nodes() default 1;

    /** Settings of every node, each as {@code key=value}. */
    String[] settings() default {};
}
