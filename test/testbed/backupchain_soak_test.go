//go:build soak

package testbed

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/release"
	"github.com/hamgr/hamgr/test/qemuimg"
)

// TestReleaseSharesAChain lets this version and the newest release extend one chain of backups in turns, first with the
// release's daemons and then with the current ones. The release restores each backup.
func TestReleaseSharesAChain(t *testing.T) {
	const dir, old, current = "/var/log/lab/chain", "/opt/hamgr/bin/hamgr.old", "hamgr"
	built, err := BuildCommit(t.Context(), release.Newest)
	must(t, err)
	b := own(t, Options{Hosts: 3, Program: built.Program, Config: slowHosts}, 3)
	must(t, exec.Command("cp", built.Program, filepath.Join(b.Out, "bin", filepath.Base(old))).Run())
	installNext(t, b)
	g := b.g1(256)
	g.Disks = []image.Disk{{SizeMiB: 64}}
	must(t, b.Start(t.Context(), "h1", g))
	tell(t, b, "h1", "protect", "g1", "--backup", "h2", "--accept", "clock")
	r := b.startRecorder(t)

	backUp := func(program, want string) {
		t.Helper()
		r.more(t, 5)
		protectedNow(t, b)
		text := saidOn(t, b, "h3", program+" backup g1 "+dir+"/backups --since last --freeze off")
		if !strings.Contains(text, want) || strings.Contains(text, "without a write") {
			t.Fatalf("%s: got\n%s\nwant %q", program, text, want)
		}
		onHost(t, b, "h3", old+" backup verify g1 "+dir+"/backups && "+
			old+" restore g1 "+dir+"/backups --name copy --yes --disks "+dir+"/restored && virsh undefine copy")
		qemuimg.Run(t, b.PathOn("h3", dir),
			`qemu-img compare "$(ls -d backups/g1-* | tail -n 1)/vda.qcow2" restored/*.qcow2 && rm restored/*`)
	}
	const incremental, untracked, tracked = "the changes since", "has not tracked the writes", "the blocks that were written"
	onHost(t, b, "h3", "mkdir -p "+dir+"/restored")
	backUp(current, "is backed up")
	backUp(old, incremental)
	backUp(current, "a host runs an older hamgr")

	generation := protectedNow(t, b).Generation
	for _, host := range b.hosts {
		kill(t, b, host, agent)
		await(t, b, host+" is upgraded", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool { return upgraded(s, host) })
	}
	protectedAfter(t, b, generation)
	backUp(current, untracked)
	backUp(current, tracked)
	backUp(old, incremental)
	backUp(current, untracked)
	backUp(current, tracked)
	backUp(current, tracked)
	r.check(t)
}
