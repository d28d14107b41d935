package replication

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/snapshot"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestSessionWaitsForAForeignJob(t *testing.T) {
	const minute, forever = time.Minute, 2 * foreignJobTimeout
	for name, c := range map[string]struct {
		jobUntil, errorUntil, session, want time.Duration
		diskless, fails                     bool
	}{
		"no job":             {session: forever},
		"no answer":          {session: forever, errorUntil: minute},
		"no disks":           {session: forever, jobUntil: minute, diskless: true},
		"a backup":           {session: forever, jobUntil: minute, want: minute},
		"libvirtd restarts":  {session: forever, jobUntil: minute, errorUntil: 2 * minute, want: 2 * minute},
		"the session ends":   {session: minute, jobUntil: forever, want: minute, fails: true},
		"the job never ends": {session: forever, jobUntil: forever, want: foreignJobTimeout, fails: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.session)
			defer cancel()
			l, cluster, began := newLink(ctx, nil, nil, core.Protection{}), new(fakeCluster), time.Now()
			l.policy.Disks = !c.diskless
			err := awaitForeignJob(l, fakeManagers{cluster}, func() (string, error) {
				switch waited := time.Since(began); {
				case waited < c.jobUntil:
					return "the backup job", nil
				case waited < c.errorUntil:
					return "", virt.ErrClosed
				}
				return l.foreignJob() // It has no QEMU.
			})
			if got := time.Since(began); got != c.want || (err != nil) != c.fails {
				t.Errorf("%s: got %v after %v, want an error: %t after %v", name, err, got, c.fails, c.want)
			}
			if len(cluster.reported) != int(min(c.want, 1)) {
				t.Errorf("%s: got the reports %v, want one for a wait", name, cluster.reported)
			}
		})
	}
}

func TestChangeOfASnapshotIsAForeignJob(t *testing.T) {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	l := newLink(t.Context(), nil, nil, core.Protection{Order: core.Order{Domain: "test"}}) // the driver's own guest
	var during string
	asked := errors.New("the session has asked")
	change := snapshot.Change{Host: h, Guest: "test", Snapshot: apiv1.GuestSnapshot{Name: "a", External: true}}
	_, err = change.Create(t.Context(), func(func() error) (err error) {
		during, err = l.foreignJob()
		return errors.Join(err, asked)
	})
	if after, afterErr := l.foreignJob(); during == "" || after != "" || afterErr != nil || !errors.Is(err, asked) {
		t.Errorf("got the job %q (%v) during the change and %q (%v) after it, want only the first", during, err, after, afterErr)
	}
}
