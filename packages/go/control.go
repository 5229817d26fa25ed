// Requests to the control API.

package highwater

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"highwater.invalid/highwater/action"
)

// This transport ignores proxies. The server has its own timeouts, which report the cluster's
// state, so this one is a last resort.
var client = http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 3 * time.Minute}

// ControlError reports that the control API rejected a request, a wait timed out, or an expectation
// failed.
type ControlError struct {
	// Status is the HTTP status of the response.
	Status  int    `json:"-"`
	Message string `json:"error"`
}

func (e *ControlError) Error() string { return e.Message }

// Outcome is the result of an action that succeeded. Fields that do not apply are zero.
type Outcome struct {
	// Summary describes what happened in one line.
	Summary string `json:"summary"`
	// Node is the node that the action applied to, or the new leader.
	Node int `json:"node"`
	// Offset is that of the first record that was produced, lost or corrupted, or the one looked up.
	Offset int `json:"offset"`
	// LeaderEpoch is the partition's leader epoch when a condition on it held.
	LeaderEpoch int `json:"leader_epoch"`
	// ControllerEpoch is the active controller's epoch after a campaign or a condition on it.
	ControllerEpoch int `json:"controller_epoch"`
	// FaultIDs identifies the faults that were injected.
	FaultIDs []int `json:"fault_ids"`
	// Error is the expected Kafka error that the broker returned.
	Error string `json:"error"`
	// Warning names what the result leaves out, such as a torn write at the end of a log.
	Warning string `json:"warning"`
	// TopicID is the topic id that a consume sent.
	TopicID string `json:"topic_id"`
	// Expired lists the members, transaction or partitions that were expired.
	Expired []string `json:"expired"`
	// Records has the records that were read or lost.
	Records []Record `json:"records"`
	// Fetch describes the Fetch request of a poll.
	Fetch struct {
		RequestedPartitions int `json:"requested_partitions"`
		ReturnedPartitions  int `json:"returned_partitions"`
		WaitedMs            int `json:"waited_ms"`
	} `json:"fetch"`
}

// Record is a record in a replica's log. Key and Value are decoded as UTF-8, and nil for null. One
// that is not UTF-8 is also in KeyHex or ValueHex, as "0x" and its hexadecimal digits.
type Record struct {
	Offset      int             `json:"offset"`
	LeaderEpoch int             `json:"leader_epoch"`
	Key         *string         `json:"key"`
	Value       *string         `json:"value"`
	KeyHex      string          `json:"key_hex"`
	ValueHex    string          `json:"value_hex"`
	Headers     []action.Header `json:"headers"`
}

// Request sends any request, and decodes the response into result. Body and result may be nil.
// GET /openapi.json lists the routes.
func (c *Cluster) Request(method, path string, body, result any) error {
	var data bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&data).Encode(body); err != nil {
			return err
		}
	}
	// Without the slash, a path could change the host that receives the token.
	request, err := http.NewRequest(method, "http://"+c.Control+"/"+strings.TrimPrefix(path, "/"), &data)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	token := c.token
	if token == "" {
		// A generated token changes when its cluster restarts, so it is read for each request.
		token = generatedToken(c.Control)
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := client.Do(request)
	if err != nil {
		return fmt.Errorf("no control API at %s (%w); is the cluster running?", c.Control, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		failure := &ControlError{Status: response.StatusCode, Message: response.Status}
		// The status line remains the message if the body has none.
		_ = json.NewDecoder(response.Body).Decode(failure)
		return failure
	}
	if result == nil {
		return nil
	}
	return json.NewDecoder(response.Body).Decode(result)
}

// Perform performs any action.
func (c *Cluster) Perform(a action.Action) (Outcome, error) {
	var outcome Outcome
	err := c.Request(http.MethodPost, "/actions", map[string]any{a.ActionName(): a}, &outcome)
	return outcome, err
}
