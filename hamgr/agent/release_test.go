package agent

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func TestGuestsThatWaitForARelease(t *testing.T) {
	off := func(reason string) virt.Info { return virt.Info{State: "shut off", Reason: reason} }
	for name, c := range map[string]struct {
		info                    virt.Info
		autostart, wasOff, want bool
	}{
		"running":                            {info: virt.Info{State: "running"}, wasOff: true, want: true},
		"shut down":                          {info: off(virt.ReasonShutDown), autostart: true},
		"crashed":                            {info: off("crashed"), want: true},
		"stopped by force":                   {info: off("destroyed"), autostart: true, wasOff: true},
		"running before the host booted":     {info: off(""), want: true},
		"stopped before the host booted":     {info: off(""), wasOff: true},
		"due to start with the host":         {info: off(""), autostart: true, wasOff: true, want: true},
		"unknown":                            {want: true},
		"unknown, and last seen off":         {wasOff: true},
		"unknown, and possibly due to start": {autostart: true, wasOff: true, want: true},
	} {
		if got := WaitsForRelease(c.info, protocol.Change{Autostart: c.autostart}, c.wasOff); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
