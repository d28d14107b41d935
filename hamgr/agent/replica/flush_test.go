package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/test/check"
)

func TestReplicaIsFlushedRarelyButCheckedOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := node.Config{Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
		r := session(t, New(node.New(config, &clustertest.Stub{}), nil), 1, "a")
		defer r.disks.Close()
		defer r.disconnect()
		go r.flushDisks()
		time.Sleep(checkEvery * 5 / 2) // The initial copy is not flushed.
		epoch := uint64(1)
		r.disks.Expect(epoch, 1)
		wantFlushAfter := func(d time.Duration, want bool) {
			t.Helper()
			must(t, r.disks.Commit(epoch))
			committed := time.Now()
			time.Sleep(d)
			if got := storage.Inspect(r.diskDir()).FlushedAt.Equal(committed); got != want {
				t.Errorf("got flushed = %t after %v, want %t", got, d, want)
			}
		}
		wantFlushAfter(checkEvery, true)
		wantFlushAfter(flushEvery/2, false)
		wantFlushAfter(flushEvery/2+checkEvery, true)

		wantFlushAfter(checkEvery, false)
		r.moving.Store(true)
		wantFlushAfter(checkEvery, true)

		must(t, os.Remove(r.disks.Path(0)))
		if time.Sleep(checkEvery); !wait.IsClosed(r.disks.Failed()) {
			t.Error("the deletion of an idle guest's image was not noticed")
		}
		time.Sleep(reportTimeout)
	})
}

func TestReplicaIsFlushedOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := node.Config{Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
		h := New(node.New(config, &clustertest.Stub{}), nil)
		r := session(t, h, 1, "a")
		defer r.disks.Close()
		enlist(r)
		r.disks.Expect(1, 1)
		must(t, r.disks.Commit(1))
		flush := func(generation uint64) (time.Duration, error) { return h.FlushReplica(t.Context(), "g1", generation) }

		time.AfterFunc(time.Second, func() { r.flushes.record(7 * time.Second) })
		if took, err := flush(1); took != 7*time.Second || err != nil {
			t.Errorf("got %v and %v, want the duration of the flush that was under way", took, err)
		}
		check.Receive(t, r.flushes.requested, "the request for a flush")
		go r.flushDisks()
		began := time.Now()
		if took, err := flush(1); took != 0 || err != nil || time.Since(began) != 0 {
			t.Errorf("got %v and %v after %v, want an immediate flush", took, err, time.Since(began))
		}
		if _, err := flush(2); err == nil {
			t.Error("got no error for another generation")
		}
		r.disconnect()
		synctest.Wait()
		if _, err := flush(1); err == nil {
			t.Error("got no error after the end of the stream")
		}
		r.hello.Disks = nil
		if _, err := flush(1); err != nil {
			t.Errorf("got %v for a guest without disks", err)
		}
	})
}

func TestOnlyACopyWithoutFinalFlushIsUnclean(t *testing.T) {
	for _, want := range []core.CopyState{core.CopyOutdated, core.CopyUnclean} {
		t.Run(string(want), func(t *testing.T) {
			c, s := newSite(t)
			c.apply(core.Command{Kind: core.GoSolo})
			if want == core.CopyOutdated {
				must(t, s.release(nil))
			}

			c.reboot(s)
			c.wantStates(want)
			c.apply(core.Command{Kind: core.MarkLost})
			c.round()
			const warning = "not crash-consistent"
			for _, text := range []string{c.guest().SpareAdvice(), c.guest().BootedSpare()} {
				if text == "" || strings.Contains(text, warning) != (want == core.CopyUnclean) {
					t.Errorf("got %q, want an offer of a copy that is %s", text, want)
				}
			}

			if want == core.CopyUnclean {
				c.wantEvent(core.SpareFound, warning)
			}
		})
	}
}

// After NTP has stepped the backup host's clock back, the last write to an image has a time in the future.
func TestMoveIsNotRefusedAfterTheClockHasSteppedBack(t *testing.T) {
	for _, step := range []time.Duration{0, time.Minute} {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := node.Config{
					Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
					VerifyInterval: 720 * time.Hour,
				}
				h := New(node.New(config, &clustertest.Stub{}), nil)
				r := session(t, h, 1, "a")
				defer time.Sleep(time.Second) // The write-back ends.
				defer r.disks.Close()
				enlist(r)
				r.disks.Expect(1, 1)
				must(t, r.disks.Commit(1))

				stat, err := os.Stat(r.disks.Path(0))
				must(t, err)
				must(t, os.Chtimes(r.disks.Path(0), time.Time{}, stat.ModTime().Add(step)))
				r.disks.Expect(2, 1)
				must(t, errors.Join(r.disks.Add(2, diskPayload(t, make([]byte, 4096))), r.disks.Commit(2)))

				go r.flushDisks()
				defer synctest.Wait()
				defer r.disconnect()
				if _, err := h.FlushReplica(t.Context(), "g1", 1); err != nil {
					t.Errorf("got %v, want the move to proceed", err)
				}
			})
		})
	}
}
