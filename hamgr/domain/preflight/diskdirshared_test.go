package preflight

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/image"
)

func TestDiskDirMustNotBeShared(t *testing.T) {
	dir := t.TempDir()
	var stat unix.Statfs_t
	must(t, unix.Statfs(dir, &stat))
	defer func(was map[uint32]string) { image.SharedFileSystems = was }(image.SharedFileSystems)
	image.SharedFileSystems = map[uint32]string{uint32(stat.Type): "NFS"}
	list, err := CheckDiskDir(t.Context(), dir, "", []image.Disk{{}})
	if err != nil || len(list) != 1 || !strings.Contains(list[0].Message, "is on shared storage (NFS)") {
		t.Errorf("got %q (%v), want a refusal of the share", list, err)
	}
}
