//go:build soak

package testbed

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// secondBase is the second image of g1 while it is set aside.
const secondBase = "/var/lib/libvirt/images/g1-vdb.raw.hamgr-base"

// startWithData starts g1 on h1, with a qcow2 and a raw disk that both have data.
func startWithData(t *testing.T, o Options) *Bed {
	o.Config += slowHosts // A false failover would change the kind of resync.
	b := own(t, o, 3)
	g := b.g1(128)
	g.Disks = []image.Disk{{Format: "qcow2"}, {}}
	must(t, b.Start(t.Context(), "h1", g))
	onHost(t, b, "h1", fillUnused)
	return b
}

// wantResync waits until g1 is protected after a generation, checks how the backup host got its disks, and compares
// them with the guest's.
func wantResync(t *testing.T, b *Bed, after uint64, backup string, strategy string) apiv1.ProtectionStatus {
	t.Helper()
	p := protectedAfter(t, b, after)
	log, err := b.DaemonLog(p.Backup)
	must(t, err)
	all := regexp.MustCompile(`resync=(\w+)`).FindAllStringSubmatch(log, -1)
	if got := all[len(all)-1][1]; p.Backup != backup || got != strategy {
		t.Fatalf("got a %s resync on %s, want a %s resync on %s", got, p.Backup, strategy, backup)
	}
	log, err = b.DaemonLog(p.Primary)
	must(t, err)
	syncs := regexp.MustCompile(`disk sync is complete.* sent=(\d+)`).FindAllStringSubmatch(log, -1)
	// The statistics are cached, so they can be older than the phase.
	await(t, b, "the statistics of the last sync", func(_ apiv1.Status, now *apiv1.ProtectionStatus) bool {
		if now == nil || now.Stats == nil {
			return false
		}
		p.Stats = now.Stats
		return strconv.FormatUint(p.Stats.DiskCopied, 10) == syncs[len(syncs)-1][1]
	})
	t.Logf("%s resync on %s: %d KiB sent", strategy, backup, p.Stats.DiskCopied>>10)
	if p.Stats.DiskCopied >= unused<<20 {
		t.Errorf("got %d MiB sent, want less than the %d MiB that did not change", p.Stats.DiskCopied>>20, unused)
	}
	if v := verifyGuest(t, b, "--rate", "1000"); !v.Clean() {
		t.Fatalf("got %+v, want a clean verification", v)
	}
	return p
}

// wantCause checks that the status and the primary's log explain the resync that wantResync has seen.
func wantCause(t *testing.T, b *Bed, p apiv1.ProtectionStatus, cause string) {
	t.Helper()
	log, err := b.DaemonLog(p.Primary)
	must(t, err)
	status := saidOn(t, b, p.Primary, "hamgr status g1")
	if !strings.Contains(status, ", because "+cause) || !strings.Contains(log, `cause="`+cause) {
		t.Errorf("got the status\n%s\nwant it and the log to give the cause %q", status, cause)
	}
}

// TestReprotectAfterMove moves a guest that writes all the time between two of three hosts. The previous host becomes
// the backup host and reuses its disks, unless somebody has changed them.
func TestReprotectAfterMove(t *testing.T) {
	for _, mode := range []string{"buffer", "checkpoint", "restart"} {
		t.Run(mode, func(t *testing.T) {
			b := startWithData(t, Options{Hosts: 3, Kind: lab.Stock, Volumes: Volumes()})
			tell(t, b, "h1", "protect", "g1", "--mode", mode, "--backup", "h2")
			r := b.startRecorder(t)
			p := protectedNow(t, b)
			move := func() {
				r.more(t, 10)
				tell(t, b, "h3", "move", "g1")
			}

			move()
			p = wantResync(t, b, p.Generation, "h1", "bitmap")
			onHost(t, b, "h1", fmt.Sprintf(`[ "$(du -m %s/g1.*/*/vdb.own.qcow2 | cut -f1)" -lt %d ]`, replicaDisks, unused/2))
			const inode = "stat -c %i " + replicaDisks + "/g1.*/*/vdb.raw"
			before := saidOn(t, b, "h2", inode)
			move()
			p = wantResync(t, b, p.Generation, "h2", "bitmap")
			if after := saidOn(t, b, "h2", inode); after != before {
				t.Errorf("got the inode %q, want %q: the disk is updated in place", after, before)
			}

			t.Log("h1 reboots, and the daemon on the guest's new host restarts meanwhile")
			onHost(t, b, "h1", "systemctl reboot --no-block")
			runsAlone(t, b, "h2")
			onHost(t, b, "h2", "systemctl restart hamgr")
			p = wantResync(t, b, p.Generation, "h1", "bitmap")

			t.Log("h2 is drained and loses power")
			leave(t, b, "h2", "h1")
			powerOff(t, b, "h2")
			must(t, b.Host("h2").Start())
			must(t, b.WaitNodes(t.Context(), 3))
			tell(t, b, "h3", "undrain", "h2")
			p = wantResync(t, b, p.Generation, "h2", "bitmap")

			t.Log("somebody changes the disk on h1, and restores its modification time")
			leave(t, b, "h1", "h2")
			awaitOn(t, b, "h1", "[ -f "+secondBase+" ] && [ ! -e "+strings.TrimSuffix(secondBase, ".hamgr-base")+" ]")
			onHost(t, b, "h1", fmt.Sprintf("touch -r %[1]s /tmp/time && "+
				"echo damage | dd of=%[1]s bs=1M seek=160 conv=notrunc && touch -r /tmp/time %[1]s", secondBase))
			tell(t, b, "h3", "undrain", "h1")
			p = wantResync(t, b, p.Generation, "h1", "checksum")
			wantCause(t, b, p, "the disks that the guest's move had left on h1 could not be reused")

			move()
			p = wantResync(t, b, p.Generation, "h2", "bitmap")
			powerOff(t, b, "h1")
			runsAlone(t, b, "h2")
			must(t, b.Host("h1").Start())
			wantCause(t, b, wantResync(t, b, p.Generation, "h1", "checksum"), "the guest had failed over")
			if mode == "buffer" { // The other modes may lose writes or the recorder's state in a failover.
				r.more(t, 10)
				r.check(t)
			}
		})
	}
}

// leave drains the host that runs g1, and waits until it has recorded the disks that the guest has left there.
func leave(t *testing.T, b *Bed, from, to string) {
	t.Helper()
	onHost(t, b, from, "rm -f "+DataDir+"/handovers/*")
	tell(t, b, "h3", "drain", from, "--yes")
	runsAlone(t, b, to)
	awaitOn(t, b, from, "ls "+DataDir+"/handovers/????????-????-????-????-????????????")
}

func runsAlone(t *testing.T, b *Bed, host string) {
	t.Helper()
	await(t, b, "g1 runs on "+host+" without a replica", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary == host && (g.Phase == core.Solo || g.Phase == core.Syncing)
	})
}

// TestRebootAbandonsFullCopy checks that a host which returns from a reboot takes precedence over a full copy to a third
// host.
func TestRebootAbandonsFullCopy(t *testing.T) {
	b := startWithData(t, Options{Hosts: 3, Kind: lab.Stock, Volumes: Volumes()})
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	p := protectedNow(t, b)
	tell(t, b, "h1", "move", "g1")
	p = wantResync(t, b, p.Generation, "h1", "bitmap")
	from := p.Primary

	// At its default rate, the guest would write 60 Mbit/s, and rightly lose its replica.
	_, err := b.Disk(t.Context(), "/disk?writes_per_s=25")
	must(t, err)

	// A full copy takes longer than the reboot, and a full disk queue takes longer than the time limit of a commit.
	must(t, b.LimitLink(t.Context(), "h1", "40mbit"))
	onHost(t, b, from, "systemctl reboot --no-block")
	await(t, b, "a full copy to the third host", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary == "h1" && g.Phase == core.Syncing && g.Backup != from
	})
	wantResync(t, b, p.Generation, from, "bitmap")
}

// TestInterruptedCopyResumes interrupts the initial sync in three ways. Each attempt continues the previous one.
func TestInterruptedCopyResumes(t *testing.T) {
	b := startWithData(t, Options{Hosts: 3, Kind: lab.Stock, Volumes: Volumes(), Config: "sync_mib_per_s: 2\n"})
	_, err := b.Disk(t.Context(), "/disk?writes_per_s=2") // The guest's own writes count as sent, too.
	must(t, err)
	onHost(t, b, "h1", "timeout 2 hamgr protect g1 --mode restart --backup h2; true")
	for i, interrupt := range []func(){
		func() { onHost(t, b, "h1", "systemctl restart hamgr") },
		func() { kill(t, b, "h2", "hamgr serve") },
		func() {
			onHost(t, b, "h2", "sync "+replicaDisks+"/g1.*/*/vdb.raw")
			powerOff(t, b, "h2")
			must(t, b.Host("h2").Start())
		},
	} {
		awaitOn(t, b, "h2", fmt.Sprintf(`[ "$(du -m %s/g1.*/*/vdb.raw | cut -f1)" -ge %d ]`, replicaDisks, 16*(i+1)))
		interrupt()
	}
	p := wantResync(t, b, 0, "h2", "resume")
	wantCause(t, b, p, "an earlier sync to h2 was interrupted")
	if p.Stats.DiskCopied > (unused-32)<<20 {
		t.Errorf("got %d MiB in the last attempt, want only what the others did not send", p.Stats.DiskCopied>>20)
	}
	r := b.startRecorder(t)
	r.more(t, 10)
	r.check(t)
}
