//go:build soak

package testbed

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// outage is a cluster whose management switch has failed while g1 ran from a copy in disk_dir.
type outage struct {
	*Bed
	host    string   // the guest's host
	others  []string // the other two hosts
	disk    string   // the guest's image on its host
	records int      // how many records the guest has acknowledged
}

func startOutage(t *testing.T, mode string) *outage {
	t.Helper()
	o := &outage{Bed: own(t, Options{Hosts: 3, Kind: lab.Stock, Config: "second_path_fallback: false\n"}, 3)}
	g := o.g1(128)
	g.Disks = []image.Disk{{}}
	must(t, o.Start(t.Context(), "h1", g))
	o.expectRecords(t, 0)
	_, err := o.Disk(t.Context(), "/disk?writes_per_s=0")
	must(t, err)
	tell(t, o.Bed, "h1", "protect", "g1", "--mode", mode)
	before := protectedNow(t, o.Bed)
	tell(t, o.Bed, "h1", "move", "g1")
	o.host = protectedAfter(t, o.Bed, before.Generation).Primary
	o.others = slices.DeleteFunc(slices.Clone(o.hosts), func(h string) bool { return h == o.host })
	o.disk = strings.TrimSpace(saidOn(t, o.Bed, o.host, "virsh -q domblklist g1 | awk '$1 == \"vda\" {print $2}'"))
	o.write(t, 3)
	for _, h := range append(slices.Clone(o.others), o.host) {
		must(t, o.Host(h).Cut("mgmt"))
	}
	awaitOn(t, o.Bed, o.host, "hamgr status 2>&1 | grep 'hamgr release g1'")
	return o
}

func (o *outage) write(t *testing.T, n int) {
	t.Helper()
	for range n {
		o.records++
		until(t, o.Bed, func() error {
			_, err := o.Disk(t.Context(), fmt.Sprint("/disk/record?n=", o.records))
			return err
		})
	}
}

func (o *outage) expectRecords(t *testing.T, want int) {
	t.Helper()
	until(t, o.Bed, func() error {
		s, err := o.Disk(t.Context(), "/disk/records")
		if err == nil && s.Records != want {
			t.Fatalf("got %d records, want %d", s.Records, want)
		}
		return err
	})
}

// healOthers reconnects the hosts that do not run the guest, and waits until they report the given text about it.
func (o *outage) healOthers(t *testing.T, explanation string) {
	t.Helper()
	for _, h := range o.others {
		must(t, o.Host(h).Heal("guest"))
		must(t, o.Host(h).Heal("mgmt"))
	}
	awaitOn(t, o.Bed, o.others[0], "hamgr explain g1 | grep -E '"+explanation+"'")
}

// diverge releases the guest where no other host can hear of it. The others then fail it over to its old replica.
func (o *outage) diverge(t *testing.T, isolate func()) {
	t.Helper()
	for _, h := range o.others {
		must(t, o.Host(h).Cut("guest"))
	}
	order(t, o.Bed, o.host, "release", "--yes", "g1")
	o.write(t, 5)
	isolate()
	o.healOthers(t, ".")
	awaitOn(t, o.Bed, o.others[0], "hamgr status g1 -o json | grep -E '\"primary\": \"("+strings.Join(o.others, "|")+")\"'")
	o.expectRecords(t, 3)
}

// awaitDivergence waits for the alarm, and returns the host that the cluster runs the guest on.
func (o *outage) awaitDivergence(t *testing.T) string {
	t.Helper()
	s := await(t, o.Bed, "a diverged copy", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Phase == core.Protected && slices.Equal(g.Diverged, []string{o.host})
	})
	command := "hamgr disks g1 --keep " + o.host
	awaitOn(t, o.Bed, o.host, "hamgr status 2>&1 | tr -s ' \\n' ' ' | grep '"+command+"'")
	awaitOn(t, o.Bed, o.host, "hamgr alarm list -o json | tr -d '\\n' | grep 'hamgr.guest.diverged' | grep '"+command+"'")
	if text, err := o.Hamgr(t.Context(), o.host, "unprotect", "g1"); err == nil {
		t.Fatalf("unprotect of a diverged guest: got %q, want a refusal", text)
	}
	t.Log(order(t, o.Bed, o.host, "disks", "g1"))
	return s.Protections[0].Primary
}

// keep chooses a copy, and waits until the guest is protected there.
func (o *outage) keep(t *testing.T, host string) {
	t.Helper()
	t.Log(order(t, o.Bed, o.others[0], "disks", "g1", "--keep", host, "--yes"))
	await(t, o.Bed, "g1 protected on "+host, func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Phase == core.Protected && g.Primary == host && len(g.Diverged) == 0
	})
	awaitOn(t, o.Bed, host, "hamgr alarm list >/tmp/alarms && ! grep hamgr.guest.diverged /tmp/alarms")
	t.Log(order(t, o.Bed, host, "disks", "g1"))
}

// TestReleasedCopyWins checks that hosts which regain their quorum do not fail over a guest that was released on a host
// they can hear on the second path.
func TestReleasedCopyWins(t *testing.T) {
	o := startOutage(t, "buffer")
	order(t, o.Bed, o.host, "release", "--yes", "g1")
	o.write(t, 5)
	o.healOthers(t, "to rejoin")
	must(t, o.Host(o.host).Heal("mgmt"))
	if p := protectedNow(t, o.Bed); p.Primary != o.host || len(p.Diverged) > 0 {
		t.Errorf("got primary %s and diverged copies on %v, want %s and none", p.Primary, p.Diverged, o.host)
	}
	tell(t, o.Bed, o.host, "move", "g1")
	o.expectRecords(t, o.records)
}

// TestStartedWithVirshWins is the same for an operator who restarts the guest with virsh instead of releasing it. Its
// host even loses power before the quorum returns.
func TestStartedWithVirshWins(t *testing.T) {
	o := startOutage(t, "restart")
	onHost(t, o.Bed, o.host, "virsh -q destroy g1 && virsh -q start g1")
	o.write(t, 5)
	awaitOn(t, o.Bed, o.host, "ls "+DataDir+"/released | grep .")
	powerOff(t, o.Bed, o.host)
	o.healOthers(t, "lose-newer-writes")
	t.Log(order(t, o.Bed, o.others[0], "disks", "g1"))
	if text, err := o.Hamgr(t.Context(), o.others[0], "unprotect", "g1"); err == nil {
		t.Fatalf("unprotect while only a stale replica is reachable: got %q, want a refusal", text)
	}
	must(t, o.Host(o.host).Start())
	protectedNow(t, o.Bed)
	o.expectRecords(t, o.records)
}

// TestDivergedKeepReleased checks that an operator can return to the released copy while it still runs, and that the
// other copy stays.
func TestDivergedKeepReleased(t *testing.T) {
	o := startOutage(t, "buffer")
	pid := qemu(t, o.Bed, o.host)
	o.diverge(t, func() { must(t, o.Host(o.host).Cut("guest")) })
	must(t, o.Host(o.host).Heal("mgmt"))
	other := o.awaitDivergence(t)
	must(t, o.Host(o.host).Heal("guest"))
	disk := strings.TrimSpace(saidOn(t, o.Bed, other, "virsh -q domblklist g1 | awk '$1 == \"vda\" {print $2}'"))
	o.keep(t, o.host)
	o.expectRecords(t, o.records)
	if now := qemu(t, o.Bed, o.host); now != pid {
		t.Errorf("got QEMU process %s, want %s: the guest must keep its memory", now, pid)
	}
	p := protectedNow(t, o.Bed)
	tell(t, o.Bed, o.host, "move", "g1")
	protectedAfter(t, o.Bed, p.Generation)
	o.expectRecords(t, o.records)
	awaitOn(t, o.Bed, other, "test -s "+disk) // If it is the guest's own image, it is set aside meanwhile.
}

// TestDivergedAfterPowerOff checks both choices when the released copy no longer runs.
func TestDivergedAfterPowerOff(t *testing.T) {
	for _, choice := range []string{"released", "current"} {
		t.Run(choice, func(t *testing.T) {
			o := startOutage(t, "restart")
			o.diverge(t, func() { powerOff(t, o.Bed, o.host) })
			must(t, o.Host(o.host).Start())
			must(t, o.Host(o.host).Ready(t.Context()))
			other := o.awaitDivergence(t)
			if choice == "released" {
				o.keep(t, o.host)
				o.expectRecords(t, o.records)
				return
			}
			o.keep(t, other)
			p := protectedNow(t, o.Bed)
			tell(t, o.Bed, other, "move", "g1", o.host)
			protectedAfter(t, o.Bed, p.Generation)
			o.expectRecords(t, 3)
			onHost(t, o.Bed, o.host, "test -s "+o.disk)
		})
	}
}
