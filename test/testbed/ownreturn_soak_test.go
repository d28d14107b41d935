//go:build soak

package testbed

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/internal/storageserver"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/volume"
)

const (
	ownQcow2    = "/var/lib/libvirt/images/g1-vda.qcow2"
	ownTemplate = "/var/lib/libvirt/images/g1-template.qcow2"
	queryBlock  = "virsh qemu-monitor-command g1 query-block"

	// linkedQcow2 lies behind a symbolic link, which AppArmor's rules resolve.
	linkedQcow2 = "/srv/images/g1-vda.qcow2"

	// layerOnTemplate gives g1 an image on top of the one that it runs from, and takes an internal snapshot of it.
	layerOnTemplate = "ln -s /var/lib/libvirt/images /srv/images" +
		" && virsh -q snapshot-create-as g1 --disk-only --no-metadata --diskspec vda,file=" + linkedQcow2 +
		" && top=$(" + queryBlock + ` | grep -o 'libvirt-[0-9]*-format' | sort -V | tail -1) && virsh qemu-monitor-command g1 \
'{"execute":"blockdev-snapshot-internal-sync","arguments":{"name":"monday","device":"'$top'"}}' && ` + hasTemplateAndSnapshot
	hasTemplateAndSnapshot = queryBlock + " | grep -F " + ownTemplate + " | grep -q monday"

	// lastingDiskDir survives a power cut of a UML host, unlike its root file system.
	lastingDiskDir = DataDir + "/disks"
	lastingDisks   = "disk_dir: " + lastingDiskDir + "\n"

	mergeCommand = "hamgr disks g1 --merge"
	asksForMerge = "hamgr status | tr -s ' \\n' ' ' | grep -q '" + mergeCommand + "'"

	attachVolumeGroup = `modprobe -a dm_mod loop && { test -e /dev/loop7 || mknod /dev/loop7 b 7 7; } &&
echo 'activation { udev_sync=0 udev_rules=0 } devices { obtain_device_list_from_udev=0 }' >/etc/lvm/lvmlocal.conf &&
losetup /dev/loop7 /var/log/lab/pv`
)

// awaitOwnImage waits until g1 is protected on h1, and has no other disk there than the image at path.
func awaitOwnImage(t *testing.T, b *Bed, path string) {
	t.Helper()
	awaitGuest(t, b, "g1 protected on h1", func(p apiv1.ProtectionStatus) bool {
		return p.Primary == "h1" && p.Phase == core.Protected
	})
	_, _ = b.Run(t.Context(), "h1", "timeout 90 sh -c 'while virsh domblklist g1 | grep -q own.qcow2; do sleep 1; done'") // A merge may be late.
	awaitOn(t, b, "h1", runsFrom(path))
	awaitOn(t, b, "h1", "hamgr disks g1 -o json | grep -q '\"newest\": *\""+path+"\"' && hamgr status --check")
}

// runsFrom returns a shell condition: both definitions of g1 have the image under its name, and g1 has no overlay.
func runsFrom(path string) string {
	return fmt.Sprintf(`virsh domblklist g1 | grep -q ' %s *$' && virsh domblklist --inactive g1 | grep -q ' %[1]s *$' &&
! find %s %s -name 'vda.*' 2>/dev/null | grep .`, path, DiskDir, lastingDiskDir)
}

// moveTo moves g1 to a host, and waits for its next replica.
func moveTo(t *testing.T, b *Bed, host string) apiv1.ProtectionStatus {
	t.Helper()
	before := protectedNow(t, b)
	tell(t, b, "h3", "move", "g1", host, "--yes")
	return protectedAfter(t, b, before.Generation)
}

// showOwnImage logs what has become of g1's image on h1. After a failure, it adds the state of that host.
func showOwnImage(t *testing.T, b *Bed) {
	log, _ := b.DaemonLog("h1")
	for line := range strings.Lines(log) {
		if ownImageEvent.MatchString(line) {
			t.Logf("h1: %.400s", strings.TrimSpace(line))
		}
	}
	if t.Failed() {
		ctx, cancel := context.WithTimeout(t.Context(), b.patience*30*time.Second)
		defer cancel()
		text, err := b.Run(ctx, "h1", "exec 2>&1; virsh domblklist g1; virsh domblklist --inactive g1; cat "+
			DiskDir+"/own/* "+lastingDiskDir+"/own/*; hamgr status; hamgr disks g1; hamgr events | tail -40; "+
			"cat /etc/apparmor.d/libvirt/*.files; dmesg | grep DENIED | tail")
		t.Log(text, err)
	}
}

var ownImageEvent = regexp.MustCompile(`own images|overlay|set.aside|cannot be reused|resync=`)

// ownImageCase is a kind of image on a kind of host.
type ownImageCase struct {
	hosts  Options
	disk   image.Disk
	path   string
	before string // runs on h1 before the guest starts
	after  string // runs once it has started
	boot   string // runs after each boot of h1
	check  string // must succeed in the end

	snapshot string // the file of an external snapshot, unless it can lie beside the image
}

func qcow2OnTemplate(hosts lab.Kind) ownImageCase {
	return ownImageCase{
		hosts: Options{Kind: hosts, Config: slowHosts},
		disk:  image.Disk{File: ownTemplate, Format: "qcow2", SizeMiB: serverDiskMiB},
		path:  linkedQcow2, after: layerOnTemplate, check: hasTemplateAndSnapshot,
	}
}

func TestGuestKeepsItsImage(t *testing.T) { qcow2OnTemplate(lab.Stock).run(t) }

func TestGuestKeepsItsImageWithAppArmor(t *testing.T) {
	c := qcow2OnTemplate(lab.KVM)
	c.check += " && grep -q enforce /proc/$(cat /run/libvirt/qemu/g1.pid)/attr/current"
	c.run(t)
}

func TestGuestKeepsItsLogicalVolume(t *testing.T) {
	const lv = "/dev/vg/g1"
	ownImageCase{
		hosts: Options{Kind: lab.UML, LVM: true, Config: lastingDisks}, path: lv, snapshot: ownQcow2,
		disk:   image.Disk{Source: &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: lv}}},
		before: "truncate -s 200M /var/log/lab/pv && " + attachVolumeGroup + " && vgcreate vg /dev/loop7 && lvcreate -y -n g1 -L 64M vg",
		boot:   attachVolumeGroup + " && vgchange -ay vg", check: "[ $(blockdev --getro " + lv + ") = 0 ]",
	}.run(t)
}

func TestGuestKeepsItsImageOnNFS(t *testing.T) {
	const path = storageserver.Trusting + "/g1.raw"
	ownImageCase{
		hosts: Options{Kind: lab.UML, Config: lastingDisks, Storage: []storageserver.Kind{storageserver.NFS}},
		disk:  image.Disk{File: path, SizeMiB: serverDiskMiB}, path: path,
	}.run(t)
}

// run takes a guest that writes all the time through a rolling reboot and a power cut. It then gets an external snapshot,
// whose writes must outlast a start with virsh.
func (c ownImageCase) run(t *testing.T) {
	c.hosts.Hosts = 3
	b := own(t, c.hosts, 3)
	defer showOwnImage(t, b)
	step := func(text string) { t.Log(time.Now().Format(time.TimeOnly), text) }
	onH1 := func(script string) {
		t.Helper()
		if script != "" {
			onHost(t, b, "h1", script)
		}
	}
	boot := func(host string) {
		t.Helper()
		must(t, b.Host(host).Start())
		must(t, b.Host(host).Ready(t.Context()))
		for _, kind := range c.hosts.Storage {
			must(t, kind.Connect(t.Context(), b.Host(host)))
		}
		if host == "h1" {
			onH1(c.boot)
		}
		must(t, b.WaitCluster(t.Context()))
		if b.kind == lab.UML {
			must(t, b.Check(t.Context()))
		}
	}

	onH1(c.before)
	g := b.g1(128)
	g.Disks = []image.Disk{c.disk}
	must(t, b.Start(t.Context(), "h1", g))
	if b.ownKernels() { // The default rate would use up the CPU of such a host.
		b.askAgain(t, "/disk?writes_per_s=20", new(server.DiskState))
	}
	onH1(c.after)
	step("protect")
	protect := []string{"protect", "g1"}
	if b.kind == lab.UML { // A checkpoint for each record would leave these hosts no time for their heartbeats.
		protect = append(protect, "--epoch", "500ms")
	}
	tell(t, b, "h1", protect...)
	r := b.startRecorder(t)
	r.more(t, 10)

	for _, host := range b.hosts {
		step("reboot " + host)
		tell(t, b, host, "drain", host, "--yes")
		protectedNow(t, b)
		onHost(t, b, host, "sync")
		powerOff(t, b, host)
		boot(host)
		tell(t, b, host, "undrain", host)
		protectedNow(t, b)
	}
	step("balance")
	tell(t, b, "h3", "balance", "--yes")
	awaitOwnImage(t, b, c.path)
	r.more(t, 10)
	r.check(t)

	step("cut the power")
	p := protectedNow(t, b)
	powerOff(t, b, "h1")
	protectedAfter(t, b, p.Generation)
	r.more(t, 10)
	boot("h1")
	step("return")
	moveTo(t, b, "h1")
	awaitOwnImage(t, b, c.path)
	r.more(t, 10)
	r.check(t)
	if v := verifyGuest(t, b, "--rate", "1000"); !v.Clean() {
		t.Errorf("got %+v, want a clean verification", v)
	}

	step("external snapshot")
	snapshot := cmp.Or(c.snapshot, c.path+".tuesday")
	onH1("hamgr solo g1 -- virsh snapshot-create-as g1 tuesday --disk-only --no-metadata --diskspec vda,file=" + snapshot)
	awaitOwnImage(t, b, snapshot)
	r.more(t, 10)

	step("unprotect, boot from the snapshot, and merge it")
	r.Stop()
	tell(t, b, "h1", "unprotect", "g1")
	onH1("virsh -q destroy g1 && virsh -q start g1 && " + runsFrom(snapshot))
	b.askAgain(t, "/disk?writes_per_s=0", new(server.DiskState))
	if b.kind != lab.KVM { // Before 12.1, libvirt's AppArmor profile denies every guest a merge into a file that it started above.
		onH1("virsh blockcommit g1 vda --active --shallow --pivot --wait && " + runsFrom(c.path))
	}
	r.check(t)
	onH1(c.check)
}

// TestRoundTripCopiesNothing moves a guest away and back, lets it boot on its own host, and unprotects it.
func TestRoundTripCopiesNothing(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	r := startOn(t, b, image.Disk{Format: "qcow2"})
	onHost(t, b, "h1", fmt.Sprintf(
		`virsh qemu-monitor-command g1 --hmp 'qemu-io -d virtio-disk0/virtio-backend "write -P 65 150M %dM"'`, unused))
	tell(t, b, "h1", "protect", "g1", "--backup", "h2", "--mode", "restart")

	moveTo(t, b, "h2")
	r.tell(t)
	onHost(t, b, "h1", fmt.Sprintf("! test -r %s && [ $(du -sm %s | cut -f1) -lt %d ]", ownQcow2, DiskDir, unused/4))
	p := moveTo(t, b, "h1")
	awaitOwnImage(t, b, ownQcow2)
	if resync := p.Stats.Resync; resync == nil || resync.Method != apiv1.ResyncBitmap {
		t.Errorf("got the resync %+v after the merge, want one by bitmap", resync)
	}
	r.tell(t)
	if v := verifyGuest(t, b, "--rate", "1000"); !v.Clean() {
		t.Errorf("got %+v, want a clean verification", v)
	}

	r.losesHost(t, moveTo(t, b, "h2")) // Without its backup host, it has no session, and stays on its overlay.
	onHost(t, b, "h1", "virsh -q destroy g1")
	awaitPhase(t, b, core.Off)
	onHost(t, b, "h1", "hamgr start g1 --timeout 5s; virsh domblklist g1 | grep -q own.qcow2")
	r.tell(t)
	wantText(t, "hamgr unprotect", tell(t, b, "h1", "unprotect", "g1"), ownQcow2)
	onHost(t, b, "h1", runsFrom(ownQcow2))
	wantBootFrom(t, r, "h1", ownQcow2)
	nothingLeft(t, b, "h1", "find "+filepath.Dir(ownQcow2)+" "+DiskDir+" -name '*vda*' -not -path "+ownQcow2)
}

// returnToOverlay takes g1 to h2, where it completes a load, and back. It has no backup host then, so its merge begins
// only when h2 is undrained. The function that it returns checks that the image has the writes of that load.
func (l *loadedLab) returnToOverlay(away diskload.Load) (checkImage func(path string)) {
	t, b := l.t, l.Bed
	tell(t, b, "h1", "drain", "h3")
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	moveTo(t, b, "h2")
	written, err := l.guest.Run(t.Context(), away)
	must(t, err)
	tell(t, b, "h1", "drain", "h2", "--wait=false", "--allow-no-replica", "g1", "--yes")
	runsOn(t, b, "h1")
	onHost(t, b, "h1", "virsh domblklist g1 | grep -q own.qcow2")
	return func(path string) { l.wantWrites(written, path) }
}

// TestReturnEndsUnderSteadyWrites has the image and its overlay on the same device. The automatic merge may be given up,
// and the command must then finish it.
func TestReturnEndsUnderSteadyWrites(t *testing.T) {
	const path = slowDir + "/g1.raw"
	onEachDevice(t, func(t *testing.T, speed volume.Speed) {
		l, _ := busyLab(t, path, slowDir)
		b := l.Bed
		defer showOwnImage(t, b)
		for _, host := range b.hosts {
			onHost(t, b, host, "chmod 755 "+slowDir+" && "+PoolScript(filepath.Base(slowDir)))
		}
		checkImage := l.returnToOverlay(diskload.Load{Offset: l.span, Span: 1 << 20, Requests: 256})
		onHost(t, b, "h1", "ls "+slowDir+"/*/vda.*")
		limits := saidOn(t, b, "h1", ownLimits)
		writer := l.writeOn(slowDir, speed)

		tell(t, b, "h1", "undrain", "h2")
		_, err := b.AwaitProtected(t.Context(), "h3", 10*time.Minute) // The sync shares the device with the writer.
		must(t, err)
		if _, err := b.Run(t.Context(), "h1", runsFrom(path)); err != nil {
			t.Logf("the automatic merge was given up; silent for %v so far", writer.Progress().Silence)
			awaitOn(t, b, "h1", asksForMerge)
			onHost(t, b, "h1", mergeCommand)
		}
		onHost(t, b, "h1", runsFrom(path))
		tell(t, b, "h1", "unprotect", "g1")
		wantShortPause(t, l.wantSwitched(writer, path, limits))
		checkImage(path)
	})
}

// TestLongMergeWaitsForItsCommand returns a busy guest to an image that no automatic merge can finish with. The daemon
// dies in the first pause of the command.
func TestLongMergeWaitsForItsCommand(t *testing.T) {
	const path = slowDir + "/g1.raw"
	l, _ := busyLab(t, path, slowDir)
	b := l.Bed
	defer showOwnImage(t, b)

	// QEMU cannot join these 512 blocks, so it needs at least 51 s for them.
	const stride, latency = 128 << 10, 100 * time.Millisecond
	checkImage := l.returnToOverlay(diskload.Load{Span: l.span, Stride: stride, Depth: 16, Requests: int(l.span / stride)})
	limits := saidOn(t, b, "h1", ownLimits)
	l.setSpeed(slowDir, volume.Speed{Latency: latency, Parallel: 1})
	writer := l.run(diskload.Load{Offset: 4096, Stride: stride, Depth: 4})

	tell(t, b, "h1", "undrain", "h2")
	until(t, b, func() error {
		_, err := b.Run(t.Context(), "h1", "grep -q 'overlays.*take too long' /var/log/lab/hamgr.log")
		return err
	})
	l.setSpeed(slowDir, oneSpindle) // The sync reads from the image too.
	protectedNow(t, b)
	awaitOn(t, b, "h1", asksForMerge)
	onHost(t, b, "h1", "! test -r "+path+" && virsh domblklist g1 | grep -q own.qcow2")

	l.killDaemonInPause(mergeCommand)
	awaitOn(t, b, "h1", "hamgr status g1")
	onHost(t, b, "h1", mergeCommand)
	awaitOn(t, b, "h1", runsFrom(path))
	tell(t, b, "h1", "unprotect", "g1")
	l.wantSwitched(writer, path, limits)
	checkImage(path)
}

// TestMergeSurvivesCrashes interrupts merges into a slow image. The guest then starts from its overlay, and is merged.
func TestMergeSurvivesCrashes(t *testing.T) {
	const path = slowDir + "/g1.raw"
	o := Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}
	o.Volumes = append(Volumes(), lab.Volume{Dir: slowDir, Size: 1 << 30, Speed: &volume.Speed{}})
	b := own(t, o, 3)
	onHost(t, b, "h1", "chmod 777 "+slowDir)
	r := startOn(t, b, image.Disk{File: path})
	onHost(t, b, "h1", "sync")
	tell(t, b, "h1", "protect", "g1", "--mode", "restart", "--backup", "h2")

	for _, crash := range []string{"qemu", "power"} {
		moveTo(t, b, "h2")
		r.tell(t)
		onHost(t, b, "h1", "sync")
		onHost(t, b, "h3", "setsid hamgr move g1 h1 </dev/null >/dev/null 2>&1 &")
		onHost(t, b, "h1", "timeout 100 sh -c 'until ls "+DiskDir+"/merges/*.pivoting 2>/dev/null; do sleep 0.005; done'"+
			" && kill -9 $(cat /run/libvirt/qemu/g1.pid)")
		if crash == "power" {
			powerOff(t, b, "h1")
			must(t, b.Host("h1").Start())
			must(t, b.Host("h1").Ready(t.Context()))
		}
		until(t, b, func() error {
			text, err := b.Run(t.Context(), "h1", "virsh domstate g1 | grep -q running || hamgr start g1")
			if strings.Contains(text, "--keep-older") {
				t.Fatalf("got %q after the crash of %s, want a start without a choice", text, crash)
			}
			return err
		})
		awaitOwnImage(t, b, path)
		r.check(t)
	}
}
