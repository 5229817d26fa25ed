// A fault that was injected into client requests.

package highwater

import (
	"fmt"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"highwater.invalid/highwater/action"
)

// InjectedFault is the result of [Cluster.ClientFault].
type InjectedFault struct {
	// ID identifies the fault in the control API.
	ID int

	cluster   *Cluster
	finalHits atomic.Pointer[int]
}

// Hits returns the number of requests affected so far. Removing the fault keeps it, but
// [Cluster.Heal] does not.
func (f *InjectedFault) Hits() (int, error) {
	if hits := f.finalHits.Load(); hits != nil {
		return *hits, nil
	}
	var fault struct{ Hits int }
	err := f.cluster.Request(http.MethodGet, fmt.Sprint("/faults/", f.ID), nil, &fault)
	return fault.Hits, err
}

// Wait waits until the fault has affected at least this many requests, for up to a minute.
func (f *InjectedFault) Wait(hits int) error { return f.WaitTimeout(hits, time.Minute) }

// WaitTimeout is [InjectedFault.Wait] with another timeout.
func (f *InjectedFault) WaitTimeout(hits int, timeout time.Duration) error {
	timeoutMs := int(timeout.Milliseconds())
	return f.cluster.Wait(action.Wait{Fault: strconv.Itoa(f.ID), Hits: &hits, TimeoutMs: &timeoutMs})
}

// Remove removes the fault. A paused connection resumes.
func (f *InjectedFault) Remove() error { return f.remove("") }

// Discard removes the fault. A paused connection closes.
func (f *InjectedFault) Discard() error { return f.remove("?lost=true") }

func (f *InjectedFault) remove(query string) error {
	var removed struct{ Ended struct{ Hits int } }
	err := f.cluster.Request(http.MethodDelete, fmt.Sprintf("/faults/%d%s", f.ID, query), nil, &removed)
	if err == nil {
		f.finalHits.Store(&removed.Ended.Hits)
	}
	return err
}
