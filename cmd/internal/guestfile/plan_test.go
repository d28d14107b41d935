package guestfile

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// site has db1 with all defaults, and web1 with none.
func site() (s apiv1.Status) {
	for _, name := range []string{"h1", "h2"} {
		s.Nodes = append(s.Nodes, apiv1.NodeStatus{Node: core.Node{Name: name}})
	}
	for _, o := range []core.Order{
		{Domain: "db1", Mode: core.Buffer, Input: true, Epoch: core.DefaultEpoch, MaxPause: 50},
		{
			Domain: "web1", Mode: core.Checkpoint, Epoch: 200 * time.Millisecond, Pinned: "h2",
			OnLoss: core.OnLossRestart, CopyShared: true, AntiAffinity: "web", Prefer: "h1",
			After: []string{"db1"}, AfterLimit: time.Minute,
			Probe: core.Probe{
				URL: "agent", Interval: time.Second, Timeout: 3 * time.Second, Failures: 5,
				RestartAfter: time.Hour, Restarts: 1,
			},
		},
	} {
		s.Protections = append(s.Protections, apiv1.ProtectionStatus{
			Protection: core.Protection{Order: o, Owner: core.Owner{Primary: "h1"}},
		})
	}
	return s
}

func planned(text string, prune bool) string {
	f, err := Read(strings.NewReader(text))
	if err != nil {
		return err.Error()
	}
	steps, others, err := f.Plan(site(), prune)
	if err != nil {
		return err.Error()
	}
	out := fmt.Sprint("others ", others)
	for _, s := range steps {
		if out += fmt.Sprintf("; %s %s", s.Action, s.Guest); s.Action == Change {
			request, _ := json.Marshal(s.ChangeRequest())
			out += " " + string(request)
		}
	}
	return out
}

func TestPlan(t *testing.T) {
	for _, f := range files {
		if got := planned(f.text, false); !strings.Contains(got, f.want) || f.want == "others [web1]" && got != f.want {
			t.Errorf("%q:\n got %s\nwant %s", f.text, got, f.want)
		}
	}
	if got := planned("guests: {db1: {}, new: {}}", true); got != "others []; protect new; unprotect web1" {
		t.Error(got)
	}
}

func TestFileMayStillPreferARemovedHost(t *testing.T) {
	s := site()
	s.Protections[0].PreferRemoved = "h9"
	for _, options := range []string{"{prefer: h9}", "{}"} {
		f, err := Read(strings.NewReader("guests:\n  db1: " + options))
		if err != nil {
			t.Fatal(err)
		}
		if steps, _, err := f.Plan(s, false); err != nil || len(steps) > 0 {
			t.Errorf("%s: got %+v and %v, want no change", options, steps, err)
		}
	}
}
