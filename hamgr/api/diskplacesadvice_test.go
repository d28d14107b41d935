package api

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestWarningAboutTheFormatNamesTheWayBack(t *testing.T) {
	p := core.Protection{Order: core.Order{Domain: "web1"}, Owner: core.Owner{Primary: "h1", Backup: "h2"}}
	got := describePlace(p, []string{"vda"}, apiv1.DiskPlace{Target: "vda"}, core.Origin{Path: "/srv/a", Format: "qcow2"}).Advice
	for _, want := range []string{"returns to that image when it is back on h1", "hamgr disks web1 --move POOL"} {
		if !strings.Contains(got, want) {
			t.Errorf("got the advice %q, want %q in it", got, want)
		}
	}
}
