package diskmirror

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestImageChangedBehindItsModificationTime(t *testing.T) {
	for name, c := range map[string]struct{ changed, off, certain bool }{
		"untouched":              {changed: false, off: true, certain: true},
		"changed while off":      {changed: true, off: true, certain: false},
		"relabelled for a start": {changed: true, off: false, certain: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := &node.Node{Config: node.Config{DataDir: t.TempDir()}}
			o := core.Protection{Order: core.Order{UUID: "u"}}
			path, written := filepath.Join(t.TempDir(), "vda.raw"), time.Unix(1000, 0)
			write := func() {
				check.Must(t, os.WriteFile(path, []byte("data"), 0o600))
				check.Must(t, os.Chtimes(path, written, written))
			}
			ctime := func() syscall.Timespec {
				var st syscall.Stat_t
				check.Must(t, syscall.Stat(path, &st))
				return st.Ctim
			}
			write()
			check.Must(t, imagesNote{Images: []imageStat{imageAt("vda", path)}, Certain: true}.save(n, o.UUID))
			check.Must(t, WatchImages(n, o, func() bool { return true }))
			if before := ctime(); c.changed {
				check.Until(t, "the ctime changes", func() bool {
					write()
					return ctime() != before
				})
			}
			check.Must(t, WatchImages(n, o, func() bool { return c.off }))
			if note, ok := takeImagesNote(n, o.UUID); !ok || note.Certain != c.certain {
				t.Errorf("got %+v, want a note that is certain: %v", note, c.certain)
			}
			if _, ok := takeImagesNote(n, o.UUID); ok {
				t.Error("got the note twice, want it once")
			}
		})
	}
}
