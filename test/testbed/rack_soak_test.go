//go:build soak

package testbed

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// rack returns three hosts with the default timeouts, whose volumes lose unflushed data in a power cut. g1 is
// protected, and has autostart.
func rack(t *testing.T) *Bed {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Volumes: append(Volumes(), PoolVolume("ssd", 1<<30))}, 3)
	g := G1(128)
	g.Disks = []image.Disk{{File: PoolDir("ssd") + "/g1.raw", SizeMiB: 64}}
	must(t, b.Start(t.Context(), "h1", g))
	onHost(t, b, "h1", "virsh -q autostart g1 && sync -f "+PoolDir("ssd"))
	tell(t, b, "h1", "protect", "g1")
	waitAutostart(t, b, "h1", false)
	return b
}

// stallReplicas blocks the device under a host's replicas. Commits still reach its page cache.
func stallReplicas(t *testing.T, b *Bed, host string) (resume func()) {
	disk, err := b.Host(host).Volume(DiskDir)
	must(t, err)
	end, err := disk.Stall()
	must(t, err)
	t.Cleanup(func() { must(t, end()) })
	return func() { _ = end() } // The cleanup gets the same result.
}

func losePowerInTurn(t *testing.T, b *Bed, hosts ...string) {
	for _, host := range hosts {
		_, err := b.Host(host).LosePower()
		must(t, err)
	}
}

// restorePower boots the given hosts after all have lost power.
func restorePower(t *testing.T, b *Bed, hosts ...string) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	for _, host := range b.hosts {
		powerOff(t, b, host)
	}
	for _, host := range hosts {
		must(t, b.Host(host).Start())
	}
	for _, host := range hosts {
		must(t, b.Host(host).Ready(ctx))
	}
}

// TestRackLosesPower cuts the power of the primary, and then that of the other hosts. A slow disk on the backup host
// widens the window between the decision and the end of the flush.
func TestRackLosesPower(t *testing.T) {
	const ms = time.Millisecond
	b, inWindow := rack(t), 0
	for _, cut := range []struct {
		gap            time.Duration
		slow, staysOff bool
	}{
		{gap: 900 * ms, slow: true}, {gap: 0}, {gap: 1500 * ms}, {gap: 600 * ms, slow: true}, {gap: 100 * ms},
		{gap: 200 * ms}, {gap: 1000 * ms, slow: true, staysOff: true}, {gap: 400 * ms}, {gap: 300 * ms, slow: true},
		{gap: 2500 * ms, slow: true},
	} {
		r := b.startRecorder(t)
		r.more(t, 30)
		p := protectedNow(t, b)
		if cut.slow {
			time.AfterFunc(protocol.FlushPatience*3/4, stallReplicas(t, b, p.Backup))
			time.Sleep(100 * ms) // The records of this time are only in its page cache.
		}
		losePowerInTurn(t, b, p.Primary)
		time.Sleep(cut.gap)
		losePowerInTurn(t, b, p.Backup, thirdHost(p))
		r.Stop()

		restorePower(t, b, slices.DeleteFunc(slices.Clone(b.hosts), func(h string) bool {
			return cut.staysOff && h == p.Backup
		})...)
		now := protectedAfter(t, b, p.Generation)
		must(t, b.WaitPing(t.Context(), guestAddr))
		r.check(t)

		var story []core.Kind
		for _, e := range b.since(t) {
			if e.Domain == "g1" && e.Generation > p.Generation {
				story = append(story, e.Kind)
			}
		}
		t.Logf("%v (slow: %t): from %s to %s: %v", cut.gap, cut.slow, p.Primary, now.Primary, story)
		if cut.slow && slices.Contains(story, core.GiveBack) && now.Primary == p.Primary {
			inWindow++
		}
		if cut.staysOff {
			must(t, b.Host(p.Backup).Start())
			must(t, b.Host(p.Backup).Ready(t.Context()))
		}
	}
	if inWindow < 2 {
		t.Errorf("got %d power cuts between the decision and the end of the flush, want at least 2", inWindow)
	}
}

// TestRackLosesPowerDuringAStall lets the guest run from disks that are never flushed. The operator then chooses the
// previous host's disks, and in a second round the unclean ones.
func TestRackLosesPowerDuringAStall(t *testing.T) {
	b := rack(t)
	for _, keepsIntact := range []bool{true, false} {
		r := b.startRecorder(t)
		r.more(t, 30)
		r.Stop()
		p := protectedNow(t, b)
		awaitOn(t, b, p.Backup, fmt.Sprintf("[ -s %s/g1.%s/%d/flushed ]", DiskDir, p.UUID, p.Generation))
		resume := stallReplicas(t, b, p.Backup)
		losePowerInTurn(t, b, p.Primary)
		awaitGuest(t, b, "g1 runs unflushed", func(now apiv1.ProtectionStatus) bool {
			return now.HasUnflushedDisks() && now.Former == ""
		})
		time.AfterFunc(time.Second, resume)
		losePowerInTurn(t, b, p.Backup, thirdHost(p))

		restorePower(t, b, b.hosts...)
		awaitGuest(t, b, "g1 waits for a choice", func(now apiv1.ProtectionStatus) bool {
			return now.Phase == core.Lost && len(now.Diverged) > 0
		})
		t.Log(tell(t, b, p.Backup, "explain", "g1"), tell(t, b, p.Backup, "disks", "g1"))
		chosen := map[bool]string{true: p.Primary, false: p.Backup}[keepsIntact]
		t.Log(tell(t, b, p.Backup, "disks", "g1", "--keep", chosen, "--yes"))
		if now := protectedAfter(t, b, p.Generation); now.Primary != chosen {
			t.Fatalf("got g1 on %s, want it on %s", now.Primary, chosen)
		}
		must(t, b.WaitPing(t.Context(), guestAddr))
		if keepsIntact {
			r.check(t)
		}
	}
}
