package apiv1

import (
	"strings"
	"testing"
)

func TestUncertainDiskIsNotCalledOlder(t *testing.T) {
	for name, c := range map[string]struct {
		disk               DiskFile
		asks, unrecognized bool
	}{
		"older":         {DiskFile{Defined: "b"}, false, false},
		"unreachable":   {DiskFile{Defined: "b", Error: "stalled"}, false, false},
		"undecided":     {DiskFile{Defined: "b", Uncertain: "the reason"}, true, false},
		"started":       {DiskFile{Defined: "b", Runs: "b", Uncertain: "the reason"}, true, false},
		"not redefined": {DiskFile{Error: "moved", Uncertain: "the reason"}, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			g := GuestDisks{Domain: "web1", Disks: []DiskFile{c.disk}}
			if strings.Contains(g.Problem(), "the reason") != c.asks || strings.Contains(g.Advice(), "used before") != c.asks {
				t.Errorf("got %q and %q, want a question: %v", g.Problem(), g.Advice(), c.asks)
			}
			if got := c.disk.Unrecognized(); got != c.unrecognized {
				t.Errorf("got unrecognized = %v, want %v", got, c.unrecognized)
			}
		})
	}
}
