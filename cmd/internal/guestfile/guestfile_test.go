package guestfile

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

var files = []struct{ text, want string }{
	{"guests:\n  db1:\n", "others [web1]"},
	{"\ufeffguests:\r\n  db1: {mode: buffer, input: on, max_pause: 50, on_loss: stop}\r\n", "others [web1]"},
	{`{"guests": {"a": {"after": "b"}, "b": {"after": ["db1"]}}}`, "others [db1 web1]; protect b; protect a"},
	{"guests: {db1: {epoch: 25ms, prefer: h2}}", `change db1 {"epoch_ms":25,"prefer":"h2"}`},
	{"guests: {web1: {backup: h1, input: off, copy_shared: yes}}", // after a failover
		`{"max_pause_percent":50,"mode":"buffer","on_loss":"stop","probe":{"url":""},"anti_affinity":"","after":[],"after_timeout_ms":300000,"prefer":""}`},
	{"guests: {web1: {backup: h1, input: off}}", "change web1 {"},
	{"guests: {web1: {backup: h1, input: off, overlay: yes}}", "overlay cannot be changed while it is protected"},
	{"guests: {db1: {overlay: yes}}", "others [web1]"},
	{"guests: {db1: {copy_shared: yes}}", "others [web1]"}, // It has no shared disks.
	{"guests: {db2: {overlay: yes, copy_shared: yes}}", "overlay contradicts copy_shared"},
	{"guests: {db1: {accept: clock}}", `change db1 {"accept":["clock"]}`},
	{"guests: {db1: {accept: clocks}}", `accept: unknown risk "clocks"`},
	{"guests: {web1: {}}", "backup cannot be changed while it is protected"},
	{"guests: {db1: {after: web1}}", "a circular dependency: db1 after web1 after db1"},
	{"guests: {db1: {after: db2}}", `"db2" is not in the file`},
	{"guests: {db1: {prefer: h9}}", `there is no host "h9"`},
	{"guests:\n  db1:\n    anti-affinity: db\n", "line 3: there is no key anti-affinity; do you mean anti_affinity?"},
	{"guests:\n  db1: {mode: fast}\n", `line 2: "db1": mode: unknown value "fast"`},
	{"guests: {db1: {unbuffered: [udp:5004, bfd]}}", `change db1 {"unbuffered":["udp:5004","bfd"]}`},
	{"guests: {db1: {unbuffered: tcp:179}}", "TCP is always buffered"},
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

func TestGuestWithOverlaysDiffersFromCopyShared(t *testing.T) {
	p := core.Protection{Order: core.Order{Mode: core.Buffer, Input: true, MaxPause: 50, Shared: "vda (NFS)"}}
	if got := (Options{CopyShared: true}).changesFrom(p); len(got) != 1 || got[0].To != "true" {
		t.Errorf("got %+v, want a difference in copy_shared", got)
	}
}

func TestCopySharedKeepsTheConsentToNetworkDisks(t *testing.T) {
	s := site()
	p := &s.Protections[0]
	p.Shared, p.CopyShared, p.Accept = "vda (rbd)", true, []string{core.RiskBlockDevice}
	for name, c := range map[string]struct {
		options Options
		request string // empty if nothing changes
	}{
		"unchanged":      {Options{CopyShared: true}, ""},
		"listed too":     {Options{CopyShared: true, Accept: p.Accept}, ""},
		"another risk":   {Options{CopyShared: true, Accept: Names{core.RiskClock}}, "[clock block-device]"},
		"without either": {Options{}, "[]"},
	} {
		steps, _, err := File{Guests: map[string]Options{p.Domain: c.options}}.Plan(s, false)
		got := ""
		for _, step := range steps {
			got += fmt.Sprint(*step.ChangeRequest().Accept)
		}
		if err != nil || got != c.request {
			t.Errorf("%s: got a change to %q (%v), want %q", name, got, err, c.request)
		}
	}
}

func TestOnlySharedDisksExportTheirChoice(t *testing.T) {
	for _, shared := range []string{"", "vda (NFS)"} {
		for _, copied := range []bool{false, true} {
			p := core.Protection{Order: core.Order{Mode: core.Buffer, Input: true, MaxPause: 50, Shared: shared, CopyShared: copied}}
			o := optionsOf(p)
			if o.CopyShared != (shared != "" && copied) || o.Overlay != (shared != "" && !copied) {
				t.Errorf("got %+v for %+v", o, p.Order)
			}
			if got := append(o.changesFrom(p), Options{}.changesFrom(p)...); len(got) > 0 {
				t.Errorf("got the differences %+v for %+v", got, p.Order)
			}
		}
	}
}
