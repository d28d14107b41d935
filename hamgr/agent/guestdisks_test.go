package agent

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestDefinitionIsPointedOnlyAtUsableImages(t *testing.T) {
	for name, c := range map[string]struct {
		disk            apiv1.DiskFile
		running, usable bool
	}{
		"present":                   {apiv1.DiskFile{Defined: "old"}, false, true},
		"gone":                      {apiv1.DiskFile{Defined: "old", Gone: true}, true, false},
		"gone, but not redefined":   {apiv1.DiskFile{Gone: true}, false, true},
		"unreachable":               {apiv1.DiskFile{Defined: "old", Error: "stalled"}, false, false},
		"unreachable, but in use":   {apiv1.DiskFile{Defined: "old", Error: "stalled"}, true, true},
		"unreachable, and not used": {apiv1.DiskFile{Defined: "old", Runs: "old", Error: "stalled"}, true, false},
	} {
		err := checkNewestUsable(apiv1.GuestDisks{Running: c.running, Disks: []apiv1.DiskFile{c.disk}})
		if (err == nil) != c.usable {
			t.Errorf("%s: got %v, want usable: %v", name, err, c.usable)
		}
	}
}
