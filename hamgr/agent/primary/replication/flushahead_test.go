package replication

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/internal/pacing"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
)

// slowBackup is a backup host whose flushes take the given times. The last one repeats.
type slowBackup struct {
	flushes []time.Duration
	err     error
}

func (b *slowBackup) FlushReplica(ctx context.Context, _ string, _ uint64) (int64, error) {
	took := b.flushes[0]
	if len(b.flushes) > 1 {
		b.flushes = b.flushes[1:]
	}
	if wait.Sleep(ctx, took) != nil {
		return 0, errors.New("the connection was closed")
	}
	return took.Milliseconds(), b.err
}

// leavingAt is a cluster in which h1 begins to shut down at some time.
type leavingAt struct {
	node.Cluster
	at    time.Time
	parts map[string][]core.PartRecord
}

func (c leavingAt) State() core.State {
	return core.State{Nodes: map[string]core.Node{"h1": {Leaving: !time.Now().Before(c.at)}}, Parts: c.parts}
}

// moveTo returns a guest with disks whose host begins to shut down after the given time.
func moveTo(t *testing.T, backup *slowBackup, leaves time.Duration) *diskWrites {
	w := newFixture(t, core.ModeRestart).writes
	w.policy.Disks, w.node.Cluster = true, leavingAt{at: time.Now().Add(leaves)}
	w.node.Host = func(core.Node) hosts.Host { return hoststest.Local(backup) }
	return w
}

func TestMoveWaitsForTheFlushOfItsDestination(t *testing.T) {
	const s, never = time.Second, time.Hour
	shrinking := []time.Duration{89 * s, 66 * s, 49 * s, 36 * s, 26 * s, 19 * s, 14 * s, 10 * s}
	for name, c := range map[string]struct {
		backup       slowBackup
		leaves, took time.Duration
		err          string
	}{
		"a backlog":         {slowBackup{flushes: []time.Duration{25 * s, 0}}, never, 25 * s, ""},
		"a slow disk":       {slowBackup{flushes: []time.Duration{7 * s}}, never, 14 * s, ""},
		"a stalled disk":    {slowBackup{flushes: []time.Duration{never}}, never, flushTimeout, "h2 has not flushed its replica: the storage is stalled"},
		"a long backlog":    {slowBackup{flushes: shrinking}, never, flushAheadTimeout, "stalled or very slow"},
		"an error":          {slowBackup{[]time.Duration{s}, io.EOF}, never, s, "EOF"},
		"its host is going": {slowBackup{flushes: []time.Duration{never}}, 10 * node.Pause, 10 * node.Pause, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, began := moveTo(t, &c.backup, c.leaves), time.Now()
				var shown atomic.Bool
				time.AfterFunc(time.Millisecond, func() { shown.Store(w.stats.Snapshot().AwaitsFlush) })
				_, err := FlushReplica(t.Context(), w.node, w.stats, w.policy)
				if took := time.Since(began); took != c.took || (err == nil) != (c.err == "") ||
					err != nil && !strings.Contains(err.Error(), c.err) {
					t.Errorf("got %v after %v, want %q after %v", err, took, c.err, c.took)
				}
				if !shown.Load() || w.stats.Snapshot().AwaitsFlush {
					t.Error("the status must show the wait for as long as it lasts")
				}
			})
		})
	}
}

// withDisks gives the guest two images, and two disks that are not flushed. Each flush of an image takes the given time.
func withDisks(t *testing.T, l *link, flush time.Duration) (flushes *atomic.Int32) {
	var err error
	l.info.Domain, err = guestxml.Parse(`<domain><name>g1</name><devices>
		<disk type='file'><source file='/` + t.Name() + `/a'/><target dev='vda'/></disk>
		<disk type='block'><source dev='/` + t.Name() + `/b'/><target dev='vdb'/></disk>
		<disk type='network'><source protocol='rbd' name='vms/c'/><target dev='vdc'/></disk>
		<disk type='file'><driver cache='unsafe'/><source file='/d'/><target dev='vdd'/></disk>
	</devices></domain>`)
	check.Must(t, err)
	flushes = new(atomic.Int32)
	l.flushImage = func(string) error {
		flushes.Add(1)
		return wait.Sleep(t.Context(), flush)
	}
	return flushes
}

func TestSessionWaitsWhileItWouldPauseTheGuest(t *testing.T) {
	const quick = pacing.MaxDelay - time.Millisecond
	for name, c := range map[string]struct {
		flush, recovers, waits time.Duration
		reports                int
	}{
		"a quick disk":                   {time.Second / 2, time.Hour, time.Second, 0},
		"each disk is just quick enough": {quick, time.Hour, 4 * quick, 0},
		"a slow disk recovers":           {7 * time.Second, 30 * time.Second, 28*time.Second + slowDiskPause, 1},
		"it stays slow":                  {7 * time.Second, time.Hour, flushAheadTimeout, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, reports, began := newFixture(t, core.ModeRestart).link, &reportLog{}, time.Now()
				withDisks(t, l, c.flush)
				slow := l.flushImage
				l.flushImage = func(path string) error {
					if time.Since(began) >= c.recovers {
						return nil
					}
					return slow(path)
				}
				stats, shown := NewStats(), make(chan bool, 1)
				time.AfterFunc(c.waits-time.Millisecond, func() { shown <- stats.Snapshot().AwaitsFlush })
				if err := l.awaitQuickDisks(reports, stats); err != nil || time.Since(began) != c.waits || len(reports.commands) != c.reports {
					t.Errorf("got %v and %v after %v, want %d reports after %v", err, reports.commands, time.Since(began), c.reports, c.waits)
				}
				if check.Receive(t, shown, "the status") != (c.waits > pacing.MaxDelay) || stats.Snapshot().AwaitsFlush {
					t.Error("the status must show a slow disk for as long as the session waits for it")
				}
			})
		})
	}
}

func TestCheckpointsStartOnASlowDiskOnlyIfTheGuestMustLeave(t *testing.T) {
	for leaves, want := range map[time.Duration]time.Duration{time.Minute: time.Minute, time.Hour: flushAheadTimeout} {
		synctest.Test(t, func(t *testing.T) {
			l, began := newFixture(t, core.Buffer).link, time.Now()
			slow := core.PartRecord{Part: core.Part{Kind: core.StoragePart, Health: core.HealthSlow, Delayed: []string{"g1"}}}
			l.node.Cluster = leavingAt{at: began.Add(leaves), parts: map[string][]core.PartRecord{"h1": {slow}}}
			withDisks(t, l, 7*time.Second)
			if err := l.awaitQuickDisks(&reportLog{}, NewStats()); (err == nil) != (leaves == want) || time.Since(began) != want {
				t.Errorf("got %v after %v on a host that shuts down after %v", err, time.Since(began), leaves)
			}
		})
	}
}

func TestGuestThatIsCutOffDoesNotWaitForItsSlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, began := newFixture(t, core.Buffer).link, time.Now()
		cut := core.PartRecord{Part: core.Part{Kind: core.NetworkPart, Health: core.HealthFailed, Guests: []string{"g1"}}}
		l.node.Cluster = leavingAt{at: began.Add(time.Hour), parts: map[string][]core.PartRecord{"h1": {cut}}}
		withDisks(t, l, 7*time.Second)
		if err := l.awaitQuickDisks(&reportLog{}, NewStats()); err != nil || time.Since(began) != 0 {
			t.Errorf("got %v after %v, want the sync to start at once", err, time.Since(began))
		}
		time.Sleep(time.Minute) // The abandoned flush ends.
	})
}

func TestAttemptsOnAStalledDiskShareOneFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFixture(t, core.Buffer).link
		flushes := withDisks(t, l, time.Hour)
		time.AfterFunc(3*flushTimeout, func() { l.abort(io.EOF) })
		if err := l.awaitQuickDisks(&reportLog{}, NewStats()); !errors.Is(err, io.EOF) || flushes.Load() != 1 {
			t.Errorf("got %v after %d flushes, want the end of the session during the first", err, flushes.Load())
		}
	})
}

func TestMigrationFlushesBothHostsFirst(t *testing.T) {
	for name, c := range map[string]struct {
		backup    error
		withdrawn bool
		want      error
		flushes   int32
	}{"both work": {flushes: 2}, "an error": {backup: io.EOF, want: io.EOF}, "cancelled": {withdrawn: true, want: context.Canceled}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, m := moveTo(t, &slowBackup{[]time.Duration{time.Second / 2}, c.backup}, time.Hour), newMove()
				flushes := withDisks(t, w.link, 0)
				if c.withdrawn {
					close(m.withdrawn)
				}
				err := w.prepareMove(m)
				if !errors.Is(err, c.want) || flushes.Load() != c.flushes || w.changes.pending() != (err == nil) {
					t.Errorf("got %v after %d flushes, want %v after %d", err, flushes.Load(), c.want, c.flushes)
				}
			})
		})
	}
}

func TestGuestIsNotRebootedOntoASlowDisk(t *testing.T) {
	for flush, want := range map[time.Duration]bool{protocol.SlowestFlushBeforeBoot: true, 25 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			w, m, reports := moveTo(t, &slowBackup{flushes: []time.Duration{flush}}, time.Hour), newMove(), &reportLog{}
			w.cluster, w.node.Cluster = reports, clusterWith(core.Remarks{Moving: true})
			check.Must(t, w.prepareMove(m))
			w.afterMigrationFailed(m, needsRebootError{"it has a device"})
			cause := reports.commands[0].Cause // The fixture has no QEMU, so a shutdown fails too.
			if got := m.reboot.Load() != nil; got != want || strings.Contains(cause, "h2, whose disks take 25s") == want {
				t.Errorf("got a shutdown: %t, and the cause %q, with flushes of %v", got, cause, flush)
			}
		})
	}
}

func TestFlushImageReportsAMissingFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "image")
	if err := flushImage(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want %v", err, os.ErrNotExist)
	}
	check.Must(t, os.WriteFile(path, nil, 0o400))
	check.Must(t, flushImage(path))
}
