package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/storageid"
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

func TestWhatTheNextLateMergeWaitsFor(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		change func(p map[string]core.Owner, since time.Duration) // since the first merge began
		want   time.Duration
	}{
		"the first guest's next session": {func(p map[string]core.Owner, since time.Duration) {
			if since >= 10*s {
				p["a"] = core.Owner{Primary: "h1", Phase: core.Protected, Generation: 1}
			}
		}, 10*s + mergeEvery},
		"nothing, if that guest has left": {func(p map[string]core.Owner, _ time.Duration) { delete(p, "a") }, mergeEvery},
		"a sync on its backup host": {func(p map[string]core.Owner, since time.Duration) {
			if delete(p, "a"); since < 20*s {
				p["other"] = core.Owner{Primary: "h3", Backup: "h2", Phase: core.Syncing}
			}
		}, 20 * s},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			began, steady := map[string]time.Time{}, core.Owner{Primary: "h1", Backup: "h2", Phase: core.Protected}
			lateMerger{
				host: "h1", urgent: func(string) bool { return false },
				pending: func() map[string]string { return map[string]string{"a": "", "b": ""} },
				state: func() core.State {
					owners, state := map[string]core.Owner{"a": steady, "b": steady}, core.State{Protections: map[string]core.Protection{}}
					if at, merges := began["a"]; merges {
						c.change(owners, time.Since(at))
					}
					for guest, owner := range owners {
						state.Protections[guest] = core.Protection{Owner: owner}
					}
					return state
				},
				begin: func(_ context.Context, guest string) bool {
					_, spent := began[guest]
					if !spent {
						began[guest] = time.Now()
					}
					return !spent
				},
			}.run(ctx)
			if got := began["b"].Sub(began["a"]); got != c.want {
				t.Errorf("%s: got a wait of %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestWhichGuestsKeepAHostFromBeingCalm(t *testing.T) {
	for name, c := range map[string]struct {
		owner core.Owner
		want  bool
	}{
		"it sends a replica":    {core.Owner{Primary: "h1", Backup: "h2", Phase: core.Syncing}, true},
		"it receives one":       {core.Owner{Primary: "h2", Backup: "h1", Phase: core.Syncing}, true},
		"it restores a guest":   {core.Owner{Primary: "h1", Phase: core.Recovering}, true},
		"a guest is protected":  {core.Owner{Primary: "h1", Backup: "h2", Phase: core.Protected}, false},
		"other hosts sync":      {core.Owner{Primary: "h2", Backup: "h3", Phase: core.Syncing}, false},
		"another host restores": {core.Owner{Primary: "h2", Phase: core.Recovering}, false},
	} {
		s := core.State{Protections: map[string]core.Protection{"g1": {Owner: c.owner}}}
		if got := isSyncing(s, "h1", ""); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestLateMergesAreOnlyForGuestsThatAreProtectedHere(t *testing.T) {
	a := newAgent(t)
	a.node.DiskDir, a.told.Protections = t.TempDir(), map[string]core.Protection{}
	for name, p := range map[string]core.Protection{
		"here":      {Order: core.Order{UUID: "u"}, Owner: core.Owner{Primary: "h1", Phase: core.Protected}},
		"namesake":  {Order: core.Order{UUID: "v"}, Owner: core.Owner{Primary: "h1", Phase: core.Protected}},
		"elsewhere": {Order: core.Order{UUID: "u"}, Owner: core.Owner{Primary: "h2", Phase: core.Protected}},
		"syncing":   {Order: core.Order{UUID: "u"}, Owner: core.Owner{Primary: "h1", Phase: core.Syncing}},
	} {
		a.told.Protections[name] = p
		dir := filepath.Join(a.node.DiskDir, name+".u", "3")
		check.Must(t, errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/vda.own.qcow2", nil, 0o600)))
	}
	if got, want := a.protectedWithOverlays(), map[string]string{"here": "u"}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	if a.beginLateMerge(t.Context(), "here") {
		t.Error("got a merge of a guest without a job")
	}
	a.guests["syncing"] = primary.New(a.node, a.told, a.told.Protections["syncing"], false)
	if a.beginLateMerge(t.Context(), "syncing") {
		t.Error("got a merge that the guest's job has declined")
	}
}

func TestOnlyAShortageOfSpaceHastensALateMerge(t *testing.T) {
	if !onOwnHost(t) {
		return
	}
	check.Must(t, errors.Join(os.MkdirAll("/run/libvirt/qemu", 0o700), // Merges are counted for each QEMU.
		os.WriteFile("/run/libvirt/qemu/web1.pid", fmt.Append(nil, os.Getpid()), 0o600)))
	for short, guest := range map[bool]string{true: "web1", false: "neighbor"} {
		t.Run(guest, func(t *testing.T) {
			l := returnedGuest(t)
			l.protect(func(p *core.Protection) { p.Primary, p.Backup, p.Phase = "h1", "h2", core.Protected })
			a, log := l.a, captureLog(l.a)
			a.told = l.cluster.Current
			a.guests["web1"] = primary.New(a.node, a.told, a.told.Protections["web1"], false)
			l.editImage(func(o *image.Own) { o.Unfit = "it is thin" }) // Each attempt is then logged.
			a.overlaySpace.Store(&overlayAccounts{1: {guests: []string{guest}, growth: 1}})
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), calmTime/2)
				defer cancel()
				_, _ = storageid.Call(ctx, "the overlays in "+a.node.DiskDir, func() (any, error) { // They cannot be counted again.
					<-ctx.Done()
					return nil, ctx.Err()
				})
				a.mergeOverlays(ctx)
				a.work.Wait()
			})
			if got := strings.Count(log.String(), "overlays are not merged now"); (got > 0) != short {
				t.Errorf("got the log %q, want an attempt: %t", log, short)
			}
		})
	}
}
