package agent

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/test/check"
)

// runsOpen starts the guest of a state on a host without a lease. Its device has no buffer.
func runsOpen(t *testing.T, s core.State, device string) (*timelines, *clustertest.Stub) {
	b, cluster := newBench(t), &clustertest.Stub{Current: s}
	n, p := b.a.node, s.Protections["released"]
	n.Cluster, n.Releases = cluster, node.NewReleases(n.DataDir)
	b.must(n.Changes.Copied(p))
	b.must(n.Libvirt.Define(t.Context(), guestXML(p.Domain, p.UUID, 65536,
		`<interface type="bridge"><source bridge="br0"/><target dev="`+device+`"/></interface>`)))
	b.must(definition.StartDefined(t.Context(), n.Libvirt, p.Domain, ""))
	return &timelines{node: n, libvirt: n.Libvirt, scanned: true}, cluster
}

// On a busy host, the state with which a pass has begun can be seconds old when the pass reaches a guest.
func TestOnlyAnOutsidersWorkCountsAsARelease(t *testing.T) {
	owned := func(primary string, phase core.Phase, generation uint64) core.State {
		s := protectedOn(primary, oldUUID)
		p := s.Protections["released"]
		p.Phase, p.Generation = phase, generation
		s.Protections["released"] = p
		return s
	}
	ended := func(primary string) core.State {
		return core.State{Index: 2, Ended: map[string]core.Ended{"released": {UUID: oldUUID, Primary: primary}}}
	}
	before := owned("h1", core.Protected, 1)
	for name, c := range map[string]struct {
		now      core.State
		device   string
		released bool
	}{
		"somebody has started it":         {before, "lo", true},
		"the host learns of a failover":   {owned("h3", core.Solo, 2), "lo", true},
		"it was unprotected elsewhere":    {ended("h3"), "lo", true},
		"it has given up its replica":     {owned("h1", core.Solo, 2), "lo", false},
		"its phase has changed":           {owned("h1", core.Syncing, 1), "lo", false},
		"it has a new replica by now":     {owned("h1", core.Protected, 3), "lo", false},
		"it was unprotected here":         {ended("h1"), "lo", false},
		"it has ended here, with its tap": {owned("h3", core.Solo, 2), "hamgr-gone", false},
	} {
		t.Run(name, func(t *testing.T) {
			lines, cluster := runsOpen(t, before, c.device)
			cluster.Current = c.now
			check.Must(t, lines.detect(t.Context(), before))
			if got := lines.node.Releases.Pending(oldUUID); got != c.released {
				t.Errorf("got a release: %t, want %t", got, c.released)
			}
		})
	}
}

func TestCopyIsStoppedOnlyWhileItIsRejected(t *testing.T) {
	for name, rejected := range map[string]bool{"still rejected": true, "it has returned meanwhile": false} {
		t.Run(name, func(t *testing.T) {
			lines, cluster := runsOpen(t, protectedOn("h1", oldUUID), "lo")
			p := cluster.Current.Protections["released"]
			p.Chosen = "h2"
			if rejected {
				cluster.Current.Protections[p.Domain] = p
			}
			check.Must(t, lines.stop(t.Context(), p.Domain, p))
			if _, runs, err := lines.libvirt.Stray(t.Context(), p.Domain); err != nil || runs == rejected {
				t.Errorf("got a running guest: %t (%v), want %t", runs, err, !rejected)
			}
		})
	}
}
