package diskmirror

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/jobs"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/test/check"
)

// verifyWithoutSaving runs a verification whose backup host cannot save the differing block. It reports whether that
// host was told to mark its replica as failed, which lets it delete the replica.
func verifyWithoutSaving(t *testing.T, n *node.Node, p core.Protection) (condemned bool) {
	n.Host = func(core.Node) hosts.Host {
		return hosts.Host{ReplicaChecksums: func(_ context.Context, _ string, q apiv1.ChecksumRequest) (apiv1.Octets, error) {
			if condemned = condemned || q.Damaged; q.Save != nil {
				return nil, &apiv1.Error{Message: "replaced-blocks has reached its limit of 1024 MiB"}
			}
			return nil, nil
		}}
	}
	v := &Verifier{
		lifetime: t.Context(), node: n, domain: p.Domain, log: n.Log,
		current: func() (*core.Protection, <-chan struct{}) { return &p, nil },
	}
	defer v.runs.Close()

	var progress apiv1.Verification
	progress.Mismatched = 1
	job, err := v.runs.Start(t.Context(), jobs.Spec{}, progress, func(ctx context.Context, job *verifyJob) error {
		run := &verification{job, p, &Mirror{ctx: ctx, exporting: new(sync.Mutex)}, 0}
		job.Cancel(v.saveBlocks(ctx, run, 0, []uint64{1})) // The run goes straight to its end.
		v.run(ctx, run)
		return nil
	})
	check.Must(t, err)
	<-job.Done()
	return condemned
}

// Blocks are saved because the guest's disk may be the damaged one.
func TestBlocksThatCannotBeSavedAreNotDestroyed(t *testing.T) {
	for name, recordable := range map[string]bool{"the copy is set aside": true, "the guest's host cannot record that": false} {
		t.Run(name, func(t *testing.T) {
			const guest = "test" // libvirt's test driver has it
			cluster := clustertest.New(t, "h1", "h2")
			cluster.Protect(core.Order{Domain: guest, UUID: "u", Mode: core.Buffer, Disks: true}, "h1", "h2")
			libvirt, err := virt.Open(t.Context(), "test:///default")
			check.Must(t, err)
			defer libvirt.Close()
			if libvirt.Images.Own = filepath.Join(t.TempDir(), "disks"); !recordable {
				check.Must(t, os.WriteFile(libvirt.Images.Own, nil, 0o600))
			}

			var log strings.Builder
			n := &node.Node{Config: node.Config{Log: slog.New(slog.NewTextHandler(&log, nil))}, Cluster: cluster, Libvirt: libvirt}
			if verifyWithoutSaving(t, n, cluster.Guest(guest)) {
				t.Error("the replica was marked as damaged, although it may have the only right version of the blocks")
			}
			if p := cluster.Guest(guest); (p.Phase == core.Solo) != recordable || p.Mismatch == "" {
				t.Errorf("got the phase %s and the mismatch %q, want an alarm, and solo = %t", p.Phase, p.Mismatch, recordable)
			}
			if strings.Contains(log.String(), "could not replace the replica") == recordable {
				t.Errorf("got the log %q, want a warning only after a failure", &log)
			}
			check.Must(t, libvirt.Destroy(t.Context(), guest)) // It has no QEMU to examine.
			disks, err := image.CheckNewest(t.Context(), libvirt, guest, image.LastRun{}, "h1", false)
			if disks.Replaced != recordable {
				t.Errorf("got %+v (%v), want the next session to keep the copy = %t", disks, err, recordable)
			}
		})
	}
}
