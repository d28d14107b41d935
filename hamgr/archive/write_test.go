package archive

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/test/check"
)

func TestFullBackupReadsEachBlockOnce(t *testing.T) {
	const blocks = 2*apiv1.MaxBlocks + 3
	g := newGuest()
	g.disks[0] = make([]byte, blocks*blockSize)
	for block := range blocks {
		g.fill(block, byte(block%251+1))
	}
	b := g.night(t, t.TempDir())
	if got := g.reads.Load(); got != blocks {
		t.Errorf("got %d block reads, want %d", got, blocks)
	}
	wantRestored(t, b, g.disks[0])
}

func TestBackupLeavesAReserve(t *testing.T) {
	dir, g := smallFileSystem(t, "20m"), newGuest()
	first := g.night(t, dir, 0, 1, 2, 3)
	var fs unix.Statfs_t
	check.Must(t, unix.Statfs(dir, &fs))
	// Another full backup would fit, but only by using the reserve of 1 MiB.
	filler := make([]byte, int64(fs.Bavail)*fs.Bsize-1200<<10)
	check.Must(t, os.WriteFile(filepath.Join(dir, "filler"), filler, 0o600))
	if _, err := Write(t.Context(), dir, g.source(), options(nil)); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	wantEntries(t, dir, 2)
	if _, err := chainOf(t, first).ExtractFor(t.Context(), "web 1", asuser.Self, dir, nil, nil); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("restore: got %v, want ENOSPC", err)
	}
	wantEntries(t, dir, 2)
	check.Must(t, chainOf(t, first).CanExtend(dir, MaxChain))
}

func TestBackupOnAChainThatBreaksMeanwhileFails(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	base := g.night(t, dir, 1)
	parent := chainOf(t, g.night(t, dir, 2))
	check.Must(t, os.RemoveAll(base.Dir))
	_, err := Write(t.Context(), dir, g.source(), options(parent))
	wantError(t, "backup", err, "needs the earlier backup "+base.Name())
	wantEntries(t, dir, 1)
}

func TestBackupFollowsOnlyLinksThatTheirOwnerCouldUse(t *testing.T) {
	check.NeedRoot(t)
	home, theirs, private, g := t.TempDir(), t.TempDir(), t.TempDir(), newGuest()
	check.Must(t, errors.Join(os.Symlink(theirs, home+"/own"), os.Symlink(private, home+"/planted")))
	for _, path := range []string{home, theirs, home + "/own", home + "/planted"} {
		check.Must(t, os.Lchown(path, 65534, 65534))
	}

	b := g.night(t, home+"/own", 1)
	_, err := Write(t.Context(), home+"/planted", g.source(), options(nil))
	wantError(t, "backup", err, "may have planted")
	_, err = chainOf(t, b).ExtractFor(t.Context(), "web 1", asuser.Self, home+"/planted", nil, nil)
	wantError(t, "restore", err, "may have planted")
	wantEntries(t, private, 0)
}
