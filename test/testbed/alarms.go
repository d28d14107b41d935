package testbed

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"time"
)

// Alarm is one event as the inspector got it.
type Alarm struct {
	Received time.Time `json:"received"`
	Event    struct {
		Type    string            `json:"type"`
		Details map[string]string `json:"details"`
	} `json:"event"`
}

// Alarms are what the inspector has received.
func (b *Bed) Alarms() (list []Alarm, err error) { return b.alarmsIn("alarms.jsonl") }

// alarmsIn returns the alarms that an inspector has written to a file among the client's logs.
func (b *Bed) alarmsIn(file string) (list []Alarm, err error) {
	data, err := os.ReadFile(filepath.Join(b.Out, "logs", "client", file))
	for line := range bytes.Lines(data) {
		var a Alarm
		if json.Unmarshal(line, &a) == nil {
			list = append(list, a)
		}
	}
	return list, err
}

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
