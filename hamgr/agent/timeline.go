package agent

import (
	"context"
	"errors"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// timelineEvery is the interval between two passes when the cluster state does not change.
	timelineEvery = time.Second
	// timelineTimeout limits one pass.
	timelineTimeout = 20 * time.Second
	// withoutClusterAfter is how long a host must lack a lease before it looks for guests that run without hamgr.
	withoutClusterAfter = 3 * time.Second
)

// timelines finds guests that run on this host outside the cluster's control, reports them, and carries out an
// operator's choice between diverged copies. See timeline.go in package core.
type timelines struct {
	node    *node.Node
	libvirt *virt.Host // node.Libvirt is set only after this host has joined

	leasedAt time.Time // when this host last had a lease, or started
	scanned  bool      // the guests that ran when this process started have been examined
	atStart  []string  // UUIDs of those that ran without hamgr then
	lastErr  string
}

// WatchTimelines runs until ctx ends. Start it before the host joins the cluster, which may take indefinitely.
func WatchTimelines(ctx context.Context, n *node.Node, libvirt *virt.Host) {
	t := &timelines{node: n, libvirt: libvirt, leasedAt: time.Now()}
	for range wait.Changes(ctx, n.Cluster.Watch, timelineEvery) {
		t.logOnce(t.pass(ctx, n.Cluster.State()))
	}
}

func (t *timelines) logOnce(err error) {
	text := ""
	if err != nil && !errors.Is(err, context.Canceled) {
		text = err.Error()
	}
	if text != "" && text != t.lastErr {
		t.node.Log.Warn("failed to track guests that ran outside the cluster's control; retrying", "err", err)
	}
	t.lastErr = text
}

func (t *timelines) pass(ctx context.Context, s core.State) error {
	ctx, cancel := context.WithTimeout(ctx, timelineTimeout)
	defer cancel()
	errs := []error{t.detect(ctx, s)}
	if s.Index == 0 {
		return errs[0]
	}

	for _, uuid := range t.node.Releases.UUIDs() {
		errs = append(errs, t.report(ctx, s, uuid))
	}
	for name, p := range t.node.View(s).Own.Protections {
		if p.MustStopOn(t.node.Name) {
			errs = append(errs, t.stop(ctx, name, p))
		}
	}
	return errors.Join(append(errs, node.SaveSecondAddrs(t.node.DataDir, s))...)
}
