package replication

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
)

func TestUnbootableGuestIsReportedOnce(t *testing.T) {
	f := newFixture(t, core.ModeRestart)
	const first = "h2 could not boot it now: 100 huge pages are free"
	for _, step := range []struct {
		found finding.List
		err   error
		want  string
	}{
		{nil, errors.New("no answer"), ""},
		{finding.List{finding.Block(finding.HugePages, "100 huge pages are free")}, nil, first},
		{finding.List{finding.Block(finding.HugePages, "99 huge pages are free")}, nil, first},
		{nil, errors.New("no answer"), first},
		{finding.List{finding.Warn(finding.SetupDiffers, "lacks a hook")}, nil, ""},
	} {
		assess := func(context.Context, apiv1.GuestNeeds) (finding.List, error) { return step.found, step.err }
		f.link.node.Host = func(core.Node) hosts.Host { return hosts.Host{Assess: assess} }
		checkBootable(f.link, apiv1.GuestNeeds{Domain: "g1"}, f.writes.unbootable)
		f.degraded.report(f.cluster.policy, "")
		if got := f.degraded.unbootable.get(); got != step.want {
			t.Errorf("%+v: got %q", step, got)
		}
	}

	if want := []core.Kind{core.Degraded, core.FullyProtected}; !slices.Equal(f.cluster.reported, want) {
		t.Errorf("got reports %v, want %v", f.cluster.reported, want)
	}
}

type resumingHost func() (string, error)

func (h resumingHost) ReplicaObstacle(context.Context, string, uint64) (string, error) { return h() }

func TestObstacleOfAStandbyIsNoticedWithinNinetySeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, core.Buffer)
		const reported = "h2 could not resume it now: it is locked"
		for _, step := range []struct {
			why  string
			err  error
			want string
		}{
			{"it is locked", nil, reported},
			{"", errors.New("no answer"), reported},
			{"", nil, ""},
			{"", apiv1.ErrNoDomain, ""},
		} {
			host := hoststest.Local(resumingHost(func() (string, error) { return step.why, step.err }))
			f.link.node.Host = func(core.Node) hosts.Host { return host }
			time.Sleep(90 * time.Second)
			synctest.Wait()
			if got := f.degraded.unbootable.get(); got != step.want {
				t.Errorf("%+v: got %q", step, got)
			}
		}
	})
}
