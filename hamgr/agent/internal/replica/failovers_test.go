package replica

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestRestoreIsRecorded(t *testing.T) {
	c := newCluster(t, true)
	c.protect()
	c.apply(core.Command{Kind: core.FailOver, Cause: "no heartbeat from h1 for 141ms; suspected by 2 of 3 managers"})
	c.reconcile()
	var list []apiv1.Failover
	check.Until(t, "the failover is recorded", func() bool {
		list, _ = c.Failovers("g1")
		return len(list) > 0
	})

	if f := list[0]; f.From != "h1" || f.To != "h2" || !strings.HasPrefix(f.Result, "restored epoch 1 ") {
		t.Errorf("got %+v, want a failover from h1 to h2 at epoch 1", f)
	}
	var got []string
	for _, m := range list[0].Moments {
		got = append(got, m.What)
	}

	if want := []string{apiv1.LastHeartbeat, apiv1.Decided, apiv1.Received, apiv1.Loaded, apiv1.Running}; !slices.Equal(got, want) {
		t.Errorf("got the steps %q, want %q", got, want)
	}
}

// TestFailoverHistory checks that the newest records survive a restart, and that a damaged file is replaced.
func TestFailoverHistory(t *testing.T) {
	n := &node.Node{Config: node.Config{DataDir: t.TempDir()}}
	of := func(domain string) []apiv1.Failover {
		t.Helper()
		list, err := New(n, nil).Failovers(domain)
		must(t, err)
		return list
	}
	if list := of("web1"); len(list) != 0 {
		t.Errorf("got %+v, want no failovers", list)
	}

	s := &New(n, nil).history
	for n := range uint64(failoversKept + 1) {
		domain := "web1"
		if n%2 == 0 {
			domain = "db1"
		}
		must(t, s.add(apiv1.Failover{Domain: domain, Generation: n}))
	}

	if list := of("db1"); len(list) != failoversKept/2 || list[0].Generation != 2 {
		t.Errorf("got %d failovers from %+v on, want %d from generation 2", len(list), list[0], failoversKept/2)
	}
	must(t, os.WriteFile(string(s.Record), []byte("[{"), 0o600))
	must(t, s.add(apiv1.Failover{Domain: "web1", Generation: 9}))
	if list := of("web1"); len(list) != 1 || list[0].Generation != 9 {
		t.Errorf("got %+v, want only generation 9", list)
	}
}
