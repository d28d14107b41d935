package guest

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestOnlyOverlaysOnOwnImagesAreMerged(t *testing.T) {
	on := func(path string) apiv1.GuestDisks {
		return apiv1.GuestDisks{Disks: []apiv1.DiskFile{{Target: "vda", Newest: path, Own: true}}}
	}
	overlay, failure := on("/disks/1/vda.own.qcow2"), apiv1.Failure(apiv1.CodeFailed, "", "it has failed")
	for name, c := range map[string]struct {
		disks, merge   any
		merged, failed bool
	}{
		"an overlay":        {overlay, mergedDisk, true, false},
		"a whole copy":      {on("/disks/1/vda.raw"), mergedDisk, false, false},
		"the merge fails":   {overlay, failure, true, true},
		"the listing fails": {failure, mergedDisk, false, true},
	} {
		n := newNode(t)
		n.Answers["GET /v1/guests/web1/disks"] = []any{c.disks}
		n.Answers["POST /v1/guests/web1/disk-move"] = []any{c.merge}
		err := MergeOverlays(t.Context(), appAt(n).App, "web1")
		merged := slices.ContainsFunc(commandtest.Bodies(n.Asked), func(body string) bool { return strings.Contains(body, `"merge":true`) })
		if merged != c.merged || (err != nil) != c.failed {
			t.Errorf("%s: got %v and the requests %q", name, err, n.Asked)
		}
	}
}
