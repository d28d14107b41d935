//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// startOnH1 starts a guest with the given disks and one record, and protects it between h1 and h2.
func startOnH1(t *testing.T, mode string, disks ...image.Disk) (*Bed, *recordClient) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	g, r := b.g1(128), &recordClient{Bed: b}
	g.Disks = disks
	must(t, b.Start(t.Context(), "h1", g))
	r.tell(t)
	tell(t, b, "h1", "protect", "g1", "--backup", "h2", "--mode", mode)
	return b, r
}

// goesBackTo checks that the guest has just so many records, and continues from there.
func (r *recordClient) goesBackTo(t *testing.T, records int) {
	t.Helper()
	if got := r.ask(t, "/disk/records").Records; got != records {
		t.Fatalf("got %d records, want %d", got, records)
	}
	r.records = records
	r.check(t)
}

// TestStoredDefinitionsAfterAMove stores the live definition of a guest that has moved in each of libvirt's ways, and starts
// it from that.
func TestStoredDefinitionsAfterAMove(t *testing.T) {
	for _, mode := range []string{"buffer", "restart"} {
		t.Run(mode, func(t *testing.T) {
			b, r := startOnH1(t, mode, image.Disk{File: ownQcow2, Format: "qcow2"})
			awayAndBack := func() {
				moveTo(t, b, "h2")
				moveTo(t, b, "h1")
				awaitOwnImage(t, b, ownQcow2)
				onHost(t, b, "h1", "virsh dumpxml g1 | grep -e -incoming")
			}
			awayAndBack()
			onHost(t, b, "h1", "hamgr solo g1 -- virsh snapshot-create-as g1 solo")
			r.tell(t)
			wantText(t, "the revert", saidOn(t, b, "h1", "hamgr solo g1 -- virsh snapshot-revert g1 solo 2>&1"), "g1 is protected")
			r.goesBackTo(t, 1)

			awayAndBack()
			tell(t, b, "h1", "unprotect", "g1")
			onHost(t, b, "h1", "virsh dumpxml g1 | sed 's,</name>,&<description>edited</description>,' | virsh define /dev/stdin")
			awaitOn(t, b, "h1", "! virsh dumpxml --inactive g1 | grep -e -incoming -e urn:hamgr:standby -e memfd")
			onHost(t, b, "h1", "virsh dumpxml --inactive g1 | grep edited")
			onHost(t, b, "h1", "virsh snapshot-create-as g1 quick && virsh snapshot-revert g1 quick")
			r.goesBackTo(t, 1)
			onHost(t, b, "h1", `[ "$(virsh snapshot-current --name g1) $(virsh snapshot-parent g1 quick)" = "quick solo" ] &&
virsh destroy g1 && virsh start g1`)
			r.goesBackTo(t, 1)
		})
	}
}

// TestCloneBesideACopyIsNotOffered deletes a guest whose clone has its disk in hamgr's directory.
func TestCloneBesideACopyIsNotOffered(t *testing.T) {
	b, _ := startOnH1(t, "restart", image.Disk{Format: "qcow2"})
	moveTo(t, b, "h2")
	dir := strings.TrimSpace(saidOn(t, b, "h2", `dirname $(virsh domblklist g1 | awk '$1 == "vda" {print $2}')`))
	onHost(t, b, "h2", "hamgr stop g1 && cp "+dir+"/vda.raw "+dir+"/vda-clone.raw && hamgr unprotect g1 && virsh undefine g1")
	awaitOn(t, b, "h3", "hamgr disks | grep "+dir+"/vda.raw")
	onHost(t, b, "h3", "! { hamgr status; hamgr disks; } | grep -E '"+dir+"(/?( |$)|/vda-clone)'")
}

// TestRollbackKeepsTheImages rolls a guest back while it is on its images, while it is away, and after an interruption
// between the renames.
func TestRollbackKeepsTheImages(t *testing.T) {
	const raw, rollback = "/var/tmp/g1-data.img", "hamgr rollback g1 /var/tmp/backups --yes 2>&1"
	b, r := startOnH1(t, "restart", image.Disk{File: ownQcow2, Format: "qcow2"}, image.Disk{File: raw})
	defer showOwnImage(t, b)
	order(t, b, "h1", "backup", "g1", "/var/tmp/backups")
	const disks = "virsh dumpxml --inactive g1 | grep -e 'source file' -e '<driver name=.qemu'"
	before := saidOn(t, b, "h1", disks)
	rollBack := func(replaced string) string {
		t.Helper()
		said := saidOn(t, b, "h1", rollback)
		t.Log(said)
		r.goesBackTo(t, 1)
		awaitOn(t, b, "h1", "hamgr status --check")
		onHost(t, b, "h1", "virsh domblklist g1 | grep "+ownQcow2+" && virsh domblklist g1 | grep "+raw+
			" && ! ls /var/tmp /var/lib/libvirt/images | grep -e hamgr-base -e ^g1-2"+
			" && [ $(hamgr disks | grep -c 'replaced .*maybe .*-before-') = "+replaced+" ]")
		return said
	}

	r.tell(t)
	said := rollBack("2")
	if got := saidOn(t, b, "h1", disks); got != before {
		t.Errorf("got the disks\n%s\nwant\n%s", got, before)
	}
	moveTo(t, b, "h2")
	r.tell(t)
	rollBack("4")

	onHost(t, b, "h1", "hamgr stop g1 && mv "+raw+" /var/tmp/renamed")
	rollBack("5")

	_, define, _ := strings.Cut(said, "virsh define")
	define, _, _ = strings.Cut(define, "\n")
	onHost(t, b, "h1", "hamgr stop g1 && virsh define"+define+" && hamgr disks g1 --keep-older && hamgr start g1")
	r.goesBackTo(t, 2)
}
