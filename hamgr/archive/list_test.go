package archive

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// TestUnsearchableDirectoryMayBeABackup checks that a failed lookup does not rule a directory out. It could be a renamed
// backup whose parent prune must keep. A link to itself makes every lookup fail, also for root.
func TestUnsearchableDirectoryMayBeABackup(t *testing.T) {
	for name, want := range map[string]bool{"before-upgrade": true, "lost+found": false} {
		dir := filepath.Join(t.TempDir(), name)
		check.Must(t, os.Symlink(name, dir))
		if got := mayBeBackupOf(dir, "web1"); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	if mayBeBackupOf(t.TempDir(), "web1") {
		t.Error("an empty directory: got true, want false")
	}
}
