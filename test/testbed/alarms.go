package testbed

import (
	"fmt"
	"strings"
)

// distinctAlarms drops the alarms that a new leader has delivered again.
func distinctAlarms(received []Alarm) (list []Alarm) {
	seen := map[[2]string]bool{}
	for _, a := range received {
		key := [2]string{a.Event.Type, a.Event.Details["monitor_event_id"]}
		if !seen[key] {
			list = append(list, a)
		}
		seen[key] = true
	}
	return list
}

// describeAlarm returns the demo's line for an alarm.
func describeAlarm(a Alarm) string {
	d := a.Event.Details
	hosts := strings.TrimSuffix(d["hostname"]+" -> "+d["target"], " -> ")
	return fmt.Sprintf("  inspector: %-28s %s\n", a.Event.Type, strings.TrimSuffix(hosts+": "+d["cause"], ": "))
}
