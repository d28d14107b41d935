package guest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestSoloKeepsTheReplicaIfVirshCannotReachTheGuest(t *testing.T) {
	virsh := filepath.Join(t.TempDir(), "virsh")
	check.Must(t, os.Symlink("/bin/false", virsh))
	for _, argv := range [][]string{
		{virsh, "blockresize", "web1", "vda", "1G"},
		{virsh, "-c", "qemu:///system", "blockresize", "--domain=web1"},
		{virsh, "blockresize web1 vda 1G"},
		{virsh, "--connect=qemu+ssh://h3/system", "blockresize", "web1"},
	} {
		n := newNode(t)
		n.Answers["GET /v1/status"] = []any{commandtest.Protection(core.Protected, 1, nil)}
		n.Want(t, command.ExitNotRun, "", "cannot reach", append([]string{"solo", "--url", n.URL, "web1", "--"}, argv...)...)
		if asked := strings.Join(n.Asked, "; "); strings.Contains(asked, "PATCH") {
			t.Errorf("%q: got %s, want no change of the protection", argv, asked)
		}
	}
}
