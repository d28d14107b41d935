//go:build soak

package testbed

import (
	"encoding/base64"
	"fmt"
	"testing"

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
