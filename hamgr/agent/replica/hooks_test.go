package replica

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hooks"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

func TestHooksThatIgnoredTheReplicaLearnOfTheTakeover(t *testing.T) {
	previous := hooks.Dir
	t.Cleanup(func() { hooks.Dir = previous })
	for guest, want := range map[string]string{"test": "former\n1 test started\n3 test started\n", "gone": "former\n"} {
		hooks.Dir = t.TempDir()
		calls := filepath.Join(hooks.Dir, "calls")
		must(t, os.Mkdir(filepath.Join(hooks.Dir, "qemu.d"), 0o755))
		const ofGuest = `grep -q "<name>$1<" || exit; : 'state="waiting"' 'started'; `
		for name, script := range map[string]string{"1": ofGuest, "2": "", "3": ofGuest} {
			script = "#!/bin/sh\n" + script + "echo " + name + " $1 $2 >>" + calls + "; [ " + name + " != 1 ]"
			must(t, os.WriteFile(filepath.Join(hooks.Dir, "qemu.d", name), []byte(script), 0o755))
		}

		c, r := protectedSite(t)
		x := c.failOver(r)
		c.apply(core.Command{Kind: core.Restored})
		libvirt, err := virt.Open(t.Context(), "test:///default")
		must(t, err)
		t.Cleanup(func() { libvirt.Close() })
		c.node.Libvirt, c.node.Host = libvirt, func(core.Node) hosts.Host {
			return hosts.Host{Guests: func(context.Context) ([]apiv1.HostGuest, error) {
				return nil, os.WriteFile(calls, []byte("former\n"), 0o600)
			}}
		}

		x.order.Domain = guest
		err = c.callHooks(t.Context(), x.order)
		if got, _ := os.ReadFile(calls); string(got) != want {
			t.Errorf("%s: got the calls %q, want %q", guest, got, want)
		}
		if failed := err != nil && strings.Contains(err.Error(), "qemu.d/1"); failed != (guest == "test") {
			t.Errorf("%s: got %v, want the first hook's error if it was called", guest, err)
		}

		must(t, os.WriteFile(calls, nil, 0o600))
		var log strings.Builder
		stopping, stop := context.WithCancel(t.Context())
		stop() // The next daemon would not call the hooks.
		next := &Host{node: &node.Node{Cluster: c.node.Cluster, Libvirt: libvirt}}
		next.node.Log = slog.New(slog.NewTextHandler(&log, nil))
		next.CallMissedHooks(stopping, []string{guest})
		if logged := strings.Contains(log.String(), "may not know"); logged != (guest == "test") {
			t.Errorf("%s: got the log %q, want a warning if a hook has failed", guest, &log)
		}
		if got, _ := os.ReadFile(calls); "former\n"+string(got) != want {
			t.Errorf("%s: got the calls %q after a crash, want those of %q", guest, got, want)
		}

		must(t, os.WriteFile(calls, nil, 0o600))
		libvirt.Close()
		x.order.Former = ""
		err = c.callHooks(t.Context(), x.order)
		if got, _ := os.ReadFile(calls); err == nil || len(got) > 0 {
			t.Errorf("%s: got the calls %q and %v without libvirt, want only an error", guest, got, err)
		}
	}
}

func TestHookThatMissesATakeoverRaisesAnAlarm(t *testing.T) {
	previous := hooks.Dir
	t.Cleanup(func() { hooks.Dir = previous })
	for script, want := range map[string]bool{`: 'state="waiting"' 'started'`: true, "true": false} {
		hooks.Dir = t.TempDir()
		must(t, os.WriteFile(filepath.Join(hooks.Dir, "qemu"), []byte(script), 0o755))
		c, r := protectedSite(t)
		x := c.failOver(r)
		c.apply(core.Command{Kind: core.Restored})
		libvirt, err := virt.Open(t.Context(), "test:///default")
		must(t, err)
		libvirt.Close()
		c.node.Libvirt, x.guest, x.promotion, x.order.Former = libvirt, &fakeQEMU{}, &promotion{}, ""

		x.settle(time.Now())
		c.work.Wait()
		isAlarm := func(e core.Event) bool { return e.Kind == core.Trouble && strings.Contains(e.Cause, "hooks on h2") }
		if events := c.State().Events; slices.ContainsFunc(events, isAlarm) != want {
			t.Errorf("%s: got the events %+v without libvirt, want an alarm: %t", script, events, want)
		}
	}
}

func TestHooksWaitForThePreviousHost(t *testing.T) {
	copyAndOther := []apiv1.HostGuest{{Domain: "g2", Running: true}, {Domain: "g1", Running: true}}
	for name, c := range map[string]struct {
		runsFor       time.Duration
		down, planned bool
		want          time.Duration
	}{
		"its copy stops":                   {runsFor: 3*formerPoll - 1, want: 3 * formerPoll},
		"its copy stays":                   {runsFor: time.Hour, want: formerWait},
		"it has failed":                    {down: true, want: formerTimeout},
		"it does not respond after a move": {down: true, planned: true, want: formerWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			list := func(ctx context.Context) ([]apiv1.HostGuest, error) {
				if c.down {
					<-ctx.Done()
					return nil, errors.New("no answer")
				}
				guests := slices.Clone(copyAndOther)
				guests[1].Running = time.Since(began) < c.runsFor
				return guests, nil
			}
			p := core.Protection{Order: core.Order{Domain: "g1"}}
			p.HandedOver = c.planned
			awaitFormer(t.Context(), hosts.Host{Guests: list}, p)
			if got := time.Since(began); got != c.want {
				t.Errorf("%s: waited for %v, want %v", name, got, c.want)
			}
		})
	}
}
