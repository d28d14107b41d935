package alarm

import (
	"fmt"
	"io"
	"strings"
)

// doctor formats a notice for OPNFV Doctor's sample inspector. The inspector treats every compute.host.down as a host
// failure and ignores the status, so that type is never sent for anything else.
func doctor(n Notice, _ destination) any {
	if n.event.Kind != "" {
		a, _ := From(n.event)
		return a
	}
	if n.repeated || n.Type == Test || n.aboutDevice() {
		return n.plain()
	}
	return nil // Doctor receives only cluster events, and never the recovery of a host
}

// southbound wraps a Doctor event as Doctor's southbound specification requires.
func southbound(n Notice, s destination) any {
	if a := doctor(n, s); a != nil {
		return map[string]any{"event": a}
	}
	return nil
}

// masakari formats a notice for OpenStack Masakari. Only host alarms are sent, because hamgr recovers the guests
// itself. With the status NORMAL, Masakari evacuates the host's instances, which would then run twice if the host were
// only partitioned. So NORMAL requires fencing. With UNKNOWN, Masakari only records the failure.
func masakari(n Notice, s destination) any {
	if n.Type != HostDown && n.Type != Test {
		return nil
	}
	payload := map[string]string{"event": "STOPPED", "host_status": "UNKNOWN", "cluster_status": "OFFLINE"}
	if s.Fenced {
		payload["host_status"] = "NORMAL"
	}
	if n.Stage != Begins {
		payload = map[string]string{"event": "STARTED", "host_status": "NORMAL", "cluster_status": "ONLINE"}
	}
	return map[string]any{"notification": map[string]any{
		"type": "COMPUTE_HOST", "hostname": n.Host, "payload": payload,
		"generated_time": n.Time.UTC().Format("2006-01-02T15:04:05"),
	}}
}

// masakariConflict interprets the body of a 409 response. A duplicate notification is not an error. The other cause is
// that Masakari has evacuated the host before, and ignores it until an operator ends its maintenance mode.
func masakariConflict(answer io.Reader) error {
	text, err := io.ReadAll(io.LimitReader(answer, 1<<12))
	if err != nil {
		return fmt.Errorf("read the reason for Masakari's conflict: %w", err)
	}
	if !strings.Contains(string(text), "maintenance") {
		return nil
	}
	return fmt.Errorf("%w: the host is on maintenance in Masakari, which ignores it until you run: "+
		"openstack segment host update --on_maintenance False SEGMENT HOST", errRefused)
}

// vitrage formats a notice for OpenStack Vitrage, which clears an alarm when it receives the same type with the status
// "up". One-off messages are omitted, because nothing would ever clear them.
func vitrage(n Notice, _ destination) any {
	if n.Stage == Message && n.Type != Test {
		return nil
	}
	a := n.plain()
	a.Details["source"] = "hamgr"
	a.Details["monitor_id"] = "hamgr"
	return a
}
