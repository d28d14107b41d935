package apiv1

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
