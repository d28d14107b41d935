package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestSoloKeepsTheReplicaIfVirshCannotReachTheGuest(t *testing.T) {
	virsh := filepath.Join(t.TempDir(), "virsh")
	check.Must(t, os.Symlink("/bin/false", virsh))
	for _, command := range [][]string{
		{virsh, "blockresize", "web1", "vda", "1G"},
		{virsh, "-c", "qemu:///system", "blockresize", "--domain=web1"},
		{virsh, "blockresize web1 vda 1G"},
		{virsh, "--connect=qemu+ssh://h3/system", "blockresize", "web1"},
	} {
		n := newNode(t)
		n.Answers["GET /v1/status"] = []any{protection(core.Protected, 1, nil)}
		n.Want(t, exitNotRun, "", "cannot reach", append([]string{"solo", "--url", n.URL, "web1", "--"}, command...)...)
		if asked := strings.Join(n.Asked, "; "); strings.Contains(asked, "PATCH") {
			t.Errorf("%q: got %s, want no change of the protection", command, asked)
		}
	}
}
