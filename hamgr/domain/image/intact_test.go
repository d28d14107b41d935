package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser/squash"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/inject"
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

// writeHeader makes a file a qcow2 image with a backing file, and keeps its other data.
func writeHeader(t *testing.T, path, backing string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	defer f.Close()
	_, err = f.Write(qcow2.Header{BackingFile: backing, BackingFormat: "qcow2"}.Bytes())
	must(t, err)
}

// guestOnChain returns a running guest whose image has backing files. The chain begins with the base.
func guestOnChain(t *testing.T, backingFiles int) (g stoppedGuest, chain []string) {
	g, dir := newStoppedGuest(t), realTempDir(t)
	for n := range backingFiles + 1 {
		chain = append(chain, fmt.Sprintf("%s/layer%d", dir, n))
		writeData(t, chain[n], byte(n), 0)
		if n > 0 {
			writeHeader(t, chain[n], chain[n-1])
		}
	}
	g.define(`<disk type='file'><driver name='qemu' type='qcow2'/><source file='` + chain[backingFiles] +
		`'/><target dev='vda'/></disk>`)
	g.report(false)
	must(t, AcknowledgeReplaced(t.Context(), g.h, "g1")) // The guest had no record.
	g.isReplaced(g.during(virt.Run{ID: "first"}, true))
	return g, chain
}

func TestTemplateThatOnlyQEMUCanReadIsRecorded(t *testing.T) {
	squash.Run(t, func(share string) {
		// Root stands for the squashed user here, so it gets no rights as the owner of root:qemu 0640.
		ofGroup := squash.Directory(t, share+"/group", 0o777|fs.ModeSetgid) + "/base.raw"
		must(t, os.WriteFile(ofGroup, []byte("data"), 0o040))
		for name, base := range map[string]string{
			"public directory":  squash.File(t, squash.Directory(t, share+"/public", 0o755)+"/base.raw", []byte("data")),
			"private directory": squash.File(t, squash.Directory(t, share+"/private", 0o700)+"/base.raw", []byte("data")),
			"QEMU's group":      ofGroup,
		} {
			must(t, squash.QEMU.Do(func() error { _, err := os.ReadFile(base); return err }))
			top := Image{Path: overlayOn(t, base, share+"/"+name+".qcow2", 0o644), Format: "qcow2"}
			if got := (comparison{diskDir: share + "/own"}).templatesOf(top); len(got) != 1 {
				t.Errorf("%s: got no template, want %s", name, base)
			}
		}
	})
}

func TestChangesBelowTheImageOfAStoppedGuest(t *testing.T) {
	for name, c := range map[string]struct {
		script           string
		sampled, refused bool
	}{
		"touched":                      {"touch -d @1 layer0", true, false},
		"touched before it is sampled": {"touch -d @1 layer0", false, true},
		"erased":                       {"truncate -s 0 layer0; truncate -s 1M layer0; touch -d @1 layer0", true, true},
		"erased before it is sampled":  {"truncate -s 0 layer0; truncate -s 1M layer0; touch -d @1 layer0", false, true},
		"unchanged":                    {"true", false, false},
	} {
		t.Run(name, func(t *testing.T) {
			g, chain := guestOnChain(t, 1)
			must(t, RecordShutdown(t.Context(), g.h, "g1"))
			if sums := g.record().Fingerprints[chain[1]].Templates[chain[0]].Sums; sums != nil {
				t.Error("the shutdown has read the template under the guest's lock")
			}
			if c.sampled {
				g.report(false)
			}
			runBeside(t, chain[0], c.script)
			g.report(false)
			if err := CheckIntact(t.Context(), g.h, "g1"); (err != nil) != c.refused {
				t.Errorf("got %v, want a refusal: %t", err, c.refused)
			}
			if g.isReplaced(g.during(virt.Run{ID: "next"}, true)) {
				t.Error("got a diverged replica at the start, want none")
			}
		})
	}
}

// Deleting an external snapshot commits the middle layer to the base. The guest's data stays the same.
func TestSnapshotCanBeDeletedWhileTheGuestIsOff(t *testing.T) {
	g, chain := guestOnChain(t, 2)
	must(t, RecordShutdown(t.Context(), g.h, "g1"))
	writeData(t, chain[0], 1, 1)
	writeHeader(t, chain[2], chain[0])
	must(t, os.Remove(chain[1]))
	g.report(false)
	must(t, CheckIntact(t.Context(), g.h, "g1"))
}

func TestLostMiddleLayerIsRefused(t *testing.T) {
	for script, refused := range map[string]bool{
		"true":                 false,
		"rm layer0":            true,
		"rm layer1":            true,
		"truncate -s 0 layer1": true,
	} {
		t.Run(script, func(t *testing.T) {
			g, chain := guestOnChain(t, 2)
			must(t, RecordShutdown(t.Context(), g.h, "g1"))
			g.report(false)
			runBeside(t, chain[0], script)

			report := g.report(false)
			must(t, AddDamage(t.Context(), g.h, &report))
			if report.Whole() == refused {
				t.Errorf("got whole = %t, want %t", report.Whole(), !refused)
			}
			if err := CheckIntact(t.Context(), g.h, "g1"); (err != nil) != refused {
				t.Errorf("got %v, want a refusal: %t", err, refused)
			}
		})
	}
}

// Callers allow a few seconds for the whole check, however many disks the guest has.
func TestImagesOfAStoppedGuestAreReadTogether(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		read := storageCalls[unix.SYS_FSYNC]
		read.name = "read"
		storageCalls[unix.SYS_PREAD64], calls.concurrent = read, true

		g, dir := newStoppedGuest(t), realTempDir(t)
		var disks []string
		for _, target := range []string{"vda", "vdb", "vdc"} {
			writeData(t, dir+"/"+target, 1, 0)
			disks = append(disks, strings.Replace(fileDiskXML(dir+"/"+target), "dev='vda'", "dev='"+target+"'", 1))
		}
		g.define(disks...)
		g.report(false)

		var mu sync.Mutex
		begun := map[string]bool{}
		waiting, release := context.WithTimeout(t.Context(), storageid.WorkPatience)
		defer release()
		calls.during(t, func(c inject.Call) unix.Errno {
			if c.Name != "read" || filepath.Dir(c.Path) != dir {
				return 0
			}
			mu.Lock()
			if begun[c.Path] = true; len(begun) == len(disks) {
				release()
			}
			mu.Unlock()
			<-waiting.Done()
			return 0
		}, func() { must(t, CheckIntact(t.Context(), g.h, "g1")) })
		if !errors.Is(waiting.Err(), context.Canceled) {
			t.Error("got one disk's reads after another's, want all disks read at the same time")
		}
	})
}
