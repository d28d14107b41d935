package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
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

func TestOriginalImageNamesAnotherHost(t *testing.T) {
	for host, want := range map[string]string{"": " /a\n", "h1": " /a\n", "h2": " /a on h2\n"} {
		var out strings.Builder
		showDisks(&out, apiv1.GuestDisks{
			Node: "h1", Disks: []apiv1.DiskFile{{Target: "vda"}}, Origins: map[string]core.Origin{"vda": {Path: "/a", Host: host}},
		})
		if !strings.HasSuffix(out.String(), want) {
			t.Errorf("got %q, want it to end with %q", &out, want)
		}
	}
}
