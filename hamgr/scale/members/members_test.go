package members

import (
	"context"
	"log/slog"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
)

// button is a host with one guest, which counts the presses of its power button.
type button struct {
	info    virt.Info
	pressed int
	started bool
}

func (b *button) Running(context.Context) ([]string, error)          { return nil, nil }
func (b *button) Inspect(context.Context, string) (virt.Info, error) { return b.info, nil }
func (b *button) StartPrepared(context.Context, string, func(virt.Info) error) error {
	b.started = true
	return nil
}
func (b *button) Shutdown(context.Context, string) error       { b.pressed++; return nil }
func (b *button) AnnounceItself(context.Context, string) error { return nil }

// TestShutDownTwice checks that a restarted guest is asked to shut down immediately, and that a slow guest is not asked
// every second.
func TestShutDownTwice(t *testing.T) {
	b := &button{info: virt.Info{Name: "fw2", UUID: "2"}}
	m := New(node.New(node.Config{Name: "h2", RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, &clustertest.Stub{}))
	m.guests = b
	g := group()
	x := &member{attachedFor: groupFingerprint(g)}
	look := func(state string, phase core.MemberPhase, want int) {
		t.Helper()
		b.info.State, g.Members[1].Phase = state, phase
		c := reconciler{Members: m, g: g, number: 1, role: active}
		if err := c.reconcile(t.Context(), x); err != nil || b.pressed != want {
			t.Errorf("%s, %s: asked %d times, want %d, %v", phase, state, b.pressed, want, err)
		}
	}
	look("running", core.MemberStopping, 1)
	look("running", core.MemberStopping, 1)
	look("shut off", core.MemberStopping, 1)
	look("running", core.MemberStopping, 2)
}

// other is a host on which fw2 is defined, and possibly running.
type other struct {
	runs bool
}

func (o other) Domain(context.Context, string, uint64) (apiv1.DomainInfo, error) {
	return apiv1.DomainInfo{UUID: "2", Running: o.runs}, nil
}

// TestRunsElsewhere checks that a member that was moved to another host is not started a second time.
func TestRunsElsewhere(t *testing.T) {
	for _, moved := range []bool{true, false} {
		b := &button{info: virt.Info{Name: "fw2", UUID: "2", State: "shut off"}}
		m := New(node.New(node.Config{Name: "h2", RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
			Host: func(n core.Node) hosts.Host {
				return hoststest.Local(other{runs: moved && n.Name == "h3"})
			}}, &clustertest.Stub{}))
		m.guests = b
		g := group()
		g.Members[1].Phase = core.MemberStarting
		s := core.State{Nodes: map[string]core.Node{"h2": {Name: "h2"}, "h3": {Name: "h3"}}}
		c := reconciler{Members: m, s: s, g: g, number: 1, role: active}
		err := c.reconcile(t.Context(), &member{attachedFor: groupFingerprint(g)})
		if err != nil || b.started == moved {
			t.Errorf("moved %v: got started = %v, %v, want a start only if the member was not moved",
				moved, b.started, err)
		}
	}
}
