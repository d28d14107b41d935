//go:build soak

package testbed

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// onOwnImage starts g1 on h1, and protects it with its replica on h2.
func onOwnImage(t *testing.T, disk image.Disk) (*Bed, *recordClient) {
	t.Helper()
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	onHost(t, b, "h1", "mkdir -p "+SharedStorage)
	r := startOn(t, b, disk)
	tell(t, b, "h1", "protect", "g1", "--mode", "restart", "--backup", "h2")
	return b, r
}

func powerOn(t *testing.T, b *Bed, host string) {
	t.Helper()
	must(t, b.Host(host).Start())
	must(t, b.Host(host).Ready(t.Context()))
	must(t, b.WaitCluster(t.Context()))
}

// stopWithCompleteReplica shuts g1 down.
func stopWithCompleteReplica(t *testing.T, b *Bed) {
	t.Helper()
	tell(t, b, "h3", "stop", "g1", "--force", "--yes")
	awaitOn(t, b, "h3", `hamgr status g1 -o json | grep -q '"complete": *true'`)
}

func TestRenamedGuestReturnsToItsImage(t *testing.T) {
	b, r := onOwnImage(t, image.Disk{Format: "qcow2"})
	defer showOwnImage(t, b)
	moveTo(t, b, "h2")
	r.tell(t)
	stopWithCompleteReplica(t, b)
	onHost(t, b, "h2", "hamgr unprotect g1 && virsh -q domrename g1 shop && virsh -q start shop")
	r.tell(t)

	tell(t, b, "h2", "protect", "shop", "--mode", "restart", "--backup", "h1")
	tell(t, b, "h3", "move", "shop", "h1")
	awaitOn(t, b, "h1", fmt.Sprintf(`[ "$(realpath "$(virsh domblklist shop | awk '$1 == "vda" {print $2}')")" = %s ] && `+
		`hamgr status --check && ! find %s -name 'vda.*' | grep .`, ownQcow2, DiskDir))
	r.tell(t)
	r.check(t)
}

// TestStoppedGuestReturnsAfterItsHostFailed starts a guest from its complete replica, twice. The second time, its image
// has been changed, so it must not be overwritten.
func TestStoppedGuestReturnsAfterItsHostFailed(t *testing.T) {
	const path = SharedStorage + "/g1-off.qcow2" // The other hosts can change it while h1 is down.
	b, r := onOwnImage(t, image.Disk{File: path, Format: "qcow2"})
	defer onHost(t, b, "h3", "rm -f "+path+"*")
	defer showOwnImage(t, b)
	leaveAndReturn := func(whileDown string) {
		t.Helper()
		stopWithCompleteReplica(t, b)
		onHost(t, b, "h1", "sync")
		powerOff(t, b, "h1")
		onHost(t, b, "h3", whileDown)
		awaitOn(t, b, "h3", "hamgr start g1 --timeout 5s || hamgr status g1 | grep -q '^primary *h2'")
		r.tell(t)
		powerOn(t, b, "h1")
		moveTo(t, b, "h1")
	}
	leaveAndReturn("true")
	awaitOwnImage(t, b, path)
	r.check(t)

	leaveAndReturn("touch -d '-1 hour' " + path)
	remedy := "hamgr disks g1 --move " + SharedStorage + " --disk vda"
	awaitOn(t, b, "h1", "! hamgr status --check && hamgr status | tr -s ' \\n' ' ' | grep -q '"+remedy+"'")
	onHost(t, b, "h1", remedy+" && test -f "+path+".hamgr-base")
	awaitOn(t, b, "h1", "hamgr status --check && virsh domblklist g1 | grep -q "+path)
	r.check(t)
}

func TestSharedImageLosesItsNameWhileItsHostIsDown(t *testing.T) {
	const path = SharedStorage + "/g1-down.raw"
	b, r := onOwnImage(t, image.Disk{File: path})
	defer onHost(t, b, "h3", "rm -f "+path+"*")
	defer showOwnImage(t, b)
	onHost(t, b, "h1", "sync")
	r.losesHost(t, protectedNow(t, b))
	awaitOn(t, b, "h3", "! test -e "+path+" && test -f "+path+".hamgr-base")

	powerOn(t, b, "h1")
	moveTo(t, b, "h1")
	awaitOwnImage(t, b, path)
	r.check(t)
}

// TestStoppedGuestLeavesAShare moves a guest whose image is the template of a stopped guest on a third host. Once that
// has gone, a backup is restored under the free name.
func TestStoppedGuestLeavesAShare(t *testing.T) {
	const path, clone = SharedStorage + "/g1-template.raw", "/var/tmp/clone.qcow2"
	b, r := onOwnImage(t, image.Disk{File: path})
	defer onHost(t, b, "h3", "rm -f "+path+"*")
	defer showOwnImage(t, b)
	stopWithCompleteReplica(t, b)
	header := qcow2.Header{ClusterBits: 16, Size: 1 << 20, BackingFile: path, BackingFormat: "raw"}
	onHost(t, b, "h3", fmt.Sprintf(`echo %s | base64 -d >%s && virsh -q define /dev/stdin <<'END'
<domain type="qemu"><name>clone</name><memory>65536</memory><os><type>hvm</type></os><devices><disk type="file" device="disk">
<driver type="qcow2"/><source file="%[2]s"/><target dev="vda"/></disk></devices></domain>
END`, base64.StdEncoding.EncodeToString(header.Bytes()), clone))

	tell(t, b, "h3", "move", "g1", "h2", "--yes")
	awaitOn(t, b, "h1", "grep -q 'cannot lie over.*uses it' /var/log/lab/hamgr.log") // It has given up waiting.
	onHost(t, b, "h3", "test -f "+path+" && virsh -q undefine clone")
	awaitOn(t, b, "h3", "! test -e "+path)

	onHost(t, b, "h3", "rm -f "+path+" && cp "+path+".hamgr-base "+path)
	refusal := saidOn(t, b, "h3", "! hamgr start g1 2>&1")
	wantText(t, "hamgr start", refusal, "--keep-older")
	awaitPhase(t, b, core.Off)
	onHost(t, b, "h3", "rm "+path+" && hamgr start g1")
	r.tell(t)
	r.check(t)
}

// TestGuestHasItsImagesOnOneHost follows a guest from h1 to h3 for good. It has a snapshot, and gets a disk on h2.
func TestGuestHasItsImagesOnOneHost(t *testing.T) {
	const dir, added, moved = "/var/lib/libvirt/images", "/var/lib/libvirt/images/g1-added.raw", "/srv/moved/g1-vda.qcow2"
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	r := startOn(t, b, image.Disk{Format: "qcow2"})
	defer showOwnImage(t, b)
	says := func(host, script string, want ...string) {
		t.Helper()
		got := strings.Join(strings.Fields(saidOn(t, b, host, script+" 2>&1")), " ")
		for _, text := range want {
			if !strings.Contains(got, text) {
				t.Errorf("%s: got %q, want %q in it", script, got, text)
			}
		}
	}
	awaitRetired := func(host, deletable, path string) {
		t.Helper()
		awaitOn(t, b, host, fmt.Sprintf(`hamgr disks | grep -qE '^g1 +%s +set-aside .* %s +%s.hamgr-base' && `+
			`! hamgr disks | tr -s ' \n' ' ' | grep -q '%[3]s.hamgr-base on %[1]s: it is outdated, but the guest can return'`, host, deletable, path))
	}
	onHost(t, b, "h1", "virsh -q snapshot-create-as g1 before")
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	says("h3", "hamgr move g1 h2 --dry-run", "stay on h1 ("+ownQcow2+")", "hamgr disks g1 --move "+dir, "stay on h1 (before)")

	// A disk that is added on another host is brought to the others.
	moveTo(t, b, "h2")
	onHost(t, b, "h2", "truncate -s 16M "+added+" && hamgr solo g1 -- virsh attach-disk g1 "+added+" vdb --subdriver raw --persistent")
	says("h3", "hamgr disks g1", ownQcow2+" on h1")
	moveTo(t, b, "h1")
	remedy := "hamgr disks g1 --move " + dir + " --disk vdb"
	awaitOn(t, b, "h1", "! virsh domblklist g1 | grep -q own.qcow2 && hamgr status | tr -s ' \\n' ' ' | grep -q '"+remedy+"'")
	onHost(t, b, "h1", remedy)
	awaitOn(t, b, "h1", "hamgr status --check")
	awaitRetired("h2", "yes", added)
	r.tell(t)

	// Only one disk is moved, while the former host is down.
	moveTo(t, b, "h3")
	onHost(t, b, "h1", "sync")
	powerOff(t, b, "h1")
	awaitGuest(t, b, "its replica on h2", func(p apiv1.ProtectionStatus) bool { return p.Backup == "h2" && p.Phase == core.Protected })
	says("h2", "hamgr node remove h1 --dry-run", ownQcow2, added, "cannot tell which snapshots")
	onHost(t, b, "h3", "mkdir -m 777 /srv/moved && hamgr disks g1 --move /srv/moved --disk vda")
	powerOn(t, b, "h1")
	awaitRetired("h1", "maybe", ownQcow2)
	awaitRetired("h1", "yes", added)
	moveTo(t, b, "h1")
	onHost(t, b, "h1", "! virsh domblklist g1 | grep -q qcow2 && test -f "+ownQcow2+".hamgr-base && test -f "+added+".hamgr-base")
	r.tell(t)

	// The host with the image is retired.
	says("h1", "hamgr drain h3", "The own images of g1 stay on h3")
	says("h1", "hamgr node remove h3 --dry-run -o json", `"left_behind"`, moved)
	powerOff(t, b, "h3")
	removeHost(t, b, "h1", "h3")
	onHost(t, b, "h1", "hamgr disks g1 -o json >/tmp/disks && ! grep -F "+moved+" /tmp/disks")
	r.check(t)
}

// TestDisksMovedAwayNeedNoComparison moves the disk of a writing guest while its replica is an overlay over its former
// image. That image is then deleted, and the guest fails over to the replica.
func TestDisksMovedAwayNeedNoComparison(t *testing.T) {
	b, r := startOnH1(t, "restart", image.Disk{File: ownQcow2, Format: "qcow2"})
	defer showOwnImage(t, b)
	before := moveTo(t, b, "h2")
	onHost(t, b, "h1", "ls "+DiskDir+"/g1.*/*/vda.own.qcow2")
	r.ask(t, "/disk?writes_per_s=20")
	r.tell(t)

	onHost(t, b, "h2", "mkdir -m 777 /srv/moved && hamgr disks g1 --move /srv/moved --yes")
	await(t, b, "g1 is protected again", func(_ apiv1.Status, p *apiv1.ProtectionStatus) bool {
		return p != nil && p.Generation > before.Generation && p.Phase == core.Protected && p.Stats != nil && p.Stats.Resync != nil
	})
	p := protectedNow(t, b)
	if p.Backup != "h1" || p.Stats.Resync.Method != apiv1.ResyncBitmap {
		t.Fatalf("got the resync %+v to %s, want one by bitmap to h1", p.Stats.Resync, p.Backup)
	}
	awaitOn(t, b, "h1", "hamgr disks | grep -qE '^g1 +h1 +set-aside .* yes +"+ownQcow2+".hamgr-base'")
	onHost(t, b, "h1", "rm "+ownQcow2+".hamgr-base")
	r.tell(t)
	if v := verifyGuest(t, b); !v.Clean() || v.Total == 0 {
		t.Errorf("got %+v, want no mismatch", v)
	}

	r.losesHost(t, p)
	onHost(t, b, "h1", "virsh domblklist g1 | grep -q vda.raw")
}
