package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestOnlyAReplacedDiskIsCalledOutdated(t *testing.T) {
	g := apiv1.GuestDisks{Disks: []apiv1.DiskFile{{Target: "vda", Newest: "rbd://m/vms/a"}, {Target: "vdb", Newest: "/d/3/vdb.raw"}}}
	for path, want := range map[string]string{
		"/d/3/vda.raw": "  rm /d/3/vda.raw  # outdated\n", "/d/3/vdb.raw": "  rm /d/3/vdb.raw\n", "/d/3/vdc.raw": "  rm /d/3/vdc.raw\n",
	} {
		g.Detached = []apiv1.DiskCopy{{Detached: true, Files: []string{path}}}
		var out strings.Builder
		showDetachedDisks(&out, g)
		got := out.String()
		if !strings.HasSuffix(got, want) || strings.Contains(got, "rbd://m/vms/a") != strings.Contains(want, "outdated") {
			t.Errorf("got %q, want it to end with %q", got, want)
		}
	}
}
