package image

import (
	"os"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser/squash"
	"github.com/hamgr/hamgr/storage/qcow2"
)

func TestTemplateOfAPrivateImageIsRecorded(t *testing.T) {
	squash.Run(t, func(share string) {
		base := squash.File(t, share+"/base.raw", []byte("data"))
		for name, mode := range map[string]os.FileMode{"public": 0o644, "private": 0o600} {
			top := Image{Path: overlayOn(t, base, share+"/"+name+".qcow2", mode), Format: "qcow2"}
			if got := (comparison{diskDir: share + "/own"}).templatesOf(top); len(got) != 1 {
				t.Errorf("%s image: got the templates %v, want %s", name, got, base)
			}
		}
	})
}

func TestStartFromARefusedImageKeepsItsReplica(t *testing.T) {
	for name, script := range map[string]string{
		"erased":      "truncate -s 0 disk; truncate -s 64G disk",
		"overwritten": "dd if=/dev/urandom conv=notrunc bs=1M seek=20 count=1 of=disk",
		"cut short":   "truncate -s 21248K disk",
	} {
		t.Run(name, func(t *testing.T) {
			g, path := guestWithData(t)
			runBeside(t, path, script)
			g.report(false)
			if CheckIntact(t.Context(), g.h, "g1") == nil {
				t.Fatal("got no refusal of a copy")
			}
			if !g.isReplaced(g.during(virt.Run{ID: "next", Started: time.Now()}, true)) {
				t.Error("got a session that overwrites the replica, want the replica kept")
			}
		})
	}
}

func TestImageThatWasOverwrittenCanBePutBack(t *testing.T) {
	for _, restore := range []string{"cp -p old disk", "cp old disk"} {
		t.Run(restore, func(t *testing.T) {
			g, path := guestWithData(t)
			runBeside(t, path, "cp -p disk old; dd if=/dev/urandom conv=notrunc bs=1M seek=20 count=1 of=disk")
			g.report(false)
			runBeside(t, path, restore)
			g.report(false)
			must(t, CheckIntact(t.Context(), g.h, "g1"))
			if g.isReplaced(g.during(virt.Run{ID: "next"}, true)) {
				t.Error("got replaced images, want the guest's own")
			}
		})
	}
}

func TestStartOnAChangedTemplateKeepsTheReplica(t *testing.T) {
	for script, want := range map[string]bool{"touch -d @1 base": false, "echo else >base": true} {
		t.Run(script, func(t *testing.T) {
			g, dir := newStoppedGuest(t), t.TempDir()
			must(t, os.WriteFile(dir+"/base", []byte("data\n"), 0o600))
			top := dir + "/top.qcow2"
			must(t, os.WriteFile(top, qcow2.Header{BackingFile: dir + "/base", BackingFormat: "raw"}.Bytes(), 0o600))
			g.define(`<disk type='file'><driver name='qemu' type='qcow2'/><source file='` + top + `'/><target dev='vda'/></disk>`)
			g.report(false)
			must(t, AcknowledgeReplaced(t.Context(), g.h, "g1")) // The guest had no record.
			runBeside(t, top, script)
			if got := g.isReplaced(g.during(virt.Run{ID: "next"}, true)); got != want {
				t.Errorf("got replaced = %t, want %t", got, want)
			}
		})
	}
}
