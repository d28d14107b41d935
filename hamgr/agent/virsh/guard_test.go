package virsh

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

const ms = time.Millisecond

func guardOfWeb1() *Guard {
	return new(Watch).Guard(virt.Info{
		Name: "web1", UUID: "0a1b2c3d-0000-4000-8000-00000000000f", Domain: &libvirtxml.Domain{ID: new(7)},
	})
}

// start records a command of a script, which runs for the given time.
func (w *Watch) start(script int, takes time.Duration, args ...string) {
	c := parse(args)
	c.began = time.Now()
	c.runs = func() bool { return time.Since(c.began) < takes }
	w.add(c, script)
}

func TestCheckpointWaitsOnlyForItsOwnGuest(t *testing.T) {
	for domain, want := range map[string]time.Duration{
		"web1": 30 * ms, "7": 30 * ms, "0a1b2c3d-0000-4000-8000-00000000000f": 30 * ms, "0A1B2C3D00004000800000000000000F": 30 * ms,
		"web10": 0, "WEB1": 0, "8": 0, "": 0, "--all": 0,
	} {
		synctest.Test(t, func(t *testing.T) {
			g := guardOfWeb1()
			g.watch.start(1, 30*ms, "domstate", domain)
			g.watch.start(2, time.Hour, "suspend", "db1")
			if got := g.Await(t.Context(), MaxDelay); got != want {
				t.Errorf("virsh domstate %q delayed web1 by %v, want %v", domain, got, want)
			}
		})
	}
}

func TestLongCommandDelaysOnlyItsFirstMoments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := guardOfWeb1()
		g.watch.start(1, time.Hour, "domfsfreeze", "web1")
		time.Sleep(100 * ms)
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		if got := g.Await(cancelled, MaxDelay); got != 0 {
			t.Errorf("a session that has ended waited for %v", got)
		}
		for i, step := range []struct{ limit, want time.Duration }{{0, 0}, {50 * ms, 50 * ms}, {time.Hour, 150 * ms}, {time.Hour, 0}} {
			if got := g.Await(t.Context(), step.limit); got != step.want {
				t.Errorf("step %d waited for %v, want %v", i, got, step.want)
			}
		}
		g.watch.start(1, 0, "list")
		if kept := len(g.watch.commands()); kept != 1 {
			t.Errorf("the watch keeps %d commands, want only the new one", kept)
		}
	})
}

func TestCommandsCostAtMostATenthOfAnyTenSeconds(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			g, random := guardOfWeb1(), rand.New(rand.NewPCG(seed, 0))
			var delayed []time.Time // the start of each delayed millisecond
			for end := time.Now().Add(40 * time.Second); time.Now().Before(end); {
				g.watch.start(random.IntN(1+int(seed)*100), time.Duration(1+random.IntN(20+int(seed)*20))*ms, "dominfo", "web1")
				began := time.Now()
				for i := range g.Await(t.Context(), MaxDelay) / ms {
					delayed = append(delayed, began.Add(i*ms))
				}
				time.Sleep(time.Duration(1+random.IntN(30)) * ms)
			}
			for i := 1000; i < len(delayed); i++ {
				if span := delayed[i].Sub(delayed[i-1000]); span < 10*time.Second {
					t.Fatalf("seed %d: over a second of delay within %v", seed, span)
				}
			}
			if len(delayed) < 2000 {
				t.Errorf("seed %d: only %d ms of delay in 40 s", seed, len(delayed))
			}
		})
	}
}

func TestLoopLeavesRoomForOtherScripts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := guardOfWeb1()
		run := func(script int, verb string) time.Duration {
			g.watch.start(script, 50*ms, verb, "web1")
			waited := g.Await(t.Context(), MaxDelay)
			time.Sleep(50*ms - waited)
			return waited
		}
		for i := range 200 {
			looped := run(1, "domstate")
			if i < 3 && looped != 50*ms || i == 3 && looped != 0 {
				t.Errorf("command %d of the loop delayed a checkpoint by %v", i, looped)
			}
			if i%20 != 19 {
				continue
			}
			if got := run(2, "domstate"); got != 50*ms {
				t.Errorf("a script that asks once a second delayed a checkpoint by %v, want 50ms", got)
			}
		}
	})
}

func TestUrgentCommandsNeedNoBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := guardOfWeb1()
		for i, verb := range []string{"suspend", "dominfo", "domfsthaw", "suspend"} {
			g.watch.start(i, time.Hour, verb, "web1")
			if got := g.Await(t.Context(), MaxDelay); got != MaxDelay {
				t.Errorf("command %d, %s, delayed a checkpoint by %v, want %v", i, verb, got, MaxDelay)
			}
		}
	})
}

func TestGuestWithoutAnIDIsKnownByItsName(t *testing.T) {
	for _, definition := range []*libvirtxml.Domain{nil, {}} {
		g := new(Watch).Guard(virt.Info{Name: "web1", UUID: "0a", Domain: definition})
		if !g.isNamed("web1") || g.isNamed("") {
			t.Errorf("it is named by web1: %t, and by an empty argument: %t", g.isNamed("web1"), g.isNamed(""))
		}
	}
}

func TestLaterCommandDoesNotHideAnEarlierOne(t *testing.T) {
	for verb, want := range map[string]time.Duration{"suspend": 200 * ms, "dominfo": 100 * ms} {
		synctest.Test(t, func(t *testing.T) {
			g := guardOfWeb1()
			g.watch.start(1, 200*ms, "dominfo", "web1")
			g.Await(t.Context(), MaxDelay) // That leaves 100 ms, and nothing for loops.
			g.watch.start(2, 200*ms, verb, "web1")
			g.watch.start(1, 200*ms, "dominfo", "web1")
			if got := g.Await(t.Context(), MaxDelay); got != want {
				t.Errorf("%s beside a loop delayed a checkpoint by %v, want %v", verb, got, want)
			}
		})
	}
}

func TestBudgetRefillsDuringUrgentCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := guardOfWeb1()
		g.watch.start(1, time.Hour, "dominfo", "web1")
		g.Await(t.Context(), MaxDelay)
		g.watch.start(2, time.Hour, "suspend", "web1")
		g.Await(t.Context(), MaxDelay)
		g.watch.start(3, time.Hour, "dominfo", "web1")
		if got, want := g.Await(t.Context(), MaxDelay), MaxDelay*refillPercent/100; got < want-ms || got > want {
			t.Errorf("a command delayed a checkpoint by %v, want the %v that were refilled", got, want)
		}
	})
}
