package status

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestStatusNamesTheBottleneck(t *testing.T) {
	for bottleneck, want := range map[apiv1.Bottleneck]string{
		apiv1.BottleneckBackupDisk: "because the storage on h2 cannot keep up",
		apiv1.BottleneckLink:       "because its disk writes fill the link to h2",
		apiv1.BottleneckDiskWrites: "because it writes to its disks faster",
		apiv1.BottleneckMemory:     "because it changes its memory faster",
		"future":                   "because of its future",
	} {
		p := apiv1.ProtectionStatus{Stats: &apiv1.Stats{Bottleneck: bottleneck}}
		p.Domain, p.Backup, p.Phase = "db1", "h2", core.Protected
		s := commandtest.WithProblems(apiv1.Status{Leader: "h1", Index: 1, Protections: []apiv1.ProtectionStatus{p}})
		if got := guestRow(s.Protections[0], false)[3]; got != "protected (slowed: "+string(bottleneck)+")" {
			t.Errorf("got the phase %q for %s", got, bottleneck)
		}
		for _, p.Stats.Throttled = range []bool{false, true} {
			var out strings.Builder
			showDetails(&out, p, apiv1.Status{}, false)
			if got := strings.Contains(out.String(), want); got == p.Stats.Throttled {
				t.Errorf("got %q in the details: %t, with throttled = %t", want, got, p.Stats.Throttled)
			}
		}
	}
}
