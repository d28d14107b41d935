package guestfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// site has db1 with all defaults, and web1 with none.
func site() (s apiv1.Status) {
	for _, name := range []string{"h1", "h2"} {
		s.Nodes = append(s.Nodes, apiv1.NodeStatus{Node: core.Node{Name: name}})
	}
	for _, o := range []core.Order{
		{Domain: "db1", Mode: core.Buffer, Input: true, Epoch: core.DefaultEpoch, MaxPause: 50},
		{Domain: "web1", Mode: core.Checkpoint, Epoch: 200 * time.Millisecond, Pinned: "h2", OnLoss: core.OnLossRestart, CopyShared: true, AntiAffinity: "web", Prefer: "h1",
			After: []string{"db1"}, AfterLimit: time.Minute, Probe: core.Probe{URL: "agent", Interval: time.Second, Timeout: 3 * time.Second, Failures: 5, RestartAfter: time.Hour, Restarts: 1}},
	} {
		s.Protections = append(s.Protections, apiv1.ProtectionStatus{Protection: core.Protection{Order: o, Owner: core.Owner{Primary: "h1"}}})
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

func TestWrittenFileChangesNothing(t *testing.T) {
	var text bytes.Buffer
	check.Must(t, FromStatus(site()).Write(&text))
	if got := planned(text.String(), true); got != "others []" || !strings.Contains(text.String(), "db1: {}") {
		t.Errorf("%s for\n%s", got, &text)
	}
}

func TestWrittenFileIsAlwaysAccepted(t *testing.T) {
	for name, change := range map[string]func(s *apiv1.Status){
		"a dependency was unprotected":    func(s *apiv1.Status) { s.Protections = s.Protections[1:] },
		"the hosts were removed":          func(s *apiv1.Status) { s.Nodes = nil },
		"the default epoch is a fraction": func(s *apiv1.Status) { s.Protections[0].Epoch = 12500 * time.Microsecond },
		"a guest is named null":           func(s *apiv1.Status) { s.Protections[1].Domain = "null" },
		"a guest is named 010":            func(s *apiv1.Status) { s.Protections[1].Domain = "010" },
		"nothing is protected":            func(s *apiv1.Status) { s.Protections = nil },
	} {
		s := site()
		change(&s)
		var text bytes.Buffer
		check.Must(t, FromStatus(s).Write(&text))
		f, err := Read(bytes.NewReader(text.Bytes()))
		var steps []Step
		if err == nil {
			steps, _, err = f.Plan(s, true)
		}
		if err != nil || len(steps) > 0 {
			t.Errorf("%s: got %v, %v, want no steps for\n%s", name, steps, err, &text)
		}
	}
}

var files = []struct{ text, want string }{
	{"guests:\n  db1:\n", "others [web1]"},
	{"\ufeffguests:\r\n  db1: {mode: buffer, input: on, max_pause: 50, on_loss: stop}\r\n", "others [web1]"},
	{`{"guests": {"a": {"after": "b"}, "b": {"after": ["db1"]}}}`, "others [db1 web1]; protect b; protect a"},
	{"guests: {db1: {epoch: 25ms, prefer: h2}}", `change db1 {"epoch_ms":25,"prefer":"h2"}`},
	{"guests: {web1: {backup: h1, input: off, copy_shared: yes}}", // after a failover
		`{"max_pause_percent":50,"mode":"buffer","on_loss":"stop","probe":{"url":""},"anti_affinity":"","after":[],"after_timeout_ms":300000,"prefer":""}`},
	{"guests: {web1: {}}", "backup cannot be changed while it is protected"},
	{"guests: {db1: {after: web1}}", "a circular dependency: db1 after web1 after db1"},
	{"guests: {db1: {after: db2}}", `"db2" is not in the file`},
	{"guests: {db1: {prefer: h9}}", `there is no host "h9"`},
	{"guests:\n  db1:\n    anti-affinity: db\n", "line 3: there is no key anti-affinity; do you mean anti_affinity?"},
	{"guests:\n  db1: {mode: fast}\n", `line 2: "db1": mode: unknown value "fast"`},
	{"guests: {db1: {on_failure: restart}}", "no probe"},
	{"guests:\n  db1:\n  db1:\n", "already defined"},
	{`guests: {db1: {max_pause: "20"}}`, `change db1 {"max_pause_percent":20}`},
	{"guests: {db1: {}}\n---\nguests: {web1: {}}\n", "line 2: a second YAML document"},
	{"guests: {db1: {after: [" + strings.Repeat("a,", 33) + "]}}", "after lists 33 guests, and the limit is 32"},
	{"guests: {" + strings.Repeat("a", 256) + ": {}}", "limit of 255 bytes"},
	{`guests: {"a\e[2J": {}}`, "control character"},
	{"", "has no guests"},
	{"guests:\n", "has no guests"},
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

func TestChoicesIgnoreCase(t *testing.T) {
	const text = "guests: {DB1: {mode: RESTART, on_loss: Restart, probe: 'http://DB1/Ready', on_failure: ALARM, prefer: H2}}"
	f, err := Read(strings.NewReader(text))
	check.Must(t, err)

	want := map[string]Options{"DB1": {
		Mode: core.ModeRestart, OnLoss: core.OnLossRestart, Probe: "http://DB1/Ready", OnFailure: "alarm", Prefer: "H2",
	}}
	if !reflect.DeepEqual(f.Guests, want) {
		t.Errorf("got %+v, want %+v", f.Guests, want)
	}
}

func FuzzRead(f *testing.F) {
	for _, file := range files {
		f.Add(file.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if planned(text, true) == "" {
			t.Error("neither a plan nor an error")
		}
	})
}
