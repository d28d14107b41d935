//go:build soak

package testbed

import (
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// idleGuestIn protects an idle g1 that has written a record to its image in dir. It can only use h1 and h2.
func idleGuestIn(t *testing.T, b *Bed, dir string) *recordClient {
	t.Helper()
	g := b.g1(128)
	g.Disks = []image.Disk{{File: dir + "/g1-vda.raw"}}
	must(t, b.Start(t.Context(), "h1", g))
	r := &recordClient{Bed: b}
	r.quiet(t)
	tell(t, b, "h1", "protect", "g1", "--backup", "h2")
	r.tell(t)
	return r
}

func awaitStorage(t *testing.T, b *Bed, host, dir string, want core.Health) {
	t.Helper()
	await(t, b, dir+" on "+host+" is "+string(want), func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		return slices.ContainsFunc(s.Parts[host], func(r core.PartRecord) bool { return r.Name == dir && r.Health == want })
	})
}

// startsOn starts g1, which must run on host with all its records, and has it write another.
func (r *recordClient) startsOn(t *testing.T, host string) {
	t.Helper()
	wantText(t, "hamgr start", tell(t, r.Bed, "h3", "start", "g1", "--timeout", "2m"), "g1 runs on "+host)
	r.quiet(t)
	r.check(t)
	r.tell(t)
}

func TestStartAvoidsALostDisk(t *testing.T) {
	dir := PoolDir("ssd")
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	disks := map[string]HostDisk{}
	for _, host := range []string{"h1", "h2"} {
		d, err := b.AddHostDisk(t.Context(), host, dir, 4<<30)
		must(t, err)
		disks[host] = d
		onHost(t, b, host, PoolScript("ssd"))
	}
	r := idleGuestIn(t, b, dir)

	t.Log("The disk dies while the guest is off.")
	endedWhole(t, b)
	must(t, disks["h1"].Die())
	awaitStorage(t, b, "h1", dir, core.HealthFailed)
	wantText(t, "hamgr disks", tell(t, b, "h3", "disks", "g1"), "failed")
	r.startsOn(t, "h2")
	protectedNow(t, b)
	must(t, disks["h1"].Replace(t.Context()))
	awaitStorage(t, b, "h1", dir, core.HealthOK)

	t.Log("The disk dies under the idle guest, which is then stopped.")
	must(t, disks["h2"].Die())
	tell(t, b, "h3", "stop", "g1", "--force")
	r.startsOn(t, "h1")
	must(t, disks["h2"].Replace(t.Context()))
	awaitStorage(t, b, "h2", dir, core.HealthOK)

	t.Log("The images disappear while the guest is off.")
	endedWhole(t, b)
	onHost(t, b, "h1", `rm $(realpath $(virsh -q domblklist g1 | awk '{print $2}'))`)
	r.startsOn(t, "h2")
	protectedNow(t, b)
}

func TestReplacedDiskTakesReplicasAgain(t *testing.T) {
	pool := PoolDir("ssd")
	volumes := []lab.Volume{{Dir: DiskDir, Size: 1 << 30}, PoolVolume("ssd", 1<<30)}
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts, Volumes: volumes}, 3)
	for _, host := range b.hosts {
		onHost(t, b, host, PoolScript("ssd"))
	}
	r := idleGuestIn(t, b, pool)

	for _, dir := range []string{pool, DiskDir} {
		before, disk := protectedNow(t, b), b.HostDisk("h2", dir)
		must(t, disk.Die())
		awaitStorage(t, b, "h2", dir, core.HealthFailed)
		r.tell(t)
		onHost(t, b, "h2", "systemctl restart hamgr")
		awaitOn(t, b, "h2", "hamgr status | grep -q 'the storage "+dir+" on h2 .* has failed'")
		t.Log(tell(t, b, "h3", "status"))

		must(t, disk.Replace(t.Context()))
		awaitStorage(t, b, "h2", dir, core.HealthOK)
		protectedAfter(t, b, before.Generation)
		awaitOn(t, b, "h3", "hamgr status --check")
		t.Log(tell(t, b, "h3", "disks", "g1"))
	}

	order(t, b, "h3", "move", "g1", "--yes")
	wantMounts(t, b, pool)
	r.check(t)
}
