//go:build soak

package testbed

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// takeoverStep is a step of a failover or a move on the guest's new host.
type takeoverStep struct {
	name string
	// holdBack is a script that keeps the takeover from getting further. Its effect ends with the host's power.
	holdBack string
	// reached is a shell condition. $copy is the directory of the replica.
	reached string
}

const blockDefinitions = "mount --bind /etc/libvirt/qemu /etc/libvirt/qemu && mount -o remount,bind,ro /etc/libvirt/qemu"

var takeoverSteps = []takeoverStep{
	{"promoted", blockDefinitions, `[ -e "$copy/replica.promoted" ]`},
	{"resumed", blockDefinitions, `[ -e "$copy/replica.promoted" ] && virsh dumpxml g1 | grep -q "state=.active"`},
	{"defined", "true", `grep -q "$copy/" /etc/libvirt/qemu/g1.xml || [ ! -e "$copy" ]`}, // A merge deletes it.
	{"finished", "true", `[ ! -e "$copy/hello" ]`},
}

// TestPowerCutAfterEachTakeoverStep cuts the power of all hosts while the guest returns to a host that has run it before,
// and that still has its earlier definition. The guest must then start without virsh edit.
func TestPowerCutAfterEachTakeoverStep(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	g := G1(128)
	g.Disks = []image.Disk{{}}
	must(t, b.Start(t.Context(), "h1", g))
	tell(t, b, "h1", "protect", "g1", "--backup", "h2")
	first := protectedNow(t, b)
	order(t, b, "h3", "failover", "g1", "--yes")
	protectedAfter(t, b, first.Generation)

	for _, kind := range []string{"failover", "move"} {
		for _, step := range takeoverSteps {
			if !t.Run(kind+"-"+step.name, func(t *testing.T) { cutPowerDuringTakeover(t, b, kind == "move", step) }) {
				return
			}
		}
	}
}

func cutPowerDuringTakeover(t *testing.T, b *Bed, planned bool, step takeoverStep) {
	p := protectedNow(t, b)
	dir := fmt.Sprintf("%s/g1.%s/%d", replicaDisks, p.UUID, p.Generation)
	awaitOn(t, b, p.Backup, "[ -s "+dir+"/flushed ]")
	onHost(t, b, p.Backup, "sync && "+step.holdBack)

	alive := []string{p.Backup, thirdHost(p)}
	if planned {
		alive = append(alive, p.Primary)
		onHost(t, b, thirdHost(p), "setsid hamgr failover g1 --yes </dev/null >/dev/null 2>&1 &")
	} else {
		powerOff(t, b, p.Primary)
	}
	awaitOn(t, b, p.Backup, "copy="+dir+"; "+step.reached)
	for _, host := range alive {
		powerOff(t, b, host)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	for _, host := range b.hosts {
		must(t, b.Host(host).AwaitOff(ctx))
		must(t, b.Host(host).Start())
	}
	for _, host := range b.hosts {
		must(t, b.Host(host).Ready(ctx))
	}

	awaitGuest(t, b, "g1 lost", func(now apiv1.ProtectionStatus) bool { return now.Phase == core.Lost })
	until(t, b, func() error {
		text, err := b.Hamgr(t.Context(), thirdHost(p), "start", "g1")
		if strings.Contains(text, "virsh edit") {
			t.Fatalf("got %q, want a start without virsh edit", text)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", text, err)
		}
		return nil
	})
	now := protectedAfter(t, b, p.Generation)
	must(t, b.WaitPing(t.Context(), guestAddr))
	if p.Backup == "h1" { // The copy has been merged into the guest's own image.
		dir = "/var/lib/libvirt/images"
	}
	if disks := saidOn(t, b, now.Primary, "virsh domblklist g1"); now.Primary != p.Backup || !strings.Contains(disks, dir+"/") {
		t.Errorf("got g1 on %s with the disks %s, want it on %s with those in %s", now.Primary, disks, p.Backup, dir)
	}
}
