// A record that an action has read or lost.
package highwater.junit;

import java.util.Map;

/** A record in a replica's log. */
public final class StoredRecord {
    private final Map<?, ?> json;

    StoredRecord(Map<?, ?> json) {
        this.json = json;
    }

    /** The record's offset. */
    public long offset() {
        return ((Number) json.get("offset")).longValue();
    }

    /** The epoch of the leader that wrote it. */
    public int leaderEpoch() {
        return ((Number) json.get("leader_epoch")).intValue();
    }

    /** The key as UTF-8, or null. */
    public String key() {
        return (String) json.get("key");
    }

    /** The value as UTF-8, or null for a tombstone. */
    public String value() {
        return (String) json.get("value");
    }

    /** Every field, including {@code headers}, and {@code key_hex} or {@code value_hex} for other bytes. */
    public Map<?, ?> toJson() {
        return json;
    }

    @Override
    public String toString() {
        return json.toString();
    }
}
