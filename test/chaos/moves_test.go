package main

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// travels returns the fate of g1, which is protected on h1 and h2, and then moves to another host every 10 s.
func travels(hosts ...string) *fate {
	f := &fate{Guest: "g1", story: []standing{{at(-1000), "h1", "h2", core.Protected, 2}}, watchedUntil: at(35_000)}
	for i, host := range hosts {
		arrival := (i + 1) * 10_000
		f.story = append(f.story,
			standing{Time: at(arrival - 500), Primary: host, Phase: core.Recovering},
			standing{Time: at(arrival), Primary: host, Phase: core.Solo})
	}
	return f
}

func expectEnd(t *testing.T, f *fate, want string) {
	t.Helper()
	if got := f.end(); (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("got the verdict %q, want %q", got, want)
	}
}

func TestCheckMoves(t *testing.T) {
	on := func(host, fault string) done { return did(t, fault, host, 0, 30_000) }
	h1, h2 := on("h1", "link-lost"), on("h2", "link-lost")
	brief := func(host string) done { return did(t, "link-lost", host, 0, 9000) }
	for name, c := range map[string]struct {
		faults     []done
		path, want string
	}{
		"stays":                  {[]done{h1}, "", ""},
		"leaves":                 {[]done{h1}, "h2", ""},
		"leaves twice":           {[]done{h1, h2}, "h2 h3", ""},
		"moves on":               {[]done{h1}, "h2 h3", "without a fault on h2"},
		"fault elsewhere":        {[]done{h2}, "h2", "without a fault on h1"},
		"fault everywhere":       {[]done{on("h1", "switch-reboots")}, "h2", "without a fault"},
		"before the fault":       {[]done{did(t, "cable-breaks", "h1", 11_000, 30_000)}, "h2", "without a fault"},
		"another guest's pool":   {[]done{on("h1", "pool-full")}, "h2", "without a fault"},
		"returns":                {[]done{h1, h2}, "h2 h1", "back and forth"},
		"returns after a repair": {[]done{brief("h1"), h2}, "h2 h1", ""},
		"returns needlessly":     {[]done{brief("h1"), brief("h2")}, "h2 h1", "back and forth"},
		"returns for its disks":  {[]done{h1, on("h2", "storage-eio")}, "h2 h1", ""},
		"moved by the test":      {[]done{h1}, "h2 h2 h2 h1", ""},
		"moved by its user":      {[]done{h2, on("h3", "guest-balanced")}, "h3", ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := travels(strings.Fields(c.path)...)
			f.checkMoves(c.faults, at(0))
			expectEnd(t, f, c.want)
		})
	}
}
