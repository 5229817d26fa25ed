// A fault that was injected into client requests.
package highwater.junit;

import java.time.Duration;
import java.util.Map;

/** The result of {@link Control#clientFault}. */
public final class InjectedFault {
    private final Control control;
    private final long id;

    /** The fault's last state once it has been removed, and null before. */
    private volatile Object removed;

    InjectedFault(Control control, long id) {
        this.control = control;
        this.id = id;
    }

    /** The fault's id in the control API. */
    public long id() {
        return id;
    }

    /** The number of requests affected so far. Removing the fault keeps it, but {@link Control#heal} does not. */
    public long hits() {
        Object fault = removed != null ? removed : control.request("GET", "/faults/" + id, null);
        return ((Number) ((Map<?, ?>) fault).get("hits")).longValue();
    }

    /** Waits until the fault has affected at least this many requests, for up to a minute. */
    public void waitFor(long hits) {
        waitFor(hits, Duration.ofMinutes(1));
    }

    /** Like {@link #waitFor(long)}, with another timeout. */
    public void waitFor(long hits, Duration timeout) {
        control.waitFor(new Action.Wait().fault(Long.toString(id)).hits(hits).timeoutMs(timeout.toMillis()));
    }

    /** Removes the fault. A paused connection resumes. */
    public void remove() {
        remove("");
    }

    /** Removes the fault. A paused connection closes. */
    public void discard() {
        remove("?lost=true");
    }

    private void remove(String query) {
        removed = ((Map<?, ?>) control.request("DELETE", "/faults/" + id + query, null)).get("ended");
    }
}
