//go:build soak

package testbed

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// TestRackReturnsWithoutLibvirt cuts the power of all hosts. libvirt then fails to start on h3, which has the replicas
// of both guests, so its daemon sends heartbeats but cannot register. The guests must start without h3, with
// all the writes that they have acknowledged.
func TestRackReturnsWithoutLibvirt(t *testing.T) {
	const libvirtUnits = "libvirtd.socket libvirtd-ro.socket libvirtd-admin.socket libvirtd.service"
	volumes := append(Volumes(), PoolVolume("ssd", 1<<30))
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Volumes: volumes, Config: slowHosts}, 3)

	var addresses []string
	for i, mode := range []core.Mode{core.ModeRestart, core.Buffer} {
		name, host := fmt.Sprint("g", i+1), b.hosts[i]
		g := image.Guest{
			Name: name, MemoryMiB: 128, MAC: fmt.Sprint("52:54:00:78:00:0", i+1), IP: fmt.Sprintf("10.78.0.20%d/24", i+1),
			Disks: []image.Disk{{File: PoolDir("ssd") + "/" + name + ".raw", SizeMiB: 64}},
		}
		must(t, b.Start(t.Context(), host, g))
		onHost(t, b, host, "virsh -q autostart "+name+" && sync -f "+PoolDir("ssd"))
		tell(t, b, host, "protect", name, "--mode", string(mode), "--backup", "h3")
		awaitOn(t, b, host, "! virsh -q list --all --autostart --name | grep -q "+name)
		addresses = append(addresses, addressOf(g))
	}
	var recorders []recorder
	for _, address := range addresses {
		r := recorder{b.Record(address)}
		t.Cleanup(r.Stop)
		recorders = append(recorders, r)
		r.more(t, 10)
	}
	awaitAll := func(what string, ok func(apiv1.ProtectionStatus) bool) {
		t.Helper()
		_, err := b.AwaitStatus(t.Context(), "h1", awaitLimit, what, func(s apiv1.Status) bool {
			pending := slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool { return !ok(p) })
			return s.Leader != "" && len(s.Protections) == len(recorders) && !pending
		})
		must(t, err)
	}
	protectedByH3 := func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Protected && p.Backup == "h3" }

	onHost(t, b, "h3", "systemctl -q mask --no-reload "+libvirtUnits)
	awaitAll("all replicas on h3", protectedByH3)
	losePowerInTurn(t, b, b.hosts...)
	for _, r := range recorders {
		r.Stop()
	}
	for _, host := range b.hosts {
		powerOff(t, b, host)
	}

	// h3 boots first, because the others would give up the replicas of a host that is silent.
	must(t, b.Host("h3").Start())
	signal(t, b, "h3", "-0", agent)
	began := time.Now()
	must(t, b.Host("h1").Start())
	must(t, b.Host("h2").Start())
	awaitAll("all guests restarted", func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Solo && p.Primary != "h3" })
	t.Logf("all guests were started %v after the power returned", time.Since(began).Round(time.Second))
	for _, r := range recorders {
		must(t, b.WaitPing(t.Context(), r.addr))
		until(t, b, func() error { // The guest answers pings before its program listens.
			_, err := r.IOErrors(t.Context())
			return err
		})
		r.check(t)
	}

	onHost(t, b, "h3", "! virsh -q version && systemctl -q unmask "+libvirtUnits+" && systemctl start "+libvirtUnits)
	awaitAll("all guests protected again", protectedByH3)
}
