package zoolog.junit;

/** The server could not start, rejected a command, or exited unexpectedly. */
public final class ZoologException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    ZoologException(String message) {
        super(message);
    }

    ZoologException(String message, Throwable cause) {
        super(message, cause);
    }
}
