package agent

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

// TestRequestsBeforeRun asks an agent that has not started, as on a host that waits for a leader.
func TestRequestsBeforeRun(t *testing.T) {
	const diskDir = "/dev/null/disks" // Its probe outlives a cancelled check, and must not be able to create it.
	a := New(node.New(node.Config{
		Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), DiskDir: diskDir, MemoryDir: t.TempDir(),
		Log: slog.New(slog.DiscardHandler),
	}, noCluster{}))
	over, cancel := context.WithCancel(t.Context())
	cancel()
	results := a.Check(over)
	for _, name := range []string{"libvirt", "qemu"} {
		if !slices.ContainsFunc(results, func(r apiv1.CheckResult) bool { return r.Name == name && !r.OK }) {
			t.Errorf("got %+v, want a failed check of %s", results, name)
		}
	}

	libvirt, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer libvirt.Close()
	a.Connect(libvirt)
	if guests, err := a.Guests(t.Context()); err != nil || len(guests) == 0 {
		t.Errorf("got %v, %v, want the guests of libvirt's test driver", guests, err)
	}
	if _, err := a.Domain(over, "test", 0); err == nil || !strings.Contains(err.Error(), "has not joined the cluster") {
		t.Errorf("got %v, want an error that blames the cluster and not libvirt", err)
	}
}
