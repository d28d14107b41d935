//go:build soak

package testbed

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// slowSync makes the copy of a test guest's disks take several seconds.
const slowSync = "sync_mib_per_s: 16\n"

func awaitGuest(t *testing.T, b *Bed, what string, ok func(apiv1.ProtectionStatus) bool) {
	t.Helper()
	await(t, b, what, func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil && ok(*g) })
}

// thirdHost returns the host that has neither the guest nor its replica.
func thirdHost(p apiv1.ProtectionStatus) string {
	return strings.NewReplacer(p.Primary, "", p.Backup, "").Replace("h1h2h3")
}

// startDrain drains a host, and returns while the guest's seed is unfinished.
func startDrain(t *testing.T, b *Bed, host string) {
	t.Helper()
	onHost(t, b, host, "hamgr drain --yes --timeout 1s "+host+"; true")
	awaitGuest(t, b, "a seed in progress", func(g apiv1.ProtectionStatus) bool {
		return g.Stats != nil && g.Stats.Seed != nil && g.Stats.Seed.Percent > 0 && !g.Seed.Ready
	})
}

// exposure returns how long g1 was without a replica between two of its protected generations.
func exposure(t *testing.T, b *Bed, before, after apiv1.ProtectionStatus) time.Duration {
	t.Helper()
	for _, e := range b.since(t) {
		if e.Domain == "g1" && e.Generation > before.Generation {
			return after.Since.Sub(e.Time)
		}
	}
	t.Fatalf("got no event that ends generation %d, want one", before.Generation)
	return 0
}

// TestResyncLeavesABootableCopy cuts the primary's power during the resync that follows hamgr solo.
func TestResyncLeavesABootableCopy(t *testing.T) {
	b := own(t, Options{Hosts: 3, Config: slowHosts + "sync_mib_per_s: 4\n"}, 3)
	r := startForRestart(t, b, false)
	tell(t, b, "h1", "protect", "g1", "--backup", "h2")
	r.tell(t)
	there := r.records
	tell(t, b, "h1", "solo", "g1")
	r.writeMuch(t)
	onHost(t, b, "h1", "hamgr protect --timeout 1s g1; true")
	awaitOn(t, b, "h2", `[ "$(du -cm `+replicaDisks+`/g1.*/*/*.raw.later | awk 'END {print $1}')" -ge 2 ]`)
	powerOff(t, b, "h1")
	awaitGuest(t, b, "the offer of the copy on h2", func(g apiv1.ProtectionStatus) bool { return g.Spare.Node == "h2" })
	r.bootOlder(t, "h1", "h2", there)
}

// TestBackupHostRebootsInOrder checks that the guest returns to its backup host, and abandons the copy to a third one.
func TestBackupHostRebootsInOrder(t *testing.T) {
	b := startWithData(t, Options{Hosts: 3, Kind: lab.Stock, Volumes: Volumes(), Config: "sync_mib_per_s: 4\n"})
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	p := protectedNow(t, b)
	onHost(t, b, p.Backup, "systemctl reboot --no-block")
	awaitGuest(t, b, "a copy to the third host", func(g apiv1.ProtectionStatus) bool { return g.Backup == thirdHost(p) })
	wantResync(t, b, p.Generation, p.Backup, "bitmap")
}

// TestPlannedWorkSeedsTheDisks drains both hosts of a guest that writes all the time, and moves it to a third one. None of
// that may copy its disks while it has no replica.
func TestPlannedWorkSeedsTheDisks(t *testing.T) {
	for _, mode := range []string{"buffer", "checkpoint", "restart"} {
		t.Run(mode, func(t *testing.T) {
			b := startWithData(t, Options{Hosts: 3, Config: "sync_mib_per_s: 64\n"})
			c := protect(t, b, "--mode", mode)
			r := b.startRecorder(t)
			_, err := b.Disk(t.Context(), "/disk?writes_per_s=500")
			must(t, err)
			p := protectedNow(t, b)
			for _, role := range []string{"backup host", "primary"} {
				host := map[string]string{"backup host": p.Backup, "primary": p.Primary}[role]
				t.Log(tell(t, b, "h3", "drain", host, "--yes"))
				after := wantResync(t, b, p.Generation, thirdHost(p), "bitmap")
				t.Logf("drain of the %s: %v without a replica", role, exposure(t, b, p, after))
				tell(t, b, "h3", "undrain", host)
				p = after
			}

			to := thirdHost(p)
			t.Log(tell(t, b, "h3", "move", "g1", to))
			onHost(t, b, to, fmt.Sprintf("grep 'resync=bitmap generation=%d' /var/log/lab/hamgr.log", p.Generation+2))
			wantResync(t, b, p.Generation+2, p.Primary, "bitmap")
			r.more(t, 10)
			r.check(t)
			verdict(t, c)
		})
	}
}

// TestExposureIgnoresDiskSize quadruples a guest's data between two drains. The limit of the sync rate determines how long
// its memory takes.
func TestExposureIgnoresDiskSize(t *testing.T) {
	b := startWithData(t, Options{Hosts: 3, Config: "sync_mib_per_s: 12\n"})
	tell(t, b, "h1", "protect", "g1")
	_, err := b.Disk(t.Context(), "/disk?writes_per_s=0")
	must(t, err)
	drain := func() time.Duration {
		p := protectedNow(t, b)
		tell(t, b, "h1", "drain", p.Backup, "--yes")
		tell(t, b, "h1", "undrain", p.Backup)
		after := protectedAfter(t, b, p.Generation)
		d := exposure(t, b, p, after)
		t.Logf("%d MiB on the disks: %v without a replica", p.Stats.ReplicaDisk>>20, d)
		return d
	}
	small := drain()
	size := protectedNow(t, b).Stats.ReplicaDisk >> 20
	tell(t, b, "h1", "unprotect", "g1")
	onHost(t, b, "h1", fmt.Sprintf(`set -e; head -c %dM /dev/urandom > /var/lib/libvirt/images/more.raw
virsh attach-disk g1 /var/lib/libvirt/images/more.raw vdc --subdriver raw`, 3*size))
	tell(t, b, "h1", "protect", "g1")
	if large := drain(); large > small*11/10 {
		t.Errorf("got %v without a replica for four times the data, want less than 10%% above %v", large, small)
	}
}

// TestPowerCutDuringASeed cuts the power of each host in turn while a drain waits for its seed.
func TestPowerCutDuringASeed(t *testing.T) {
	b := startWithData(t, Options{Hosts: 3, Config: slowSync})
	c := protect(t, b)
	r := b.startRecorder(t)
	for _, role := range []string{"seed's host", "backup host", "primary"} {
		p := protectedNow(t, b)
		startDrain(t, b, p.Backup)
		powerOff(t, b, map[string]string{"seed's host": thirdHost(p), "backup host": p.Backup, "primary": p.Primary}[role])
		r.more(t, 10)
		if role == "seed's host" {
			awaitGuest(t, b, "the seed's failure", func(g apiv1.ProtectionStatus) bool { return g.Seed.Problem != "" })
			if now := protectedNow(t, b); now.Generation != p.Generation {
				t.Errorf("got generation %d, want %d: the guest must keep its replica", now.Generation, p.Generation)
			}
		} else {
			protectedAfter(t, b, p.Generation)
		}
		b.repair(t)
		awaitGuest(t, b, "the end of the drain", func(g apiv1.ProtectionStatus) bool {
			return g.Phase == core.Protected && g.Primary != p.Backup && g.Backup != p.Backup
		})
		tell(t, b, "h3", "undrain", p.Backup)
		if v := verifyGuest(t, b, "--rate", "1000"); !v.Clean() {
			t.Fatalf("after the power cut of the %s: got %+v, want a clean verification", role, v)
		}
		r.check(t)
	}
	verdict(t, c)
}

// TestGiveBackDuringASeed lets a drain's move fail after the seed has received its last pass. The guest returns to its
// host, and its next replica must be correct.
func TestGiveBackDuringASeed(t *testing.T) {
	b := startWithData(t, Options{Hosts: 3, Config: slowSync})
	c := protect(t, b)
	r := b.startRecorder(t)
	p := protectedNow(t, b)
	cannotRestore(t, b, p)
	startDrain(t, b, p.Primary)
	awaitGuest(t, b, "the guest's return", func(g apiv1.ProtectionStatus) bool {
		return g.Generation > p.Generation+1 && g.Primary == p.Primary
	})
	tell(t, b, "h3", "undrain", p.Primary)
	if now := protectedAfter(t, b, p.Generation); now.Backup != thirdHost(p) {
		t.Errorf("got the backup host %s, want the one with the seed", now.Backup)
	}
	if v := verifyGuest(t, b, "--rate", "1000"); !v.Clean() {
		t.Errorf("got %+v, want a clean verification", v)
	}
	r.more(t, 10)
	r.check(t)
	verdict(t, c)
}
