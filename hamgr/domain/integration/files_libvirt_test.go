package integration

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
)

// TestLibvirtReplicaFiles checks that a guest runs from images of odd size, and that it fails to resume only if QEMU
// cannot write to an image.
func TestLibvirtReplicaFiles(t *testing.T) {
	b := newBench(t)
	before := b.diskGuest("dom-files")
	c := b.copyOf(before.Name)
	b.must(b.h.Destroy(b.ctx, before.Name))
	spec := standby.Spec{XML: before.XML, Disks: map[string]image.Image{}}
	for _, target := range []string{"vda", "sda", "hda"} {
		spec.Disks[target] = image.Image{Path: b.image("new-"+target, 4<<20+512), Format: "raw"}
	}
	b.must(standby.TryBoot(b.ctx, b.h, spec))

	for _, step := range []struct {
		name              string
		locked, suspended bool
		want              string // QEMU's state, or "" if the restore fails
	}{
		{"nothing is wrong", false, false, "running"},
		{"its owner has paused it", false, true, "paused"},
		{"an image is locked", true, false, ""},
		{"both", true, true, "paused"},
	} {
		s, err := standby.Prepare(b.ctx, b.h, spec)
		b.must(err)
		b.fill(s, c)
		other, err := os.Open(spec.Disks["sda"].Path)
		b.must(err)
		if step.locked { // as by qemu-img, which denies writes to others
			b.must(unix.FcntlFlock(other.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 201, Len: 1}))
		}
		if why, err := s.FileObstacle(b.ctx); (why != "") != step.locked || err != nil {
			t.Errorf("%s: got the obstacle %q (%v)", step.name, why, err)
		}

		if step.suspended {
			b.must(s.StaySuspended(b.ctx))
		}
		err = s.Activate(b.ctx, c.restore)
		state, _ := b.h.RunState(b.ctx, s.Name)
		t.Logf("%s: %s, %v, %+v", step.name, state, err, s.Timing)
		if step.want == "" && (err == nil || !strings.Contains(err.Error(), "has locked")) ||
			step.want != "" && (err != nil || state != step.want) {
			t.Errorf("%s: got %v and the state %s, want %q", step.name, err, state, step.want)
		}
		b.must(other.Close())
		b.must(b.h.Destroy(b.ctx, s.Name))
	}
}
