// Package action has a type for each of Highwater's faults, client operations and waits.
//
// An optional argument is unset if it has its zero value. Numbers and booleans are therefore
// pointers, and an empty slice differs from nil:
//
//	action.Wait{Topic: "orders", HighWatermark: action.Ptr(0)}
package action

import (
	"encoding/hex"
	"encoding/json"
	"strconv"
)

// Action is one of the structs in this package. Its JSON form is the map of its arguments.
type Action interface {
	// ActionName returns a name such as "create-topic".
	ActionName() string
}

// Ptr returns a pointer to value, for an optional argument.
func Ptr[T any](value T) *T { return &value }

// ID returns a node id in the form of an argument that also takes roles, such as "leader:orders".
func ID(node int) string { return strconv.Itoa(node) }

// Payload is a record's key, value or header value. Nil is null.
type Payload []byte

type hexPayload struct {
	Hex string `json:"hex"`
}

// MarshalJSON implements [json.Marshaler].
func (p Payload) MarshalJSON() ([]byte, error) {
	if p == nil {
		return []byte("null"), nil
	}
	return json.Marshal(hexPayload{hex.EncodeToString(p)})
}

// UnmarshalJSON implements [json.Unmarshaler] for text, null and {"hex": DIGITS}.
func (p *Payload) UnmarshalJSON(data []byte) error {
	var text *string
	if json.Unmarshal(data, &text) == nil {
		*p = nil
		if text != nil {
			*p = Payload(*text)
		}
		return nil
	}
	var encoded hexPayload
	err := json.Unmarshal(data, &encoded)
	if err == nil {
		*p, err = hex.DecodeString(encoded.Hex)
	}
	return err
}
