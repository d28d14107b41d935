package definition

import (
	"os"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestRecordedSkipsTemporaryFiles checks that a record which is still being written is not mistaken for that of a
// guest.
func TestRecordedSkipsTemporaryFiles(t *testing.T) {
	const uuid = "91f7bba6-26a8-4db2-b6da-0076da0db38f"
	h := &virt.Host{Images: virt.Images{Own: t.TempDir()}}
	must(t, os.Mkdir(recordDir(h), 0o700))
	for _, name := range []string{uuid, "." + uuid + ".new123"} {
		must(t, os.WriteFile(recordDir(h)+"/"+name, nil, 0o600))
	}
	if got, want := Recorded(h), []string{uuid}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
