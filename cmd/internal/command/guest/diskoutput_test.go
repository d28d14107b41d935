package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestDoubtAboutAnImageIsShownOnce(t *testing.T) {
	for _, defined := range []string{"", "/old.raw"} {
		var out strings.Builder
		showDisks(&out, apiv1.GuestDisks{Domain: "web1", Disks: []apiv1.DiskFile{
			{Target: "vda", Defined: defined, Error: "the reason", Uncertain: "the reason"}, {Target: "vdb"},
		}})
		if got := out.String(); strings.Count(got, "the reason") != 1 || strings.Count(got, "web1 --use-newest") != 1 {
			t.Errorf("got %q, want the reason and the command once", got)
		}
	}
}
