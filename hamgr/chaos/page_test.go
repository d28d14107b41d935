package chaos

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestPage checks that the page contains all results, and escapes guest names.
func TestPage(t *testing.T) {
	const evil = `<img src=x onerror=alert(1)>`
	r := Report{Began: time.Now(), Ended: time.Now().Add(time.Minute), Problem: evil, Failures: []Done{
		{Step: Step{Fault: "qemu-killed", What: "QEMU is killed", Host: "h1", Guest: evil},
			Felt: []Felt{{Guest: evil, Outage: 340 * time.Millisecond,
				Failovers: []apiv1.Failover{{Domain: evil, From: "h1", To: "h2"}}}}},
		{Step: Step{Fault: "reboot", Host: "h2"}, Missed: "no way"},
	}, Left: []Skipped{{Step{Fault: "power-cut", Host: "h3"}, refusal{Why: evil}}}}
	r.Guests = []Guest{r.summary(Guest{Domain: evil, Probe: "http://10.0.0.5/", Counts: Counts{Answers: 7, Lost: 1}})}
	var b strings.Builder
	if err := r.Page(&b, func(apiv1.Failover) string { return "<svg>drawn</svg>" }); err != nil {
		t.Fatal(err)
	}
	page := b.String()
	for _, want := range []string{
		"0.34 s", "1 request lost", "skipped: no way", "<svg>drawn</svg>", "width: 100%", "&lt;img src=x", "Failed",
		"<details open>",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("no %q", want)
		}
	}
	for _, never := range []string{evil, "<script", "http://www", "src="} {
		if strings.Contains(strings.ReplaceAll(page, "&lt;img src=", ""), never) {
			t.Errorf("got %q in the page, want it absent", never)
		}
	}
}

// TestVerdict checks that a campaign passes only if it has injected a fault.
func TestVerdict(t *testing.T) {
	for want, r := range map[string]Report{
		"Passed:":            {Failures: []Done{{Felt: []Felt{{Outage: time.Second}}}}},
		"Nothing was tested": {Failures: []Done{{Missed: "no way"}}},
		"Failed:":            {Failures: []Done{{Felt: []Felt{{Outage: time.Second}}}}, Problem: "g1 is solo"},
	} {
		var b strings.Builder
		if err := r.Page(&b, nil); err != nil || !strings.Contains(b.String(), want) {
			t.Errorf("%+v: no %q (%v)", r, want, err)
		}
	}
}
