// The result of an action.
package highwater.junit;

import java.util.List;
import java.util.Map;

/** What an action did. An accessor throws {@link HighwaterException} if the action has no such result. */
public final class Outcome {
    private final Map<?, ?> json;

    Outcome(Map<?, ?> json) {
        this.json = json;
    }

    /** One line that describes the result. */
    public String summary() {
        return (String) field("summary");
    }

    /** The node that the action chose or affected. */
    public int node() {
        return ((Number) field("node")).intValue();
    }

    /** The offset that the action reports, such as the first of a produced batch. */
    public long offset() {
        return ((Number) field("offset")).longValue();
    }

    /** The ids of the faults that the action injected. */
    public List<Long> faultIds() {
        return ((List<?>) field("fault_ids")).stream().map(id -> ((Number) id).longValue()).toList();
    }

    /** The records that the action read or lost. */
    public List<StoredRecord> records() {
        return ((List<?>) field("records")).stream().map(it -> new StoredRecord((Map<?, ?>) it)).toList();
    }

    /** The values of those records, as UTF-8. A tombstone is null. */
    public List<String> values() {
        return records().stream().map(StoredRecord::value).toList();
    }

    /** Every field, decoded as by {@link Control#request}. */
    public Map<?, ?> toJson() {
        return json;
    }

    @Override
    public String toString() {
        return json.toString();
    }

    private Object field(String key) {
        Object value = json.get(key);
        if (value == null) {
            throw new HighwaterException("the outcome has no " + key + ": " + json);
        }
        return value;
    }
}
