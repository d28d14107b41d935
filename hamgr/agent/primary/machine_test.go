package primary

import (
	"errors"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestIsOver: what is over is left alone, and what may run, or may come to run, is ended.
func TestIsOver(t *testing.T) {
	for name, tc := range map[string]struct {
		info virt.Info
		err  error
		over bool
	}{
		"unknown to libvirt": {virt.Info{}, virt.ErrNoDomain, true},
		"shut off":           {virt.Info{State: "shut off"}, nil, true},
		"running":            {virt.Info{State: "running", PID: 1}, nil, false},
		"libvirt is away":    {virt.Info{}, errors.New("libvirtd does not answer"), false},
		"paused":             {virt.Info{State: "paused", PID: 1}, nil, false},
		"asleep":             {virt.Info{State: "suspended by the guest", PID: 1}, nil, false},
		"panicked, and kept": {virt.Info{State: "crashed", PID: 1}, nil, false},
	} {
		if over := isOver(tc.info, tc.err); over != tc.over {
			t.Errorf("%s: over %t", name, over)
		}
	}
}

func TestStartIsShorterWhileAFailoverWaits(t *testing.T) {
	for phase, want := range map[core.Phase]time.Duration{core.Protected: 32 * time.Second, core.Lost: 62 * time.Second} {
		var p core.Protection
		p.Phase, p.Memory = phase, 2<<30
		if got := startTimeout(p); got != want {
			t.Errorf("%s: got %v, want %v", phase, got, want)
		}
	}
}
