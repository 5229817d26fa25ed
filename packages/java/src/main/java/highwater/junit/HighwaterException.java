// The one exception of this package.
package highwater.junit;

import java.util.OptionalInt;

/** The cluster cannot be started or reached, the control API rejected a request, or a search has no verdict. */
public final class HighwaterException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** The HTTP status, or 0 if there was no response. */
    private final int status;

    HighwaterException(String message) {
        this(message, 0);
    }

    HighwaterException(String message, int status) {
        super(message);
        this.status = status;
    }

    HighwaterException(String message, Throwable cause) {
        super(message, cause);
        this.status = 0;
    }

    /** The HTTP status of the control API's response, such as 408 if a wait timed out. */
    public OptionalInt status() {
        return status == 0 ? OptionalInt.empty() : OptionalInt.of(status);
    }
}
