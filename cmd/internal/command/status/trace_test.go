package status

import (
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestTrace(t *testing.T) {
	n := newNode(t)
	const path = "GET /v1/protections/web1/failovers"
	n.Answers[path] = []any{[]apiv1.Failover{}}
	n.Want(t, 3, "", "no failover of web1 is on record\n  run hamgr events", "trace", "web1")

	start := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := apiv1.Failover{Domain: "web1", Generation: 2, From: "h1", To: "h2", Cause: "no heartbeat from h1 for 100ms; <b>", Result: "restored epoch 7 in 90 ms"}
	for what, ms := range map[string]int{apiv1.LastHeartbeat: 0, apiv1.Decided: 100, apiv1.Received: 105, apiv1.Running: 200} {
		f.Add(what, start.Add(time.Duration(ms)*time.Millisecond))
	}
	later := apiv1.Failover{Domain: "web1", Generation: 4, From: "h2", To: "h3"}
	later.Add(apiv1.Decided, start)
	n.Answers[path] = []any{[]apiv1.Failover{f, later}}
	n.Want(t, 0, "web1: h2 -> h3, failover 4", "", "trace", "web1")
	n.Want(t, 2, "", `invalid failover number "x"`, "trace", "web1", "x")
	n.Want(t, 3, "", "web1 has no failover 3\n  recorded failovers: 2, 4", "trace", "web1", "3")
	n.Want(t, 0, `"what": "last heartbeat"`, "", "trace", "web1", "2", "-o", "json")
	n.Want(t, 0, `
    AFTER       TOOK  WHAT
   0.0 ms     0.0 ms  last heartbeat from h1
 100.0 ms   100.0 ms  decided                   ####################
 105.0 ms     5.0 ms  command received                              #
 200.0 ms    95.0 ms  running on h2                                  ###################
`, "", "trace", "web1", "2")

	for columns, bar := range map[uint16]int{80: 16, 100: 20} {
		want := "decided                   " + strings.Repeat("#", bar) + "\n"
		if got := onScreen(t, columns, n.URL, "trace web1 2"); !strings.Contains(got, want) {
			t.Errorf("got\n%s\nat %d columns, want %q", got, columns, want)
		}
	}

	slow := apiv1.Failover{Domain: "web1", Generation: 3}
	slow.Add(apiv1.Decided, start)
	slow.Add(apiv1.Received, start.Add(20*time.Second))
	n.Answers[path] = []any{[]apiv1.Failover{f, slow, later}}
	for columns, bar := range map[uint16]string{80: "command received          " + strings.Repeat("#", 30), 20: " #"} {
		if got := onScreen(t, columns, n.URL, "trace web1 3"); !strings.HasSuffix(got, bar+"\n") {
			t.Errorf("got\n%s\nat %d columns, want %q at the end", got, columns, bar)
		}
	}

	file := filepath.Join(t.TempDir(), "f.svg")
	n.Want(t, 0, "failover 2", "", "trace", "web1", "2", "--svg", file)
	text, err := os.ReadFile(file)
	if err != nil || strings.Count(string(text), "<rect") != 5 || !strings.Contains(string(text), ">200.0 ms<") || strings.Contains(string(text), "<b>") {
		t.Errorf("got %s, %v, want five bars, their durations and escaped markup", text, err)
	}
	for d := xml.NewDecoder(strings.NewReader(string(text))); err == nil; {
		_, err = d.Token()
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("the picture is no XML: %v", err)
	}
}
