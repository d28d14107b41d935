package agent

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyOverlaysOfReleasedGuestsAreMerged(t *testing.T) {
	a := newAgent(t)
	a.node.DiskDir = t.TempDir()
	a.told = core.State{
		Protections: map[string]core.Protection{"protected": {}},
		Ended: map[string]core.Ended{
			"released": {UUID: "u1", Primary: "h1"}, "protected": {UUID: "u2", Primary: "h1"},
			"elsewhere": {UUID: "u3", Primary: "h2"}, "copied": {UUID: "u4", Primary: "h1"},
		},
	}
	for _, file := range []string{
		"released.u1/3/vda.qcow2", "protected.u2/3/vda.qcow2", "elsewhere.u3/3/vda.qcow2", "copied.u4/3/vda.raw",
		"unknown/3/vda.qcow2",
	} {
		path := filepath.Join(a.node.DiskDir, file)
		check.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		check.Must(t, os.WriteFile(path, nil, 0o600))
	}

	if got, want := a.releasedWithOverlays(), map[string]string{"released": "u1"}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestMergeFailsOnlyIfLibvirtDoes(t *testing.T) {
	for name, fails := range map[string]bool{"a deleted guest": false, "libvirt fails": true} {
		t.Run(name, func(t *testing.T) {
			a := newBench(t).a
			log := captureLog(a)
			if fails {
				a.node.Libvirt = failingLibvirt(t)
			}
			if err := a.mergeOverlay(t.Context(), "web1", oldUUID, func() {}); (err != nil) != fails {
				t.Errorf("got the error %v, want one: %v", err, fails)
			}
			if warned := log.Len() > 0; warned != fails {
				t.Errorf("got the log %q, want a warning: %v", log, fails)
			}
		})
	}
}
