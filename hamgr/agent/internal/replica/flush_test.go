package replica

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
)

func TestReplicaIsFlushedRarelyButCheckedOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := node.Config{Name: "h2", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
		r := session(t, New(node.New(config, &managers{}), nil), 1, "a")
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

		payload := diskPayload(t, []byte(strings.Repeat("x", 1<<16)))
		for range flushAfter >> 16 {
			must(t, r.disks.Add(2, payload))
		}
		epoch++
		r.disks.Expect(epoch, flushAfter>>16)
		wantFlushAfter(checkEvery, true)
		wantFlushAfter(checkEvery, false)

		must(t, os.Remove(r.disks.Path(0)))
		if time.Sleep(checkEvery); !wait.IsClosed(r.disks.Failed()) {
			t.Error("the deletion of an idle guest's image was not noticed")
		}
		time.Sleep(reportTimeout)
	})
}

func TestOldReleaseIsNotToldWhatItDoesNotKnow(t *testing.T) {
	c, r := protectedSite(t)
	c.apply(core.Command{Kind: core.FailOver}, core.Command{Kind: core.Restored})
	c.runRelease(core.Since["Kind="+string(core.DisksNewest)] - 1)
	c.wantTold(func() { r.reportAsPrimary("a write was lost", core.DisksNewest) })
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
