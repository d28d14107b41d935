package apiv1

import "time"

// Alarm is one that has begun and is not over.
type Alarm struct {
	ID       string    `json:"id"`
	Type     string    `json:"type"`
	Severity string    `json:"severity"` // X.733's
	Since    time.Time `json:"since"`
	Host     string    `json:"host,omitempty"`
	Guest    string    `json:"guest,omitempty"` // or scale group
	Cause    string    `json:"cause,omitempty"`
	Stale    bool      `json:"stale,omitempty"` // it comes from the last known state, and may be over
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

// HostEvent is what a monitor says of a host, as OPNFV Doctor has it.
type HostEvent struct {
	Time    string           `json:"time,omitempty"` // ISO 8601; without a zone it is UTC or the host's. Empty: now
	Type    string           `json:"type"`           // such as compute.host.down
	Details HostEventDetails `json:"details"`
}

// HostEventDetails are those that hamgr reads.
type HostEventDetails struct {
	Hostname string `json:"hostname"`                   // its name in hamgr, also with a domain, or its address
	Status   string `json:"status,omitempty"`           // down, or up: it is well again. Empty: down
	Monitor  string `json:"monitor,omitempty"`          // who has noticed it
	ID       string `json:"monitor_event_id,omitempty"` // the same when the same is sent again
	Cause    string `json:"cause,omitempty"`            // for people
}

// HostEventResult says what was done for a HostEvent.
type HostEventResult struct {
	Type     string `json:"type"`
	Hostname string `json:"hostname"`
	Done     string `json:"done"`          // one of the Event constants
	Why      string `json:"why,omitempty"` // that was all
}

// What can be done for a HostEvent.
const (
	EventIgnored  = "ignored"      // it has no effect
	EventStranger = "unknown-host" // so has it; people are told once
	EventNoted    = "noted"        // people are told
	EventDrained  = "drained"      // and the host is drained
	EventDead     = "dead"         // and its guests fail over at once

	EventUndrained = "undrained" // it is over, and the host is used again
)
