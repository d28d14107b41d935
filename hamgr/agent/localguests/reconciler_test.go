package localguests

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

const (
	running = "running"
	off     = "shut off"
	asleep  = "suspended by the guest"
)

// situation is something that the Reconciler has to correct or report about one guest.
type situation struct {
	arrange func(w *world, name string)
	done    func(w *world, g guest) bool
	// needs are the calls without which it cannot be done.
	needs []string
}

func withAutostart(p *core.Protection) { p.Autostart = true }

func reports(kind core.Kind) func(*world, guest) bool {
	return func(w *world, _ guest) bool { return w.told(kind) }
}

var olderDisks = apiv1.GuestDisks{Disks: []apiv1.DiskFile{{Target: "vda", Newest: "/new", Defined: "/old"}}}

var situations = map[string]situation{
	"unprotected while the daemon was down": {
		func(w *world, name string) {
			w.define(name, guest{state: running, blocked: true, bitmaps: true})
			w.unprotect(name, core.Ended{Primary: "h1"})
			w.Adopt(name)
		},
		func(_ *world, g guest) bool { return !g.blocked && !g.bitmaps && g.state == running },
		[]string{"Inspect", "IsBlocked", "Unblock"},
	},
	"failed over while the daemon was down": {
		func(w *world, name string) {
			w.define(name, guest{state: running, blocked: true})
			w.protect(name, "h2", core.Solo)
			w.Adopt(name)
		},
		func(_ *world, g guest) bool { return g.state == off && g.blocked && g.cut },
		[]string{"Inspect", "IsBlocked", "Destroy"},
	},
	"duplicate": {
		func(w *world, name string) {
			w.define(name, guest{state: running})
			w.protect(name, "h2", core.Protected)
		},
		func(w *world, g guest) bool { return g.isolated && g.state == running && w.told(core.CopyFound) },
		[]string{"List", "IsolatedGuests", "Stray", "Isolate", "Propose"},
	},
	"duplicate on the previous primary": {
		func(w *world, name string) {
			w.define(name, guest{state: running, job: true})
			w.protect(name, "h2", core.Recovering, func(p *core.Protection) { p.Former = "h1" })
		},
		func(_ *world, g guest) bool { return g.isolated },
		[]string{"Inspect", "IsBlocked", "Stray", "Isolate"},
	},
	"duplicate has stopped": {
		func(w *world, name string) {
			w.define(name, guest{state: "waiting"})
			w.protect(name, "h2", core.Protected, func(p *core.Protection) { p.Copies = []string{"h1"} })
		},
		reports(core.CopyGone), []string{"Stray", "Propose"},
	},
	"duplicate has become the guest": {
		func(w *world, name string) {
			w.define(name, guest{state: running, isolated: true})
			w.protect(name, "h1", core.Syncing)
		},
		func(_ *world, g guest) bool { return !g.isolated }, []string{"Reconnect"},
	},
	"autostart of another host's guest": {
		func(w *world, name string) {
			w.define(name, guest{state: off, autostart: true})
			w.protect(name, "h2", core.Protected)
		},
		func(_ *world, g guest) bool { return !g.autostart }, []string{"SetAutostart"},
	},
	"autostart after the protection": {
		func(w *world, name string) {
			w.define(name, guest{state: running})
			w.unprotect(name, core.Ended{Primary: "h1", Autostart: true})
		},
		func(w *world, _ guest) bool { return w.told(core.AutostartRestored) }, []string{"SetAutostart", "Propose"},
	},
	"suspended": {
		func(w *world, name string) {
			w.define(name, guest{state: "paused", pauseReason: virt.PausedByUser})
			w.protect(name, "h1", core.Solo)
		},
		reports(core.Suspended), []string{"IsPaused", "Propose"},
	},
	"paused by a full disk": {
		func(w *world, name string) {
			w.define(name, guest{state: "paused", pauseReason: virt.PausedByDiskError})
			w.protect(name, "h1", core.Solo)
		},
		func(w *world, g guest) bool { return g.pauseReason == "" && !w.told(core.Suspended) },
		[]string{"IsPaused", "Resume"},
	},
	"lost with its host": {
		func(w *world, name string) {
			w.define(name, guest{state: off})
			w.protect(name, "h1", core.Lost)
		},
		reports(core.HostBooted), []string{"Inspect", "Propose"},
	},
	"off when its host boots": {
		func(w *world, name string) {
			w.define(name, guest{state: off})
			w.protect(name, "h1", core.Off, withAutostart)
		},
		func(w *world, g guest) bool { return g.watched && w.told(core.HostBooted) },
		[]string{"Inspect", "WatchImages", "Propose"},
	},
	"started while off": {
		func(w *world, name string) {
			w.define(name, guest{state: running})
			w.protect(name, "h1", core.Off)
		},
		func(w *world, g guest) bool { return g.tracked && w.told(core.Started) }, []string{"Inspect", "Propose"},
	},
	"changed while off": {
		func(w *world, name string) {
			w.define(name, guest{state: off, disksChanged: true})
			w.protect(name, "h1", core.Off, func(p *core.Protection) { p.Spare.Complete = true })
		},
		reports(core.SpareFound), []string{"Inspect", "Propose"},
	},
	"undefined while off": {
		func(w *world, name string) { w.protect(name, "h1", core.Off) },
		reports(core.Unprotect), []string{"Inspect", "Propose"},
	},
	"defined here, protected elsewhere": {
		func(w *world, name string) {
			w.define(name, guest{state: off})
			w.protect(name, "h2", core.Solo)
		},
		func(_ *world, g guest) bool { return g.labelled }, []string{"List", "LabelDefinition"},
	},
	"protected here": {
		func(w *world, name string) {
			w.define(name, guest{state: running, labelled: true})
			w.protect(name, "h1", core.Protected)
		},
		func(_ *world, g guest) bool { return g.recorded && g.optionsUsed && !g.labelled },
		[]string{"RecordDefinition", "ForgetRestoredOptions"},
	},
	"unprotected elsewhere": {
		func(w *world, name string) {
			w.define(name, guest{state: off, reason: "destroyed", recorded: true})
			w.unprotect(name, core.Ended{Primary: "h2"})
		},
		func(_ *world, g guest) bool { return g.state == "" }, []string{"Inspect", "Ping", "Undefine"},
	},
	"unprotected here": {
		func(w *world, name string) {
			w.define(name, guest{state: off, recorded: true})
			w.unprotect(name, core.Ended{Primary: "h1"})
		},
		func(_ *world, g guest) bool { return g.state == off && !g.recorded }, []string{"ForgetDefinition"},
	},
	"recorded, but deleted": {
		func(w *world, name string) {
			w.edit(func() { w.orphans = []string{name} })
			w.unprotect(name, core.Ended{Primary: "h1"})
		},
		func(w *world, _ guest) bool { return len(w.host.RecordedDefinitions()) == 0 }, []string{"CleanUpDefinition"},
	},
	"interrupted failover": {
		func(w *world, name string) {
			w.define(name, guest{state: off, disks: olderDisks})
			w.protect(name, "h1", core.Lost)
		},
		func(w *world, g guest) bool { return g.repaired || w.told(core.DisksOlder) }, []string{"CompleteTakeover"},
	},
	"outdated disks": {
		func(w *world, name string) {
			w.define(name, guest{state: running, disks: olderDisks})
			w.protect(name, "h1", core.Protected)
		},
		reports(core.DisksOlder), []string{"CheckNewest", "Propose"},
	},
	"replaced disks": {
		func(w *world, name string) {
			w.define(name, guest{state: running, disks: apiv1.GuestDisks{Replaced: true}})
			w.protect(name, "h1", core.Protected)
		},
		func(_ *world, g guest) bool { return !g.disks.Replaced }, []string{"Propose", "AcknowledgeReplaced"},
	},
}

// callFor returns the name of a method's call about a guest.
func callFor(method, name string) string {
	if method == "List" || method == "IsolatedGuests" {
		return method
	}
	return method + " " + name
}

// methodsOf returns the methods that the Reconciler calls to resolve a situation without faults.
func methodsOf(t *testing.T, s situation) (methods []string) {
	inWorld(t, func(w *world) {
		s.arrange(w, "web1")
		w.pass(2 * roundInterval)
		if g := w.guest("web1"); !s.done(w, g) {
			w.t.Fatalf("got %+v after two rounds, want the work done", g)
		}
		w.wantLogged("retrying", false)
		methods = w.methods()
	})
	return methods
}

func TestFailedCallsAreRetried(t *testing.T) {
	for name, s := range situations {
		for _, method := range s.needs {
			t.Run(name+"/"+method, func(t *testing.T) {
				inWorld(t, func(w *world) {
					w.fail(callFor(method, "web1"), errInjected)
					s.arrange(w, "web1")
					w.pass(30 * time.Second)
					if g := w.guest("web1"); s.done(w, g) {
						w.t.Errorf("got %+v while the call fails, want the work left undone", g)
					}
					if warned := strings.Contains(w.logged(), errInjected.Error()); warned != (method != "Ping") {
						w.t.Errorf("got the log %q, want a warning unless a host is unreachable", w.logged())
					}

					w.heal()
					w.pass(diskCheckInterval + roundInterval)
					if g := w.guest("web1"); !s.done(w, g) {
						w.t.Errorf("got %+v after the call has recovered, want the work done", g)
					}
				})
			})
		}
	}
}

// Each call hangs in turn, for more guests than a limited task has slots.
func TestHungGuestsDoNotDelayIsolation(t *testing.T) {
	for name, s := range situations {
		t.Run(name, func(t *testing.T) {
			for _, method := range methodsOf(t, s) {
				inWorld(t, func(w *world) {
					for i := range 2 * qemuSlots {
						w.hang(callFor(method, fmt.Sprint("hung", i)))
						s.arrange(w, fmt.Sprint("hung", i))
					}
					w.protect("announced", "h2", core.Protected)
					w.protect("silent", "h2", core.Protected)
					w.pass(3 * roundInterval)

					w.define("announced", guest{state: running})
					w.emit(virt.EventStarted, "announced")
					if !w.guest("announced").isolated {
						w.t.Errorf("%s hangs: got a connected duplicate after its event, want it isolated", method)
					}

					w.define("silent", guest{state: running})
					w.pass(roundInterval)
					if canList := callFor(method, "") != method; canList && !w.guest("silent").isolated {
						w.t.Errorf("%s hangs: got a connected duplicate after a round, want it isolated", method)
					}
				})
			}
		})
	}
}

func TestOneHungGuestDelaysNoOtherWork(t *testing.T) {
	for name, s := range situations {
		t.Run(name, func(t *testing.T) {
			for _, method := range methodsOf(t, s) {
				if callFor(method, "") == method || method == "CleanUpDefinition" { // These calls involve no QEMU.
					continue
				}
				inWorld(t, func(w *world) {
					w.hang(callFor(method, "hung"))
					s.arrange(w, "hung")
					w.pass(3 * roundInterval)

					s.arrange(w, "web1")
					w.pass(2 * roundInterval)
					if g := w.guest("web1"); !s.done(w, g) {
						w.t.Errorf("%s hangs: got %+v, want the work done", method, g)
					}
				})
			}
		})
	}
}

func TestEventsStartARound(t *testing.T) {
	inWorld(t, func(w *world) {
		w.emit(virt.EventDefined, "web1")
		if got := w.count("List"); got != 0 {
			w.t.Errorf("got %d listings without any protection, want none", got)
		}

		situations["autostart of another host's guest"].arrange(w, "web1")
		w.emit(virt.EventDefined, "web1")
		if w.guest("web1").autostart {
			w.t.Error("got autostart on after the event, want it off")
		}
	})
}

func TestRunWaitsForItsWork(t *testing.T) {
	for name, call := range map[string]string{"a round": "List", "a task": "IsPaused web1"} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.hang(call)
				situations["suspended"].arrange(w, "web1")
				w.pass(roundInterval)

				w.stop()
				w.pass(time.Minute)
				if w.stopped.Load() {
					w.t.Error("got a Run that has returned during a call, want it to wait")
				}
				w.heal()
				w.pass(0)
				if !w.stopped.Load() {
					w.t.Error("got a Run that still waits, want it to have returned")
				}
			})
		})
	}
}

func TestGuestIsIdleOnlyWithoutPendingWork(t *testing.T) {
	for name, c := range map[string]struct {
		arrange func(*world)
		want    bool
	}{
		"nothing is pending":   {arrange: func(*world) {}, want: true},
		"the state is unknown": {arrange: func(w *world) { w.edit(func() { w.state.Index = 0 }) }},
		"it has a job":         {arrange: func(w *world) { w.define("web1", guest{state: running, job: true}) }},
		"it may have a leftover": {arrange: func(w *world) {
			w.fail("Inspect web1", errInjected)
			w.Adopt("web1")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				c.arrange(w)
				if got := w.idle("web1"); got != c.want {
					w.t.Errorf("got idle = %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestRoundsIgnoreTheGuestsOfOtherHosts(t *testing.T) {
	inWorld(t, func(w *world) {
		var asked atomic.Int64 // Each task asks for the state.
		w.edit(func() {
			w.agent.State = func() core.State {
				asked.Add(1)
				return w.State()
			}
		})
		perRound := func() int64 {
			asked.Store(0)
			w.pass(diskCheckInterval)
			return asked.Load()
		}
		w.define("own", guest{state: running, job: true})
		w.protect("own", "h1", core.Protected)
		alone := perRound()

		for i := range 100 {
			w.protect(fmt.Sprint("g", i), "h2", core.Protected)
			w.unprotect(fmt.Sprint("ended", i), core.Ended{Primary: "h2"})
		}
		if got := perRound(); got > alone {
			t.Errorf("the rounds read the state %d times with guests on other hosts, and %d times without", got, alone)
		}
	})
}

func TestNarrowKeepsTheProtectionOfAUUID(t *testing.T) {
	s := core.State{Protections: map[string]core.Protection{
		"g1": {Order: core.Order{UUID: "u1"}}, "renamed": {Order: core.Order{UUID: "u2"}},
	}}
	if got := narrow(s, "g1", "u1").Protections; len(got) != 1 || got["g1"].UUID != "u1" {
		t.Errorf("got %v, want only g1", got)
	}
	if got := narrow(s, "g1", "u2").Protections; got["renamed"].UUID != "u2" {
		t.Errorf("got %v, want the renamed guest among them", got)
	}
}

func TestRestoreOfAGuestThatHasLeftIsForgotten(t *testing.T) {
	inWorld(t, func(w *world) {
		w.define("web1", guest{state: running, replica: true})
		w.protect("web1", "h1", core.Solo)
		w.pass(restoreGrace / 2)
		w.edit(func() { delete(w.guests, "web1") })
		w.protect("web1", "h2", core.Solo, func(p *core.Protection) { p.Backup = "h3" })
		w.pass(restoreGrace)

		w.define("web1", guest{state: running, replica: true})
		w.protect("web1", "h1", core.Solo)
		w.pass(diskCheckInterval)
		w.wantCalls("CheckNewest web1", 0) // The second restore gets the full time.
	})
}
