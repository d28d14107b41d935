//go:build soak

package testbed

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// TestSnapshotRevertIsKept reverts a guest to a snapshot that it took before it moved away and back to its own image.
func TestSnapshotRevertIsKept(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
	g, r := b.g1(128), &recordClient{Bed: b}
	g.Disks = []image.Disk{{Format: "qcow2"}}
	must(t, b.Start(t.Context(), "h1", g))
	r.tell(t)
	onHost(t, b, "h1", "virsh snapshot-create-as g1 before")
	const warning = "snapshots of g1 stay on h1"
	wantText(t, "protect", saidOn(t, b, "h3", "hamgr protect g1 --backup h2 2>&1"), warning)
	wantText(t, "move", saidOn(t, b, "h3", "hamgr move g1 2>&1"), warning)
	r.tell(t)
	protectedNow(t, b)
	order(t, b, "h3", "move", "g1")
	protectedNow(t, b)
	onHost(t, b, "h1", "hamgr solo g1 -- virsh snapshot-revert g1 before")
	protectedNow(t, b)
	if advice := tell(t, b, "h3", "disks", "g1"); strings.Contains(advice, "--keep-older") || strings.Contains(advice, "--use-newest") {
		t.Errorf("got this advice, want no choice between images:\n%s", advice)
	}
	order(t, b, "h3", "verify", "g1")
	if got := r.ask(t, "/disk/records").Records; got != 1 {
		t.Errorf("got %d records, want the snapshot's 1", got)
	}
}
