package client_test

import (
	"os/exec"
	"regexp"
	"testing"
)

// heavy lists the packages that a client must not import. The libvirt binding needs cgo, and the others are only for
// hosts.
var heavy = regexp.MustCompile(`(?m)^(runtime/cgo|.*(libvirt|raft|ebpf|netlink|prometheus).*|github.com/hamgr/hamgr/hamgr/(api|agent|cluster|domain)(/.*)?)$`)

// TestDependencies checks that importing this package pulls in no hypervisor code.
func TestDependencies(t *testing.T) {
	for _, pkg := range []string{"hamgr/client", "cmd/hamgr-client"} {
		c := exec.CommandContext(t.Context(), "go", "list", "-deps", "github.com/hamgr/hamgr/"+pkg)
		c.Env = append(c.Environ(), "CGO_ENABLED=0")
		list, err := c.Output()
		if err != nil {
			t.Fatal(err)
		}
		if found := heavy.FindAllString(string(list), -1); len(found) > 0 {
			t.Errorf("%s imports %q; types that others need, too, belong to hamgr/apiv1 or hamgr/core", pkg, found)
		}
	}
}
