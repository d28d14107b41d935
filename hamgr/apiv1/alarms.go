package apiv1

import "time"

// Alarm is an active alarm.
type Alarm struct {
	ID       string    `json:"id"`
	Type     string    `json:"type"`
	Severity string    `json:"severity"` // as defined in ITU-T X.733
	Since    time.Time `json:"since"`
	Host     string    `json:"host,omitempty"`
	Guest    string    `json:"guest,omitempty"` // the guest or the scale group
	Cause    string    `json:"cause,omitempty"`
	Stale    bool      `json:"stale,omitempty"` // set if it comes from the last known state, and may have ended
}

// AlarmTest says whether a receiver has accepted a test from one manager.
type AlarmTest struct {
	Node     string `json:"node,omitempty"`    // the manager that sent the test
	Receiver string `json:"receiver"`          // empty if the manager could not be asked
	Problem  string `json:"problem,omitempty"` // why the test failed
	Skipped  string `json:"skipped,omitempty"` // why the manager sent no test
}

// AlarmReceiver is a receiver in the configuration of one node.
type AlarmReceiver struct {
	Name     string `json:"name"`
	Audience string `json:"audience"`          // its type, and for mail its address; managers are compared by this
	Problem  string `json:"problem,omitempty"` // why the last delivery failed
}
