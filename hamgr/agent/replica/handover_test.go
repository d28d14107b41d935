package replica

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

func TestHandoverNeedsItsBitmapAndUnchangedFiles(t *testing.T) {
	dir := t.TempDir()
	n := node.New(node.Config{RunDir: dir, DataDir: dir, Log: slog.New(slog.DiscardHandler)}, &clustertest.Stub{})
	n.Libvirt = &virt.Host{Images: virt.Images{Own: dir}}
	image := filepath.Join(dir, "vda.raw")
	must(t, os.WriteFile(image, []byte("old"), 0o600))
	files, err := storage.VersionsOf([]string{image})
	must(t, err)
	move, otherMove := wire.HandoverOf("a"), wire.HandoverOf("b")
	must(t, n.HandoverOf("u").Store(node.Handover{Hello: wire.Hello{Session: move.Session}, Files: files}))

	wantUsable := func(want bool, bitmaps ...wire.Moment) {
		t.Helper()
		s := newReplica(New(n, nil), wire.Hello{UUID: "u", Known: bitmaps})
		if got := s.usableHandover() != nil; got != want {
			t.Errorf("with the bitmaps %v: got usable = %v, want %v", bitmaps, got, want)
		}
	}
	wantUsable(true, otherMove, move)
	wantUsable(false, otherMove)
	wantUsable(false)
	must(t, os.WriteFile(image, []byte("changed"), 0o600))
	wantUsable(false, move)
}

// movedAway returns a site whose guest has run from a copy on h2 and has then moved to h1, and the record of that move.
func movedAway(t *testing.T) (*site, node.Handover) {
	c := emptySite(t, core.ModeRestart, t.TempDir())
	path := filepath.Join(c.failOverHere(c.protectWith(1)), "vda.raw")
	c.failOverToH1()
	return c, handoverOf(t, path)
}

func handoverOf(t *testing.T, path string) node.Handover {
	files, err := storage.VersionsOf([]string{path})
	must(t, err)
	return node.Handover{
		Hello: wire.Hello{Session: wire.HandoverOf("x").Session, Disks: vda(64, 1)}, Time: time.Now(),
		Images: map[string]image.Image{"vda": {Path: path, Format: "raw"}}, Files: files,
	}
}

func TestResyncAfterAMove(t *testing.T) {
	overlay := []wire.Disk{{Target: "vda", Size: 64 * unit, Backing: &wire.Image{File: "/shared", Format: "raw"}}}
	for name, test := range map[string]struct {
		disks            []wire.Disk
		bitmap, ownImage bool
		want             protocol.Resync
	}{
		"hamgr's copy":   {vda(64, 1), true, false, protocol.ResyncBitmap},
		"a user's image": {vda(64, 1), true, true, protocol.ResyncChecksum},
		"grown":          {vda(65, 1), true, false, protocol.ResyncChecksum},
		"no bitmap":      {vda(64, 1), false, false, protocol.ResyncChecksum},
		"shared storage": {overlay, true, false, protocol.ResyncFull},
	} {
		t.Run(name, func(t *testing.T) {
			c, h := movedAway(t)
			want := byte('a')
			if test.ownImage {
				path := filepath.Join(t.TempDir(), "own.raw")
				must(t, os.WriteFile(path, bytes.Repeat([]byte{'o'}, storage.Block), 0o600))
				h, want = handoverOf(t, path), 'o'
			}

			must(t, c.node.HandoverOf("u").Store(h))
			var known []wire.Moment
			if test.bitmap {
				known = append(known, h.Moment())
			}

			r := c.openSession("b", test.disks, known...)
			if _, recorded, err := c.node.HandoverOf("u").Load(); r.resync != test.want || recorded == (r.resync == protocol.ResyncBitmap) {
				t.Fatalf("got a %s resync and a record = %t (%v), want %s", r.resync, recorded, err, test.want)
			}
			if r.resync == protocol.ResyncChecksum && test.ownImage {
				missing, err := r.disks.Differ(wire.Sums{Sums: []wire.Sum{wire.SumOf(bytes.Repeat([]byte{want}, storage.Block))}})
				got, readErr := os.ReadFile(r.disks.Path(0))
				if must(t, errors.Join(err, readErr)); missing[0] || got[0] != want {
					t.Errorf("got %q and missing = %t for an unchanged block, want %q", got[0], missing[0], want)
				}
			}
		})
	}
}

// Somebody writes to the image while libvirt is asked whether it is in use.
func TestChangedCopyIsNotDemoted(t *testing.T) {
	c, h := movedAway(t)
	path := h.Images["vda"].Path
	must(t, os.Chtimes(path, time.Time{}, time.Unix(1, 1)))
	if err := newReplica(c.Host, wire.Hello{Domain: "g1", UUID: "u", Disks: vda(64, 1)}).demotePrevious(&h, nil); err == nil {
		t.Error("got no error from the demotion of a changed copy, want one")
	}
	wantRole(t, storage.Inspect(filepath.Dir(path)), storage.RolePrimary)
}

func TestImagesOfAMoveAreComparedWithoutItsBitmap(t *testing.T) {
	c, path := emptySite(t, core.ModeRestart, t.TempDir()), filepath.Join(t.TempDir(), "own.raw")
	must(t, os.WriteFile(path, nil, 0o600))
	must(t, c.node.HandoverOf("u").Store(handoverOf(t, path)))
	r := c.openSession("a", vda(64, 1))
	if r.resync != protocol.ResyncChecksum {
		t.Errorf("got a %s resync, want checksums", r.resync)
	}
	write(t, r)
	c.endSession(r)
	if r = c.openSession("b", vda(64, 1)); r.resync != protocol.ResyncResume {
		t.Errorf("got a %s resync after an interruption, want it continued", r.resync)
	}
}
