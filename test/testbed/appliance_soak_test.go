//go:build soak

package testbed

import (
	_ "embed"
	"os"
	"path/filepath"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/lab"
)

//go:embed testdata/appliance.sh
var assembleAppliance string

// patientHosts has the timeouts of slowHosts. Its heartbeats keep their interval, because they renew the lease that
// unbuffered traffic needs.
const patientHosts = "heartbeat: {timeout: 1s, second_path_timeout: 4s, restart_grace: 20s}\nelection_timeout: 1s\n"

// startAppliance starts a lab with the given configuration. Its guest g1 is on h1, and runs a script that starts one of
// Debian's servers.
func startAppliance(t *testing.T, config, script string) *Bed {
	t.Helper()
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Appliance: true, Config: config}, 3)
	b.restoreGuests = false // Only the ledger's guest can be saved.
	addAppliance(t, b, "h1", G1(192), script)
	return b
}

// addAppliance assembles and starts a guest that runs a script. A host can have only one.
func addAppliance(t *testing.T, b *Bed, host string, g image.Guest, script string) {
	t.Helper()
	disk := &libvirtxml.DomainDiskSourceFile{File: "/var/lib/libvirt/images/appliance.raw"}
	g.InitrdPath = "/opt/hamgr/guest/appliance.initrd"
	g.Disks = []image.Disk{{Idle: true, Source: &libvirtxml.DomainDiskSource{File: disk}}}
	_, err := b.Run(t.Context(), host, assembleAppliance, g.IP, script)
	must(t, err)
	onHost(t, b, host, "mv /var/log/lab/appliance.raw "+disk.File)
	must(t, os.Rename(filepath.Join(b.Out, "logs", host, "appliance.initrd"), filepath.Join(b.Out, "guest/appliance.initrd")))
	must(t, b.Start(t.Context(), host, g))
}

// failAppliance cuts the power of the guest's host, and waits until the guest is protected on another one.
func failAppliance(t *testing.T, b *Bed) {
	t.Helper()
	before := protectedNow(t, b)
	_, err := b.FailPrimary(t.Context(), before, awaitLimit, driver.NotOn(before.Primary))
	must(t, err)
}
