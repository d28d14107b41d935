package primary

import (
	"errors"
	"testing"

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
