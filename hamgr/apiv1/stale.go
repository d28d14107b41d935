package apiv1

import (
	"fmt"
	"strings"
	"time"
)

// StaleHeader is set on the answer to a read request while the answering host knows no leader. Its value is
// Stale.String.
const StaleHeader = "Hamgr-Stale"

// Stale marks an answer that comes from the last state a host knew. The cluster may have changed since.
type Stale struct {
	// Reason says why the host has no current state, and what to do about it.
	Reason string `json:"reason"`
	// LastChange is the time of the newest event in the last known state.
	LastChange time.Time `json:"last_change,omitzero"`
	// Managers are the voters in the newest membership that any reachable host knows.
	Managers []string `json:"managers,omitempty"`
	// Down are the managers that do not respond.
	Down []string `json:"down,omitempty"`
	// Needed is how many of Down must be started before a leader can be elected.
	Needed int `json:"needed,omitempty"`
}

// String returns the warning that accompanies a stale answer.
func (s Stale) String() string {
	if s.LastChange.IsZero() {
		return s.Reason
	}
	return fmt.Sprintf("%s. This is the last known state and may be stale (last change: %s)",
		s.Reason, s.LastChange.UTC().Format(time.RFC3339))
}

// StartAdvice says which managers must be started to regain quorum. It is empty if enough of them are running.
func (s Stale) StartAdvice() string {
	switch {
	case s.Needed == 0:
		return ""
	case s.Needed == len(s.Down):
		return "start " + strings.Join(s.Down, " and ")
	case s.Needed == 1:
		return "start " + strings.Join(s.Down, " or ")
	}
	return fmt.Sprintf("start %d of %s", s.Needed, strings.Join(s.Down, ", "))
}
