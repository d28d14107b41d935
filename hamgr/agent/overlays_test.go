package agent

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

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

func TestLateMergesFollowOneAnotherOnACalmHost(t *testing.T) {
	const syncEnds, mergeTakes = 91 * time.Second, 20 * time.Second
	for urgent, first := range map[bool]time.Duration{false: 90*time.Second + calmTime, true: mergeEvery} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			start, began := time.Now(), map[string]time.Duration{}
			state := func() core.State {
				s, now := core.State{Protections: map[string]core.Protection{}}, time.Since(start)
				for _, name := range []string{"a", "b", "hopeless", "neighbor"} {
					p := core.Owner{Primary: "h1", Backup: "h2", Phase: core.Protected, Since: start}
					at, merges := began[name]
					if merges {
						p.Generation++
					}
					if merges && now < at+mergeTakes || name == "neighbor" && now < syncEnds {
						p.Phase = core.Syncing
					}
					s.Protections[name] = core.Protection{Owner: p}
				}
				return s
			}
			lateMerger{
				host: "h1", state: state, urgent: func(string) bool { return urgent },
				pending: func() map[string]string { return map[string]string{"a": "", "b": "", "hopeless": ""} },
				begin: func(_ context.Context, name string) bool {
					if _, spent := began[name]; spent || name == "hopeless" {
						return false
					}
					began[name] = time.Since(start)
					return true
				},
			}.run(ctx)
			if want := map[string]time.Duration{"a": first, "b": first + mergeTakes + mergeEvery}; !maps.Equal(began, want) {
				t.Errorf("urgent = %t: got merges at %v, want %v", urgent, began, want)
			}
		})
	}
}
