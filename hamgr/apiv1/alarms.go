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

// HostEvent is an external monitor's report about a host, in the format of OPNFV Doctor.
type HostEvent struct {
	// Time is in ISO 8601, and defaults to now. A time without a zone is read as UTC or as the host's local time,
	// whichever is closer to now.
	Time    string           `json:"time,omitempty"`
	Type    string           `json:"type"` // such as compute.host.down
	Details HostEventDetails `json:"details"`
}

// HostEventDetails contains the details of a HostEvent that hamgr reads.
type HostEventDetails struct {
	// Hostname is the host's name in hamgr, optionally with a DNS domain, or its address.
	Hostname string `json:"hostname"`
	Status   string `json:"status,omitempty"`           // "down" (the default), or "up" after a recovery
	Monitor  string `json:"monitor,omitempty"`          // the name of the monitor
	ID       string `json:"monitor_event_id,omitempty"` // identifies repetitions of the same event
	Cause    string `json:"cause,omitempty"`            // free text for operators
}

// HostEventResult reports how hamgr has handled a HostEvent.
type HostEventResult struct {
	Type     string `json:"type"`
	Hostname string `json:"hostname"`
	Done     string `json:"done"`          // one of the Event constants
	Why      string `json:"why,omitempty"` // why hamgr did not do more
}

// The values of HostEventResult.Done.
const (
	EventIgnored  = "ignored"      // the event had no effect
	EventStranger = "unknown-host" // the host is not in the cluster; operators are notified once
	EventNoted    = "noted"        // operators are notified
	EventDrained  = "drained"      // operators are notified, and the host is drained
	EventDead     = "dead"         // as EventDrained, but the guests fail over immediately

	EventUndrained = "undrained" // the problem is over, and the host is back in service
)
