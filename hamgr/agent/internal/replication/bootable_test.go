package replication

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

type bootingHost struct{ err error }

func (h bootingHost) CanTake(context.Context, apiv1.GuestNeeds) error { return h.err }

func TestUnbootableGuestIsReportedOnce(t *testing.T) {
	f := newFixture(t, core.ModeRestart)
	const first = "h2 could not boot it now: 100 huge pages are free"
	for _, step := range []struct {
		err  error
		want string
	}{
		{errors.New("no answer"), ""},
		{hosts.Refused(errors.New("100 huge pages are free")), first},
		{hosts.Refused(errors.New("99 huge pages are free")), first},
		{errors.New("no answer"), first},
		{nil, ""},
	} {
		f.link.node.Host = func(core.Node) hosts.Host { return hosts.Local(bootingHost{step.err}) }
		checkBootable(f.link, apiv1.GuestNeeds{Domain: "g1"}, f.writes.unbootable)
		f.degraded.report(f.cluster.policy, "")
		if got := f.degraded.unbootable.get(); got != step.want {
			t.Errorf("%v: got %q, want %q", step.err, got, step.want)
		}
	}

	if want := []core.Kind{core.Degraded, core.FullyProtected}; !slices.Equal(f.cluster.reported, want) {
		t.Errorf("got reports %v, want %v", f.cluster.reported, want)
	}
}
