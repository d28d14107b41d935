//go:build soak

package testbed

import (
	"fmt"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/internal/availability"
)

// TestMoveAvoidsAStalledDisk uses hamgr failover, because hamgr move refuses a disk that is known to be stalled.
func TestMoveAvoidsAStalledDisk(t *testing.T) {
	b := rack(t)
	r := &recordClient{Bed: b}
	r.quiet(t) // Writes to the stalled disk would cost the replica before the move begins.
	r.tell(t)
	p := protectedNow(t, b)
	resume := stallReplicas(t, b, p.Backup)
	text, err := b.Tell(t.Context(), p.Primary, "failover", "g1", "--yes")
	if t.Log(text, err); err == nil {
		t.Fatal("got a move to a stalled disk, want an error")
	}
	must(t, b.WaitPing(t.Context(), guestAddr))
	resume()
	protectedNow(t, b) // A stalled journal also blocks the commits, so the guest may have needed a resync.
	for _, e := range b.since(t) {
		if e.Kind == core.FailOver || e.Kind == core.Assign && e.Target != p.Backup {
			t.Errorf("got the event %+v, want neither a handover nor a copy to a third host", e)
		}
	}
	r.check(t)
}

// TestMoveReturnsFromAStalledDisk lets the destination hang only after its flush ahead.
func TestMoveReturnsFromAStalledDisk(t *testing.T) {
	for _, mode := range []core.Mode{core.Buffer, core.ModeRestart} {
		t.Run(string(mode), func(t *testing.T) {
			b := withSlowFlushes(t, mode)
			p := protectedNow(t, b)
			client := b.StartClient(t.Context(), 100*time.Millisecond, 1)
			must(t, client.More(t.Context(), 10))
			began := time.Now()
			heal := delayPromotion(t, b, p.Backup, 6*time.Second)
			text, err := b.Tell(t.Context(), p.Primary, "move", "g1", "--yes")
			if t.Log(text, err); err == nil {
				t.Fatal("got a move to a stalled disk, want an error")
			}
			heal()

			now := protectedAfter(t, b, p.Generation)
			must(t, client.More(t.Context(), 10))
			gap := LongestGap(client.Samples(), began, time.Now())
			t.Logf("the longest wait was %v", gap.Round(time.Millisecond))
			if want := availability.For(mode, availability.PlannedMove).Silence; gap > want {
				t.Errorf("got a wait of %v, want at most %v", gap, want)
			}
			verdict(t, client)
			returned := false
			for _, e := range b.since(t) {
				returned = returned || e.Kind == core.GiveBack
				if e.Kind == core.Assign && e.Target != p.Backup {
					t.Errorf("got a copy to %s, although %s has the guest's disks", e.Target, p.Backup)
				}
			}
			if now.Primary != p.Primary || !returned {
				t.Errorf("got g1 on %s and returned = %t, want it given back to %s", now.Primary, returned, p.Primary)
			}
			onHost(t, b, p.Backup, fmt.Sprintf("grep 'resync=bitmap generation=%d' /var/log/lab/hamgr.log", now.Generation))
			(&recordClient{Bed: b}).check(t)
		})
	}
}

// TestConfirmedFailoverIsNotUndone resets the new primary between its confirmation and its report that the guest runs.
// A stopped standby holds that window open. The former host still has its isolated copy, which must not continue.
func TestConfirmedFailoverIsNotUndone(t *testing.T) {
	b := rack(t)
	r := b.startRecorder(t)
	r.more(t, 30)
	r.Stop()
	p := protectedNow(t, b)
	onHost(t, b, p.Backup, "kill -STOP $(cat /run/libvirt/qemu/g1.pid)")
	t.Log(b.Tell(t.Context(), p.Primary, "failover", "g1", "--now", "--yes", "--timeout", "3s"))
	awaitGuest(t, b, "the confirmation", func(now apiv1.ProtectionStatus) bool {
		return now.Former == p.Primary && !now.Provisional && !now.HasUnflushedDisks()
	})
	powerOff(t, b, p.Backup)
	must(t, b.Host(p.Backup).Start())
	must(t, b.Host(p.Backup).Ready(t.Context()))

	if now := protectedAfter(t, b, p.Generation); now.Primary != p.Backup {
		t.Errorf("got g1 on %s, want it on %s, which has its newest disks", now.Primary, p.Backup)
	}
	must(t, b.WaitPing(t.Context(), guestAddr))
	until(t, b, func() error { // The guest answers pings before its program listens.
		_, err := r.IOErrors(t.Context())
		return err
	})
	r.check(t)
}
