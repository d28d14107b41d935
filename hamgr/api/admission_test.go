package api

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/finding"
)

func TestAdmissionDropsNoAnswer(t *testing.T) {
	assessing := func(found finding.List, err error) func(*world) {
		return func(w *world) {
			w.nodes["h2"].server.Host.Assess = func(context.Context, apiv1.GuestNeeds) (finding.List, error) { return found, err }
		}
	}
	broken := errors.New("libvirt is busy")
	for want, prepare := range map[string]func(*world){
		"cannot compare h2 with h1: libvirt is busy": assessing(nil, broken),
		"h2 has a; b; copy it if web1 needs it":      assessing(finding.List{finding.Warn(finding.SetupDiffers, "has a; b")}, nil),
		"h2 cannot take it: it is full":              assessing(finding.List{finding.Block(finding.Memory, "it is full")}, nil),
		"h1 cannot examine the guest's bridges: libvirt is busy": func(w *world) {
			w.nodes["h1"].server.Host.Bridges = func(context.Context, string) ([]apiv1.Bridge, error) { return nil, broken }
		},
		"h2 cannot compare its bridges with those of h1: ": func(w *world) {
			w.nodes["h2"].server.Host.CompareBridges = func(context.Context, apiv1.BridgeCheck) ([]string, error) { return nil, broken }
			w.nodes["h2"].http.Config.Handler = w.nodes["h2"].server.Handler()
		},
	} {
		w := newWorld(t, "h1", "h1", "h2")
		w.nodes["h1"].agent.domains["web1"] = running("web1")
		prepare(w)
		var p apiv1.Protected
		if err := post(t, w.client("h1"), "/v1/protections", apiv1.ProtectRequest{Domain: "web1"}, &p); err != nil {
			p.Warning = err.Error()
		}
		if !strings.Contains(p.Warning, want) {
			t.Errorf("got %q, want %q", p.Warning, want)
		}
	}
}

func TestPoolsAreRecordedOnlyIfAllHostsKnowThem(t *testing.T) {
	for _, upgraded := range []bool{false, true} {
		w := newWorld(t, "h1", "h1", "h2")
		if upgraded {
			w.upgrade(t)
		}
		info := running("web1")
		info.Pools = map[string]uint64{"ssd": 1 << 30}
		w.nodes["h1"].agent.domains["web1"] = info
		p, err := w.client("h1").Protect(t.Context(), apiv1.ProtectRequest{Domain: "web1"}, false)
		if err != nil || (p.Pools != nil) != upgraded {
			t.Errorf("upgraded %v: got the pools %v (%v)", upgraded, p.Pools, err)
		}
	}
}
