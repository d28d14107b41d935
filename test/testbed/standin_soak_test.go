//go:build soak

package testbed

import (
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/storageserver"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/volume"
)

const (
	standInName = "$(virsh list --name | grep hamgr-disks)"
	noStandIn   = "! virsh list --name | grep hamgr-disks"
	vdaOfG1     = "$(virsh domblklist g1 | awk '$1 == \"vda\" {print $2}')"
)

// stopOnH2 protects g1, moves it to h2, and stops it after a write.
func stopOnH2(t *testing.T, r *recordClient) {
	t.Helper()
	b := r.Bed
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	moveTo(t, b, "h2")
	r.tell(t)
	endedWhole(t, b)
}

// returnOff runs a script on h2, and then moves the stopped g1 to h1, where it has an overlay.
func returnOff(t *testing.T, b *Bed, script string) (output string) {
	t.Helper()
	output = saidOn(t, b, "h2", script)
	tell(t, b, "h1", "move", "g1", "h1")
	onHost(t, b, "h1", "virsh domblklist g1 | grep own.qcow2")
	return output
}

// TestStandInIsDisturbed has slow block jobs meet virsh start, the daemon's death and hamgr start.
func TestStandInIsDisturbed(t *testing.T) {
	const path, region = slowDir + "/g1.raw", " bs=1M count=64 status=none "
	o := Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}
	o.Volumes = append(Volumes(), lab.Volume{Dir: slowDir, Size: 1 << 30, Speed: &volume.Speed{}})
	b := own(t, o, 3)
	defer showOwnImage(t, b)
	l, slow := loadedLab{Bed: b, t: t}, volume.Speed{Bandwidth: 1e6}
	onHost(t, b, "h1", "chmod 777 "+slowDir)
	r := startOn(t, b, image.Disk{File: path})
	const sum = "dd if=" + vdaOfG1 + region + "skip=150 | sha256sum"
	const write = "dd if=/dev/urandom of=" + vdaOfG1 + region + "seek=150 conv=notrunc && " + sum
	stopOnH2(t, r)
	want := returnOff(t, b, write)

	const copies = "virsh blockjob " + standInName + " vda 2>&1 | grep -q %"
	begin := func(flags string) {
		t.Helper()
		l.setSpeed(slowDir, slow)
		onHost(t, b, "h1", "setsid hamgr disks g1 "+flags+" </dev/null >/tmp/disks.log 2>&1 &")
		awaitOn(t, b, "h1", copies)
	}
	killDaemon := func() {
		t.Helper()
		kill(t, b, "h1", "^[^ ]*hamgr serve")
		l.setSpeed(slowDir, volume.Speed{})
		awaitOn(t, b, "h1", noStandIn+" && hamgr disks g1 && virsh domstate g1 | grep -q 'shut off'")
	}

	t.Log("A merge outlasts a check of the overlays, and ends with hamgr start.")
	begin("--merge")
	onHost(t, b, "h1", "sleep 12; cat /tmp/disks.log; "+copies)
	onHost(t, b, "h1", "setsid hamgr start g1 </dev/null >/dev/null 2>&1 & sleep 2")
	l.setSpeed(slowDir, volume.Speed{})
	awaitOn(t, b, "h1", "virsh domstate g1 | grep -q running")
	r.check(t)
	awaitOwnImage(t, b, path)
	wantText(t, "the merged data", saidOn(t, b, "h1", sum), want)

	t.Log("A move outlasts virsh start, and ends with the daemon.")
	r.quiet(t)
	endedWhole(t, b)
	onHost(t, b, "h1", "mkdir -m 777 "+slowDir+"/new")
	begin("--disk vda --move " + slowDir + "/new")
	onHost(t, b, "h1", "! virsh start g1 && virsh domstate "+standInName+" | grep -q paused && "+copies)
	killDaemon()
	awaitOn(t, b, "h1", "! ls "+slowDir+"/new | grep .")
	tell(t, b, "h1", "disks", "g1", "--disk", "vda", "--move", slowDir+"/new")
	wantText(t, "the moved data", saidOn(t, b, "h1", sum), want)

	t.Log("A merge outlasts virsh start, and ends with the daemon.")
	tell(t, b, "h1", "move", "g1", "h2")
	// hamgr would refuse to move an image whose data was mostly overwritten, so this write goes to another region.
	elsewhere := strings.NewReplacer("=150", "=80").Replace
	want = returnOff(t, b, elsewhere(write))
	begin("--merge")
	onHost(t, b, "h1", "! virsh start g1 && sleep 12 && "+copies)
	killDaemon()
	tell(t, b, "h1", "disks", "g1", "--merge")
	wantText(t, "the merged data", saidOn(t, b, "h1", elsewhere(sum)), want)
	tell(t, b, "h1", "start", "g1")
	r.check(t)
}

// changeVda runs a command of hamgr on h1, and checks the path of g1's disk afterwards.
func changeVda(t *testing.T, b *Bed, command, want string) {
	t.Helper()
	t.Log(saidOn(t, b, "h1", "hamgr "+command+" 2>&1"))
	wantText(t, "the disk after "+command, saidOn(t, b, "h1", noStandIn+" && echo "+vdaOfG1+" end"), want+" end")
}

// TestStandInOnNFS merges a stopped guest into its logical volume, moves it to a share, and grows and merges it there.
func TestStandInOnNFS(t *testing.T) {
	const lv, file = "/dev/vg/g1", storageserver.Trusting + "/g1-vda.raw"
	b := own(t, Options{Hosts: 3, Kind: lab.UML, Config: lastingDisks, Storage: []storageserver.Kind{storageserver.NFS}}, 3)
	defer showOwnImage(t, b)
	onHost(t, b, "h1", "truncate -s 200M /var/log/lab/pv && "+attachVolumeGroup+" && vgcreate vg /dev/loop7 && lvcreate -y -n g1 -L 64M vg")
	r := startOn(t, b, image.Disk{Source: &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: lv}}})
	stopOnH2(t, r)
	returnOff(t, b, "true")
	changeVda(t, b, "disks g1 --merge", lv)
	refused(t, b, "grow g1 vda +4M", "block device")
	changeVda(t, b, "disks g1 --disk vda --move "+storageserver.Trusting, file)
	changeVda(t, b, "grow g1 vda +1M", file)
	tell(t, b, "h1", "move", "g1", "h2")
	returnOff(t, b, "true")
	changeVda(t, b, "disks g1 --merge", file)
	tell(t, b, "h1", "start", "g1")
	r.check(t)
}
