//go:build soak

package testbed

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/volume"
)

// startBlank starts a guest without an operating system on h1.
func startBlank(t *testing.T, b *Bed, number int, disk image.Disk) (name string) {
	t.Helper()
	name, disk.Idle = fmt.Sprint("g", number), true
	must(t, b.Start(t.Context(), "h1", image.Guest{
		Name: name, Bare: true, MemoryMiB: image.EchoMiB, MAC: fmt.Sprintf("52:54:00:78:02:%02x", number), Disks: []image.Disk{disk},
	}))
	return name
}

// writeBlocks fills count blocks of a guest's disk with a letter. Their size and their distance are in KiB.
func writeBlocks(t *testing.T, b *Bed, host, guest string, letter rune, count, size, stride int) {
	t.Helper()
	const command = `qemu-monitor-command %s --hmp 'qemu-io -d virtio-disk0/virtio-backend \"%s\"'`
	write := fmt.Sprintf(command, guest, fmt.Sprintf("write -P %d ${at}k %dk", letter, size))
	onHost(t, b, host, fmt.Sprintf(`{ for at in $(seq 0 %d %d); do echo "%s"; done; echo "%s"; } | virsh -q >/dev/null`,
		stride, (count-1)*stride, write, fmt.Sprintf(command, guest, "flush")))
}

// wantLetters checks how often a raw image on h1 contains a letter, in KiB.
func wantLetters(t *testing.T, b *Bed, path string, letter rune, kib int) {
	t.Helper()
	if got := saidOn(t, b, "h1", fmt.Sprintf("tr -dc %c <%s | wc -c", letter, path)); strings.TrimSpace(got) != fmt.Sprint(kib<<10) {
		t.Errorf("got %s bytes of %c in %s, want %d", got, letter, path, kib<<10)
	}
}

// awaitAllOn waits until every guest is protected, and runs on a host.
func awaitAllOn(t *testing.T, b *Bed, host string, guests []string) {
	t.Helper()
	for _, guest := range guests {
		awaitOn(t, b, "h3", fmt.Sprintf(`hamgr status %s -o json | tr -d ' \n' | grep '"primary":"%s"' | grep -q '"phase":"protected"'`, guest, host))
	}
}

var mergeTook = regexp.MustCompile(`(?:stays on its overlays|own images again).* took=(\S+)`)

// TestReplicasComeBeforeMerges fails several guests over to the one hard disk that has their images.
func TestReplicasComeBeforeMerges(t *testing.T) {
	const blocks = 256
	o := Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}
	o.Volumes = []lab.Volume{{Dir: slowDir, Size: 1 << 30, Speed: &volume.Speed{}}}
	b := own(t, o, 3)
	defer showOwnImage(t, b)
	onHost(t, b, "h1", "chmod 777 "+slowDir)
	var guests []string
	for n := 1; n <= 4; n++ {
		guests = append(guests, startBlank(t, b, n, image.Disk{File: fmt.Sprintf("%s/g%d.raw", slowDir, n), SizeMiB: 64}))
		writeBlocks(t, b, "h1", guests[n-1], 'A', 32, 64, 2048)
	}
	tell(t, b, "h1", "drain", "h3")
	tell(t, b, "h1", append([]string{"protect", "--mode", "restart"}, guests...)...)
	for _, guest := range guests {
		tell(t, b, "h3", "move", guest, "h2")
		writeBlocks(t, b, "h2", guest, 'B', blocks, 64, 256)
	}
	awaitAllOn(t, b, "h2", guests)
	tell(t, b, "h1", "undrain", "h3")
	(&loadedLab{Bed: b, t: t}).setSpeed(slowDir, volume.Speed{Latency: 15 * time.Millisecond, Parallel: 1})
	time.Sleep(2 * time.Second) // A write without a packet is committed within the quiet epoch.

	powerOff(t, b, "h2")
	awaitAllOn(t, b, "h1", guests)
	log, err := b.DaemonLog("h1")
	must(t, err)
	for _, merge := range mergeTook.FindAllStringSubmatch(log, -1) {
		if took, err := time.ParseDuration(merge[1]); took > 5*time.Second || err != nil {
			t.Errorf("got %q, want no replica to wait over 5 s", merge[0])
		}
	}
	onHost(t, b, "h1", "ls "+DiskDir+"/*/*/vda.own.qcow2")

	for range 6 { // The first merge waits for a minute.
		_, _ = b.Run(t.Context(), "h1", "timeout 40 sh -c 'while ls "+DiskDir+"/*/*/vda.own.qcow2; do sleep 1; done'")
	}
	awaitAllOn(t, b, "h1", guests)
	awaitOn(t, b, "h1", "! ls "+DiskDir+"/*/*/vda.own.qcow2")
	for _, guest := range guests {
		wantLetters(t, b, slowDir+"/"+guest+".raw", 'B', blocks*64)
	}
}

// TestOverlayDoesNotFillItsPool has a full image that takes 60% of its pool. The guest rewrites it, away and at home.
func TestOverlayDoesNotFillItsPool(t *testing.T) {
	dir := PoolDir("small")
	path := dir + "/g1.qcow2"
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts, Volumes: []lab.Volume{{Dir: dir, Size: 256 << 20}}}, 3)
	defer showOwnImage(t, b)
	for _, host := range b.hosts {
		onHost(t, b, host, "chmod 777 "+dir+" && "+PoolScript("small"))
	}
	startBlank(t, b, 1, image.Disk{File: path, Format: "qcow2", SizeMiB: 128})
	writeBlocks(t, b, "h1", "g1", 'A', 64, 2048, 2048)
	tell(t, b, "h1", "drain", "h3")
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	p := moveTo(t, b, "h2")
	tell(t, b, "h1", "undrain", "h3")

	const warns = "hamgr status | tr -s ' \\n' ' ' | grep -q 'overlays of g1 are running out of space'"
	onHost(t, b, "h3", "! "+warns)
	writeBlocks(t, b, "h2", "g1", 'B', 32, 2048, 2048)
	awaitOn(t, b, "h3", warns)

	powerOff(t, b, "h2")
	protectedAfter(t, b, p.Generation)
	awaitOn(t, b, "h1", runsFrom(path))
	awaitOn(t, b, "h3", "! "+warns)
	writeBlocks(t, b, "h1", "g1", 'C', 64, 2048, 2048)
	onHost(t, b, "h1", "virsh domstate g1 | grep -q running && [ $(tr -dc C <"+path+" | wc -c) -ge $((128 << 20)) ]")
}

// TestGrownDiskIsMergedUnderWrites enlarges the disk while the guest is away.
func TestGrownDiskIsMergedUnderWrites(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	defer showOwnImage(t, b)
	r := startOn(t, b, image.Disk{Format: "qcow2"})
	tell(t, b, "h1", "protect", "g1", "--backup", "h2", "--mode", "restart")
	p := moveTo(t, b, "h2")
	tell(t, b, "h2", "grow", "g1", "vda", "1G")
	protectedAfter(t, b, p.Generation)
	r.tell(t)
	r.ask(t, "/disk?writes_per_s=50")

	moveTo(t, b, "h1")
	awaitOwnImage(t, b, ownQcow2)
	r.check(t)
	onHost(t, b, "h1", "virsh domblkinfo g1 vda | grep -q 'Capacity: *1073741824$'")
	if v := verifyGuest(t, b, "--rate", "1000"); !v.Clean() {
		t.Errorf("got %+v, want a clean verification", v)
	}
}

// TestGuestThatHasGrownReturnsToItsDevice enlarges the disk while it is a raw file on another host.
func TestGuestThatHasGrownReturnsToItsDevice(t *testing.T) {
	const lv = "/dev/vg/g1"
	b := own(t, Options{Hosts: 3, Kind: lab.UML, LVM: true, Config: lastingDisks}, 3)
	defer showOwnImage(t, b)
	onHost(t, b, "h1", "truncate -s 200M /var/log/lab/pv && "+attachVolumeGroup+" && vgcreate vg /dev/loop7 && lvcreate -y -n g1 -L 16M vg")
	startBlank(t, b, 1, image.Disk{Source: &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: lv}}})
	tell(t, b, "h1", "protect", "g1", "--backup", "h2", "--mode", "restart")
	p := moveTo(t, b, "h2")
	tell(t, b, "h2", "grow", "g1", "vda", "+16M")
	protectedAfter(t, b, p.Generation)
	writeBlocks(t, b, "h2", "g1", 'B', 32, 64, 1024)
	moveTo(t, b, "h1")

	text := saidOn(t, b, "h1", "! "+mergeCommand+" 2>&1")
	advice := regexp.MustCompile(`extend\s+(\S+)\s+to\s+(\d+)\s+bytes`).FindStringSubmatch(text)
	if advice == nil {
		t.Fatalf("got %q, want the advice to extend the device", text)
	}
	if text := tell(t, b, "h1", "disks"); strings.Contains(text, "corrupt") {
		t.Errorf("got %s, want an intact device, because nothing has written to it", text)
	}
	onHost(t, b, "h1", fmt.Sprintf("lvextend -L %sb %s && %s", advice[2], advice[1], mergeCommand))
	awaitGuest(t, b, "g1 protected", func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Protected })
	onHost(t, b, "h1", runsFrom(lv))
	wantLetters(t, b, lv, 'B', 32*64)
}
