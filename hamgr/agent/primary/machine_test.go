package primary

import (
	"errors"
	"testing"
	"testing/synctest"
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

func TestLimitOfAHungStart(t *testing.T) {
	for name, c := range map[string]struct {
		phase core.Phase
		gib   uint64
		want  time.Duration
	}{
		"a failover waits":                   {core.Protected, 2, 30 * time.Second},
		"a failover waits for a large guest": {core.Protected, 128, 30 * time.Second},
		"a lost guest":                       {core.Lost, 2, 62 * time.Second},
		"a large lost guest":                 {core.Lost, 128, 188 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var p core.Protection
				p.Domain, p.Phase, p.Memory = "without-a-qemu", c.phase, c.gib<<30
				began := time.Now()
				ctx, cancel := limitStart(t.Context(), p)
				defer cancel()
				<-ctx.Done()
				if got := time.Since(began); got != c.want {
					t.Errorf("the start ended after %v, want %v", got, c.want)
				}
			})
		})
	}
}
