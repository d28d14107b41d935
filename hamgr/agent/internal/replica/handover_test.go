package replica

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

func TestHandoverNeedsItsBitmapAndUnchangedFiles(t *testing.T) {
	dir := t.TempDir()
	n := node.New(node.Config{RunDir: dir, DataDir: dir, Log: slog.New(slog.DiscardHandler)}, &managers{})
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
