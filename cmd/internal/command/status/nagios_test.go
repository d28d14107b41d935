package status

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestNagiosStaysShortInALargeOutage(t *testing.T) {
	n, s := newNode(t), commandtest.ThreeHosts(core.Lost, "h1", "h2")
	lost := s.Protections[0]
	s.Protections = nil
	for i := range 4000 {
		lost.Domain, lost.Reason = fmt.Sprint("guest", i), fmt.Sprint("see hamgr events since 2027-01-04T10:00:00Z, number ", i)
		s.Protections = append(s.Protections, lost)
	}
	n.Answers["GET /v1/status"] = []any{s}

	code, out, _ := n.Hamgr(t, "status", "--nagios")
	first, details, _ := strings.Cut(out, "\n")
	if code != 2 || len(first) > 200 || len(out) != 1023 || !strings.Contains(details, "guest") ||
		!strings.HasPrefix(first, "CRITICAL: 4000 guests are down") || !strings.HasSuffix(first, " problems in total)") {
		t.Errorf("got exit code %d and %d bytes, want 2, a short line with the counts, and details:\n%s", code, len(out), out)
	}

	var answer struct{ Text string }
	_, out, _ = n.Hamgr(t, "status", "--nagios", "-o", "json")
	check.Must(t, json.Unmarshal([]byte(out), &answer))
	if len(answer.Text) <= 1024 {
		t.Errorf("got %q in JSON, want the complete text", answer.Text)
	}
}

func TestShortenForNagios(t *testing.T) {
	x := func(n int) string { return strings.Repeat("x", n) }
	for _, c := range []struct {
		line     string
		problems int
		want     string
	}{
		{"a; " + x(197), 2, "a; " + x(197)},
		{"a; b; " + x(195), 2, "a; b (2 problems in total)\n" + x(195)},
		{"a; " + x(180) + "; " + x(20), 1, "a (1 problem in total)\n" + x(180) + "; " + x(20)},
		{x(201), 0, x(197) + "...\n" + x(201)},
		{"a; " + x(2000), 0, "a\n" + x(1017) + "..."},
	} {
		if got := shortenForNagios(c.line, c.problems); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
