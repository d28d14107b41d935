package core

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const testReturnAfter = time.Minute

// rebootingCluster has three hosts that can be shut down. Its guests prefer h1, and have their replicas on h2.
type rebootingCluster struct{ *runningCluster }

func newRebootingCluster(t *testing.T, guests ...Order) rebootingCluster {
	c := rebootingCluster{newRunningCluster(t)}
	c.view.ReturnAfter, c.view.Released = testReturnAfter, nil
	if len(guests) == 0 {
		guests = []Order{{Domain: "g1"}}
	}
	for i := range guests {
		guests[i].Home = "h1"
	}
	c.only(guests...)
	return c
}

// displacedCluster has just rebooted h1. The guests run on h2, and have their replicas on h3.
func displacedCluster(t *testing.T, guests ...Order) rebootingCluster {
	c := newRebootingCluster(t, guests...)
	c.reboot("h1")
	c.wantHosts("g1", "h2 h3")
	return c
}

// dueCluster is displacedCluster just before the round that starts the first failback.
func dueCluster(t *testing.T, guests ...Order) rebootingCluster {
	c := displacedCluster(t, guests...)
	c.pass(testReturnAfter)
	return c
}

// seedingCluster is dueCluster after that round.
func seedingCluster(t *testing.T, guests ...Order) rebootingCluster {
	c := dueCluster(t, guests...)
	c.pass(time.Second)
	wantEqual(t, "the failback", c.guest().Failback, Failback{Host: "h1", Started: true})
	return c
}

func (c rebootingCluster) host(kind Kind, n Node) { c.commit("", Command{Kind: kind, Node: &n}) }

func (c rebootingCluster) setDown(host string) {
	c.view.Alive = withoutHost(c.Hosts(), host)
	c.view.Dead = func(n string) (bool, string) { return n == host, "silent" }
}

func (c rebootingCluster) shutDown(host string) {
	c.host(Drain, Node{Name: host, Leaving: true})
	c.pass(10 * time.Second)
	c.setDown(host)
}

func (c rebootingCluster) boot(host string) {
	c.host(RegisterNode, Node{Name: host, ID: host, Addr: host, RunID: NewRunID(fmt.Sprint(c.Index))})
	c.setDown("")
}

func (c rebootingCluster) reboot(host string) {
	c.shutDown(host)
	c.pass(10 * time.Second)
	c.boot(host)
}

func (c rebootingCluster) part(host string, health Health) {
	part := Part{Kind: StoragePart, Name: "/srv/other", Health: health}
	c.commit("", Command{Kind: PartFaulty, Node: &Node{Name: host}, Part: &part})
}

func (c rebootingCluster) decided() (kinds []string) {
	for _, cmd := range Decide(c.State, c.view) {
		kinds = append(kinds, strings.Join(strings.Fields(fmt.Sprint(cmd.Kind, " ", cmd.Domain, " ", cmd.Backup)), " "))
	}
	return kinds
}

func (c rebootingCluster) wantDecided(want ...string) {
	c.Helper()
	if got := c.decided(); !slices.Equal(got, want) {
		c.Errorf("got the commands %q, want %q", got, want)
	}
}

func (c rebootingCluster) wantExplained(want string) {
	c.Helper()
	if e, err := Explain(c.State, c.view, "g1"); err != nil || !strings.Contains(e.Next, want) {
		c.Errorf("got the explanation %q (%v), want one with %q", e.Next, err, want)
	}
}

func (c rebootingCluster) wantReturned(guests ...string) {
	c.Helper()
	c.pass(3 * testReturnAfter)
	for _, name := range guests {
		if p := c.Protections[name]; p.Primary != p.HomeHost() || p.Phase != Protected || p.Failback != (Failback{}) {
			c.Errorf("got %s %s on %s with %+v, want it protected on %s", name, p.Phase, p.Primary, p.Failback, p.HomeHost())
		}
	}
}

// wantSkipped checks that g1 stays away, and that exactly one event and the explanation say why.
func (c rebootingCluster) wantSkipped(why string) {
	c.Helper()
	c.pass(3 * testReturnAfter)
	events := slices.DeleteFunc(c.History(), func(e Event) bool { return e.Kind != FailbackSkipped || e.Domain != "g1" })
	p := c.guest()
	if len(events) != 1 || !strings.Contains(events[0].Cause, why) || events[0].Target != "h1" || p.Primary == "h1" {
		c.Errorf("got g1 on %s and the events %+v, want one with %q", p.Primary, events, why)
	}
	if err := c.CheckInvariants(); err != nil || p.movePending() || p.NeedsReboot != "" || p.Failback.Started {
		c.Errorf("got %+v (%v), want no work left", p.Remarks, err)
	}
	if p.HomeHost() == "h1" && c.Nodes["h1"].Name != "" {
		c.wantExplained(why)
	}
}

func TestGuestReturnsAfterAReboot(t *testing.T) {
	c := newRebootingCluster(t)
	c.host(Drain, Node{Name: "h1", Leaving: true})
	c.wantExplained("h1 is shutting down, and the guest will return afterwards")
	c.pass(time.Second)
	wantEqual(t, "the note during the move", c.guest().FailbackNote(time.Time{}), "")
	c.shutDown("h1")
	c.pass(2 * testReturnAfter)
	c.wantExplained("it will return to h1 when that host is back")

	c.boot("h1")
	c.view.Alive = []string{"h2", "h3"}
	c.wantDecided()
	c.setDown("")
	due := c.view.Now.Add(testReturnAfter)
	c.pass(testReturnAfter)
	c.wantExplained("it will return to h1 after " + moment(due))
	wantEqual(t, "schedules", c.count("", FailbackScheduled), 1)
	wantEqual(t, "the latest event", c.Events[len(c.Events)-1].Node, "h1")
	wantEqual(t, "early seeds", c.count("g1", Seed), 0)
	c.wantDecided("seed g1 h1")
	c.pass(time.Second)
	c.wantExplained("it is returning to h1")

	c.wantReturned("g1")
	wantEqual(t, "moves", c.count("g1", Move), 2)
	wantEqual(t, "the note", c.guest().FailbackNote(due), "")
	c.host(Drain, Node{Name: "h1", Leaving: true})
	wantEqual(t, "the time during the next shutdown", c.Nodes["h1"].FailbackAt, time.Time{})
}

// The pause between two reboots decides which step of a failback the next one interrupts.
func TestGuestsReturnAfterRebootsInTurn(t *testing.T) {
	for _, order := range [][]string{{"h1", "h2", "h3"}, {"h1", "h3", "h2"}, {"h1", "h1", "h2"}} {
		for _, pause := range []time.Duration{10, 60, 61, 62, 63, 64, 65, 66, 67} {
			t.Run(fmt.Sprint(order, int(pause)), func(t *testing.T) {
				c := newRebootingCluster(t)
				c.startSync(Order{Domain: "g2", Home: "h2"}, "h2", "h3")
				c.startSync(Order{Domain: "g3", Home: "h3"}, "h3", "h2")
				c.pass(time.Second)
				for _, host := range order {
					c.reboot(host)
					c.pass(pause * time.Second)
				}
				c.wantReturned("g1", "g2", "g3")
			})
		}
	}
}

func TestFailbackWithTwoHosts(t *testing.T) {
	c := newRebootingCluster(t)
	c.host(RemoveNode, Node{Name: "h3"})
	c.reboot("h1")
	c.pass(testReturnAfter)
	c.view.Unfit = func(Protection, string) (string, bool) { return "", false }
	c.wantDecided("move g1")
	c.view.Unfit = nil
	c.wantReturned("g1")
}

func TestOnlyAShutdownOfThePreferredHostLeadsToAFailback(t *testing.T) {
	for name, prepare := range map[string]func(c rebootingCluster){
		"the setting is off": func(c rebootingCluster) { c.view.ReturnAfter = 0 },
		"a drain before":     func(c rebootingCluster) { c.host(Drain, Node{Name: "h1"}) },
		"another home":       func(c rebootingCluster) { c.change("g1", func(p *Protection) { p.Prefer = "h3" }) },
		"a function":         func(c rebootingCluster) { c.change("g1", func(p *Protection) { p.Function = true }) },
		"an operator's drain until the restart": func(c rebootingCluster) {
			c.drainWith(Node{Name: "h1", Leaving: true}, Harm{Sync: true})
			c.pass(time.Second)
		},
		"an older node": func(c rebootingCluster) {
			c.host(RegisterNode, Node{Name: "h3", ID: "h3", Addr: "h3", RunID: "old/14"})
		},
		"a drain just after the decision": func(c rebootingCluster) {
			c.host(Drain, Node{Name: "h1"})
			c.commit("g1", Command{Kind: Move, Displaced: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newRebootingCluster(t)
			prepare(c)
			c.reboot("h1")
			wantEqual(t, "the host", c.guest().Primary, "h2")
			wantEqual(t, "the failback", c.guest().Failback, Failback{})
			if slices.ContainsFunc(c.log, func(cmd Command) bool { return strings.Contains(cmd.Cause, "will return") }) {
				t.Error("an event announces a return")
			}
		})
	}
}

func TestGuestThatCannotLeaveHasNoFailback(t *testing.T) {
	c := newRebootingCluster(t)
	c.failsAfter = map[string]time.Duration{"g1": time.Second}
	c.host(Drain, Node{Name: "h1", Leaving: true})
	c.pass(time.Second)
	c.commit("g1", Command{Kind: Trouble})
	wantEqual(t, "during the move", c.guest().Failback, Failback{Host: "h1"})
	c.pass(time.Second)
	wantEqual(t, "afterwards", c.guest().Failback, Failback{})
}

func TestWhatCancelsAFailback(t *testing.T) {
	type row struct {
		happen func(c rebootingCluster)
		why    string
	}
	guest := func(cmd Command) func(rebootingCluster) { return func(c rebootingCluster) { c.commit("g1", cmd) } }
	for name, r := range map[string]row{
		"a drain and an undrain": {func(c rebootingCluster) {
			c.host(Drain, Node{Name: "h1"})
			c.host(Undrain, Node{Name: "h1"})
		}, "h1 was drained"},
		"a drain until the restart": {func(c rebootingCluster) {
			c.drainWith(Node{Name: "h1", Leaving: true}, Harm{})
			c.boot("h1")
		}, "h1 was drained"},
		"an undrain instead of a restart": {func(c rebootingCluster) {
			c.host(Drain, Node{Name: "h1", Leaving: true})
			c.host(Undrain, Node{Name: "h1"})
		}, "h1 was drained"},
		"a monitor's drain": {func(c rebootingCluster) {
			c.commit("", Command{Kind: HostReported, Report: &Report{Host: "h1", Type: "fan", Drains: true}})
		}, "h1 was drained"},
		"a crash":               {func(c rebootingCluster) { c.boot("h1") }, "h1 or its daemon has failed"},
		"a removal":             {func(c rebootingCluster) { c.host(RemoveNode, Node{Name: "h1"}) }, "h1 was removed"},
		"a move":                {guest(Command{Kind: Move, Cause: "by root"}), "another reason (move: by root)"},
		"a move and a new home": {guest(Command{Kind: Move, Home: "h3"}), "another reason (move)"},
		"a failover":            {guest(Command{Kind: FailOver}), "it has left h2 without a planned move (failover)"},
		"--prefer":              {guest(Command{Kind: Change, Options: &Options{Prefer: new("h2")}}), "preferred host has changed"},
		"the setting":           {func(c rebootingCluster) { c.view.ReturnAfter = 0 }, "return_after is off"},
		"a week":                {func(c rebootingCluster) { c.view.Now = c.view.Now.Add(failbackPatience + 2*time.Second) }, "a week"},
		"a suspend":             {guest(Command{Kind: Suspended}), "suspended"},
	} {
		for stage, begin := range map[string]func(*testing.T, ...Order) rebootingCluster{"due": dueCluster, "seeding": seedingCluster} {
			if stage == "seeding" && strings.HasPrefix(name, "an undrain") { // That is a shutdown until the undrain.
				continue
			}
			t.Run(name+"/"+stage, func(t *testing.T) {
				c := begin(t)
				r.happen(c)
				if name == "a suspend" && stage == "seeding" {
					c.wantExplained("cancel its move to h1: it is suspended")
				}
				c.wantSkipped(r.why)
			})
		}
	}
}

func TestDrainOfTheOtherHostCancelsAFailback(t *testing.T) {
	c := displacedCluster(t)
	c.addHost("h0")
	c.setDown("")
	c.host(Drain, Node{Name: "h2"})
	c.wantSkipped("another reason (move: h2 is drained)")
}

func TestOperatorsMoveEndsAFailback(t *testing.T) {
	c := seedingCluster(t)
	c.commit("g1", Command{Kind: MoveTo, Backup: "h1"})
	wantEqual(t, "after a move to the same host", c.guest().Failback, Failback{})

	c = dueCluster(t)
	c.commit("g1", Command{Kind: Move, Home: "h3"})
	c.wantSkipped("another reason")
	wantEqual(t, "after a move to a new home", c.guest().Failback, Failback{})

	for _, cmd := range []Command{{Kind: MoveOff}, {Kind: CopyOff, Planned: true}, {Kind: CopyOff}} {
		c = dueCluster(t)
		c.commit("g1", Command{Kind: ShutDown})
		cmd.Backup = "h3"
		c.commit("g1", cmd)
		wantEqual(t, "pending after "+string(cmd.Kind), c.guest().Failback.pending(), cmd.Kind == CopyOff && !cmd.Planned)
	}
}

func TestFailbackOutlastsOtherEvents(t *testing.T) {
	for name, happen := range map[string]func(c rebootingCluster){
		"another host crashes": func(c rebootingCluster) { c.boot("h3") },
		"a new host":           func(c rebootingCluster) { c.addHost("h4") },
		"a drain of the backup host": func(c rebootingCluster) {
			c.host(Drain, Node{Name: "h3"})
		},
		"a failover ends the second shutdown": func(c rebootingCluster) {
			c.host(Drain, Node{Name: "h2", Leaving: true})
			c.commit("g1", Command{Kind: FailOver})
			c.boot("h2")
		},
		"the second move is taken back": func(c rebootingCluster) {
			c.host(Drain, Node{Name: "h2", Leaving: true})
			c.commit("g1", Command{Kind: Move, Displaced: true})
			c.boot("h2")
			c.commit("g1", Command{Kind: FailOver, Planned: true})
			c.commit("g1", Command{Kind: GiveBack, Stopped: true, Provisional: true})
		},
		"another guest's syncs keep failing": func(c rebootingCluster) {
			c.startSync(Order{Domain: "other"}, "h3", "h2")
			c.change("other", func(p *Protection) { p.Refusals = toleratedFailures + 1 })
			c.wantDecided("seed g1 h1")
		},
		"hamgr solo": func(c rebootingCluster) {
			c.commit("g1", Command{Kind: Change, Options: &Options{Alone: new(c.view.Now.Add(testReturnAfter))}})
			c.pass(testReturnAfter - time.Second)
			c.wantHosts("g1", "h2 ")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := dueCluster(t)
			happen(c)
			c.wantReturned("g1")
		})
	}
}

func TestTheWaitStartsAgain(t *testing.T) {
	report := func(c rebootingCluster, kind Kind) {
		c.commit("", Command{Kind: kind, Report: &Report{Host: "h1", Type: "fan", Taken: c.view.Now, Over: kind == ReportOver}})
	}
	for name, r := range map[string]struct{ begin, end func(c rebootingCluster) }{
		"a silence":   {func(c rebootingCluster) { c.setDown("h1") }, func(c rebootingCluster) { c.setDown("") }},
		"a full disk": {func(c rebootingCluster) { c.part("h1", HealthFull) }, func(c rebootingCluster) { c.part("h1", HealthOK) }},
		"a monitor":   {func(c rebootingCluster) { report(c, HostReported) }, func(c rebootingCluster) { report(c, ReportOver) }},
		"a restart":   {func(c rebootingCluster) { c.host(DaemonRestarting, c.Nodes["h1"]) }, func(c rebootingCluster) { c.boot("h1") }},
		"no daemon": {
			func(c rebootingCluster) { c.view.ProcessGone = func(n string) bool { return n == "h1" } },
			func(c rebootingCluster) { c.view.ProcessGone = nil },
		},
		"an unnoticed restart": {func(rebootingCluster) {}, func(c rebootingCluster) {
			c.host(DaemonRestarting, c.Nodes["h1"])
			c.boot("h1")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := dueCluster(t)
			if r.begin(c); name != "an unnoticed restart" {
				c.wantDecided("failback-postponed")
				c.pass(2 * testReturnAfter)
				wantEqual(t, "postponements", c.count("", FailbackPostponed), 1)
			}
			r.end(c)
			c.pass(testReturnAfter)
			wantEqual(t, "early seeds", c.count("g1", Seed), 0)
			c.wantDecided("seed g1 h1")
		})
	}
}

func TestScheduleOfFailbacks(t *testing.T) {
	c := dueCluster(t)
	n := c.Nodes["h1"]
	due, events := n.FailbackAt, len(c.Events)
	c.host(FailbackScheduled, n)
	c.host(FailbackPostponed, Node{Name: "h1", RunID: "earlier"})
	c.host(FailbackScheduled, Node{Name: "unknown", FailbackAt: due})
	c.commit("g1", Command{Kind: Trouble})
	wantEqual(t, "new events", len(c.Events)-events, 1)
	c.host(RegisterNode, Node{Name: "h1", ID: "h1", Addr: "h1", RunID: n.RunID, Problem: "a setting"})
	wantEqual(t, "the time", c.Nodes["h1"].FailbackAt, due)
	if err := c.try(Command{Kind: FailbackScheduled}); !errors.Is(err, ErrBadCommand) {
		t.Errorf("got %v without a node, want %v", err, ErrBadCommand)
	}

	c.view.Now = c.view.Now.Add(-time.Hour)
	c.wantDecided("failback-scheduled")
	c.host(Drain, Node{Name: "h1", Leaving: true})
	c.wantDecided()
	c.host(FailbackScheduled, n)
	wantEqual(t, "the time during a shutdown", c.Nodes["h1"].FailbackAt, time.Time{})
}

func TestFailbackWaits(t *testing.T) {
	edit := func(guest string, change func(*Protection)) func(rebootingCluster) {
		return func(c rebootingCluster) { c.change(guest, change) }
	}
	event := func(kind Kind) func(rebootingCluster) {
		return func(c rebootingCluster) {
			c.Events = append(c.Events, Event{Kind: kind, Time: c.view.Now.Add(-time.Second)}, Event{Time: c.view.Now})
		}
	}
	unheard := func(host string) func(rebootingCluster) {
		return func(c rebootingCluster) { c.view.Alive = withoutHost(c.view.Alive, host) }
	}
	surveys := func(host string, answer Survey, known bool) func(rebootingCluster) {
		return func(c rebootingCluster) {
			c.view.Survey = func(n string) (Survey, bool) { return answer, known || n != host }
		}
	}
	off := func(change func(c rebootingCluster, p *Protection)) func(rebootingCluster) {
		return func(c rebootingCluster) {
			c.change("g1", func(p *Protection) {
				p.Phase, p.Backup, p.Spare = Off, "", Spare{Node: "h3", Complete: true}
				change(c, p)
			})
		}
	}
	for name, happen := range map[string]func(c rebootingCluster){
		"another sync":     edit("other", func(p *Protection) { p.Phase, p.Refusals = Syncing, toleratedFailures }),
		"another handover": edit("other", func(p *Protection) { p.Moving = true }),
		"another restore": func(c rebootingCluster) {
			c.change("other", func(p *Protection) { p.Phase, p.Backup, p.Since = Recovering, "", c.view.Now })
		},
		"another move":     edit("other", func(p *Protection) { p.Destination = "h1" }),
		"another failback": edit("other", func(p *Protection) { p.Failback = Failback{Host: "h3", Started: true} }),
		"another transfer": edit("other", func(p *Protection) { p.Phase, p.Backup, p.Transfer = Off, "", Transfer{Host: "h1"} }),
		"another decision": edit("other", func(p *Protection) { p.BackupRunID = "earlier" }),
		"a drain that waits": func(c rebootingCluster) {
			c.addHost("h4")
			c.change("other", func(p *Protection) { p.Primary = "h4" })
			c.drainWith(Node{Name: "h4", NoSeed: true}, Harm{})
		},
		"a recent sync":     event(Synced),
		"a recent transfer": event(MovedOff),
		"its home":          unheard("h1"),
		"its primary":       unheard("h2"),
		"its backup host":   unheard("h3"),
		"a freeze":          edit("g1", func(p *Protection) { p.Frozen = true }),
		"a new mode":        edit("g1", func(p *Protection) { p.WantedMode = Checkpoint }),
		"a reboot": func(c rebootingCluster) {
			c.commit("g1", Command{Kind: RebootRequested, Power: &Power{Time: c.view.Now, Reboot: true}})
		},
		"a recovery":        edit("g1", func(p *Protection) { p.Phase = Recovering }),
		"a backup":          surveys("", Survey{ReplicasInUse: []string{"g1"}}, true),
		"its replica":       surveys("h3", Survey{}, false),
		"a QEMU version":    surveys("h1", Survey{}, false),
		"a recent shutdown": off(func(c rebootingCluster, p *Protection) { p.Since = c.view.Now }),
		"a start":           off(func(c rebootingCluster, p *Protection) { p.Booted = true; p.refuse("h2", Command{Time: c.view.Now}) }),
		"a forecast":        func(c rebootingCluster) { c.view.forecast = true },
	} {
		t.Run(name, func(t *testing.T) {
			c := displacedCluster(t)
			c.startSync(Order{Domain: "other"}, "h3", "h2")
			c.pass(testReturnAfter)
			c.wantDecided("seed g1 h1")
			happen(c)
			if got := c.decided(); strings.Contains(fmt.Sprint(got), "g1") {
				t.Errorf("got %q, want nothing for g1", got)
			}
		})
	}
}

func TestCancellationWaitsForAnIdleRound(t *testing.T) {
	c := dueCluster(t)
	c.boot("h1")
	c.wantDecided("failback-skipped g1")
	c.wantExplained("nothing to do: it is protected; it does not return to h1 automatically")
	c.setDown("h2")
	c.wantDecided("failover g1")
}

func TestFailbackFollowsThePlan(t *testing.T) {
	qemu := func(newer string) func(rebootingCluster) {
		return func(c rebootingCluster) {
			c.view.Survey = func(host string) (Survey, bool) {
				return Survey{QEMU: map[bool]string{true: "11.0.0", false: "10.0.0"}[host == newer]}, true
			}
		}
	}
	for why, happen := range map[string]func(c rebootingCluster){
		"no replica there": qemu("h1"),
		"h1 cannot take it: no bridge": func(c rebootingCluster) {
			c.view.Unfit = func(_ Protection, host string) (string, bool) {
				return map[string]string{"h1": "no bridge"}[host], true
			}
		},
		"h1 could not be checked": func(c rebootingCluster) {
			c.view.Tested = func(Protection, string) bool { return true }
			c.view.LastTest = func(Protection, string) TestResult { return TestResult{Why: "timeout"} }
		},
		"pinned to h3": func(c rebootingCluster) { c.change("g1", func(p *Protection) { p.Pinned = "h3" }) },
		"memory": func(c rebootingCluster) {
			c.change("g1", func(p *Protection) { p.Memory = gib })
			c.view.MemoryFree = map[string]uint64{"h1": 0}
		},
		"mate of its anti-affinity group": func(c rebootingCluster) {
			c.startSync(Order{Domain: "mate", AntiAffinity: "web", Home: "h3"}, "h1", "h3")
			c.Nodes["h3"] = Node{Name: "h3", RunID: c.Nodes["h3"].RunID, FailbackAt: c.view.Now}
		},
	} {
		t.Run(why, func(t *testing.T) {
			c := dueCluster(t, Order{Domain: "g1", AntiAffinity: "web"})
			happen(c)
			c.wantSkipped(why)
			wantEqual(t, "attempts", c.count("g1", Seed), 0)
		})
	}

	c := dueCluster(t)
	qemu("h3")(c)
	c.wantDecided("seed g1 h1")
	c.view.Tested = func(Protection, string) bool { return false }
	c.wantDecided("ask g1 h1")
	c.view.Tested, c.view.Unfit = nil, func(Protection, string) (string, bool) { return "", false }
	c.wantDecided("ask g1 h1")
}

func TestGuestsOfAGroupChangePlaces(t *testing.T) {
	c := dueCluster(t, Order{Domain: "g1", AntiAffinity: "web"})
	c.startSync(Order{Domain: "stranger", AntiAffinity: "other"}, "h1", "h3")
	c.startSync(Order{Domain: "mate", AntiAffinity: "web", Home: "h2"}, "h1", "h3")
	c.change("mate", func(p *Protection) { p.Failback.Host = "h2" })
	c.pass(testReturnAfter)
	wantEqual(t, "seeds before the other host is due", c.count("g1", Seed), 0)
	c.wantReturned("g1", "mate")
}

func TestFailbackTriesOnce(t *testing.T) {
	for why, happen := range map[string]func(c rebootingCluster){
		"did not complete (move-failed: it has a device)": func(c rebootingCluster) { c.unmigratable = map[string]bool{"g1": true} },
		"did not complete (move-failed)":                  func(c rebootingCluster) { c.failsAfter = map[string]time.Duration{"g1": time.Second} },
		"/srv/other":                                      func(c rebootingCluster) { c.part("h1", HealthFull) },
		"did not complete (given-back)": func(c rebootingCluster) {
			for c.guest().Primary != "h1" {
				c.pass(time.Second)
			}
			c.commit("g1", Command{Kind: GiveBack, Stopped: true, Provisional: true})
		},
		"left without a replica": func(c rebootingCluster) {
			c.commit("g1", Command{Kind: MoveTo, Backup: "h1", Failback: true, Consent: &Consent{All: Harm{Sync: true}}})
			c.host(Drain, Node{Name: "h3"})
			c.drainWith(Node{Name: "h2"}, Harm{})
		},
	} {
		t.Run(why, func(t *testing.T) {
			c := seedingCluster(t)
			happen(c)
			c.wantSkipped(why)
			if c.count("g1", Move) > 2 || len(c.rebooted) > 0 || c.guest().Phase != Protected || c.guest().HomeHost() != "h1" {
				t.Errorf("got %d moves, the reboots %v and %+v", c.count("g1", Move), c.rebooted, c.guest())
			}
		})
	}
}

func TestGuestThatIsOffReturnsLast(t *testing.T) {
	c := displacedCluster(t, Order{Domain: "g1"}, Order{Domain: "g2"}, Order{Domain: "g0"}, Order{Domain: "g3"})
	c.commit("g0", Command{Kind: Change, Options: &Options{Alone: new(c.view.Now.Add(time.Hour))}})
	c.commit("g1", Command{Kind: ShutDown})
	c.change("g1", func(p *Protection) { p.Spare.Complete, p.Memory = true, gib })
	c.pass(testReturnAfter)
	c.wantDecided("seed g2 h1")
	c.commit("g3", Command{Kind: FailbackSkipped})
	c.pass(10 * time.Second)
	c.wantHosts("g2", "h1 h2")
	c.view.Now = c.view.Now.Add(failbackPause)
	c.wantExplained("move it to h1 while it is off")
	c.pass(time.Second)
	c.commit("g1", Command{Kind: Trouble})
	wantEqual(t, "during the transfer", c.guest().Failback, Failback{Host: "h1", Started: true})
	c.pass(time.Second)
	if p := c.guest(); p.Primary != "h1" || p.Phase != Off || p.Failback != (Failback{}) {
		t.Errorf("got g1 %s on %s with %+v, want it off on h1", p.Phase, p.Primary, p.Failback)
	}
}

func TestOvertakenFailbacksAreRefused(t *testing.T) {
	c := seedingCluster(t, Order{Domain: "g1"}, Order{Domain: "g2"})
	refused := func(what string, cmd Command) {
		t.Helper()
		cmd.Domain, cmd.Generation, cmd.Failback = "g2", c.Protections["g2"].Generation, true
		if err := Apply(&c.State, c.Index+1, cmd); !errors.Is(err, ErrWrongPhase) {
			t.Errorf("%s: got %v, want %v", what, err, ErrWrongPhase)
		}
	}
	for c.guest().Phase != Protected || c.guest().Primary != "h1" {
		refused("beside another", Command{Kind: MoveTo, Backup: "h1"})
		c.commit("g1", Command{Kind: FailbackSkipped})
		wantEqual(t, "the running failback", c.guest().Failback, Failback{Host: "h1", Started: true})
		c.pass(time.Second)
	}
	refused("a cancellation", Command{Kind: MoveFailed})
	c.boot("h1")
	refused("after a failure", Command{Kind: MoveTo, Backup: "h1"})
}

func TestOlderNodeEndsAllFailbacks(t *testing.T) {
	c := dueCluster(t)
	c.host(RegisterNode, Node{Name: "h4", ID: "h4", Addr: "h4", RunID: NewRunID("new")})
	c.host(RegisterNode, Node{Name: "h4", ID: "h4", Addr: "h4", RunID: "old/14"})
	wantEqual(t, "the failback", c.guest().Failback, Failback{})
	c.wantDecided()
}

func TestRemovedHostHasNoFailbacksToShow(t *testing.T) {
	c := dueCluster(t)
	c.change("g1", func(p *Protection) { p.Home = "" })
	c.host(RemoveNode, Node{Name: "h1"})
	wantEqual(t, "the failback", c.WithoutRemovedHosts().Protections["g1"].Failback, Failback{})
}

func TestWaitingFailbacksAreQuiet(t *testing.T) {
	s, v := evenSite(8, 400)
	v.ReturnAfter = testReturnAfter
	for name, p := range s.Protections {
		p.Home, p.Failback.Host = p.Backup, p.Backup
		s.Protections[name] = p
	}
	wantEqual(t, "examined guests", len(NewAgenda(s).concerned(v)), 8)
}

// keepsImages records that g1 runs from its own image on a host. With from, its disk has just been moved there.
func (c rebootingCluster) keepsImages(host, from string) {
	report := map[string]Origin{"vda": {Host: host, Path: "/images/" + host, Format: "qcow2", MovedFrom: from}}
	c.commit("g1", Command{Kind: ImagesRecorded, ImageHost: &ImageHost{Name: host}, Origins: report})
}

// awayFromPreferred has g1 on h1, with its own images, although it prefers another host.
func awayFromPreferred(t *testing.T, preferred string) rebootingCluster {
	c := newRebootingCluster(t, Order{Domain: "g1", Prefer: preferred})
	c.keepsImages("h1", "")
	return c
}

func (c rebootingCluster) wantOn(host string) {
	c.Helper()
	c.pass(3 * testReturnAfter)
	if p := c.guest(); p.Primary != host || p.Phase != Protected || p.Failback != (Failback{}) {
		c.Errorf("got g1 %s on %s with %+v, want it protected on %s", p.Phase, p.Primary, p.Failback, host)
	}
}

func TestGuestReturnsToItsOwnImages(t *testing.T) {
	for _, preferred := range []string{"h2", "h3"} {
		c := awayFromPreferred(t, preferred)
		for _, host := range []string{"h1", "h2", "h3"} {
			c.reboot(host)
			c.pass(10 * time.Second)
		}
		c.wantOn("h1")
		wantEqual(t, "the preferred host", c.guest().HomeHost(), preferred)

		c.reboot("h1")
		c.reboot("h2")
		c.wantOn("h1")
	}
}

func TestGuestDoesNotReturnToItsOwnImages(t *testing.T) {
	c := awayFromPreferred(t, "h2")
	c.commit("g1", Command{Kind: Move})
	c.wantOn("h2")
	c.reboot("h2")
	c.wantOn("h2")

	c = awayFromPreferred(t, "h2")
	c.change("g1", func(p *Protection) { p.Destination = "h2" })
	c.reboot("h1")
	c.wantOn("h2")

	c = awayFromPreferred(t, "h3")
	c.reboot("h1")
	c.commit("g1", Command{Kind: Change, Options: &Options{Prefer: new("h2")}})
	c.wantSkipped("its preferred host has changed")
	c.wantOn("h2")

	c = awayFromPreferred(t, "h3")
	c.reboot("h1")
	c.change("g1", func(p *Protection) { p.Origins = nil })
	c.wantSkipped("h1 no longer has its images")
}

func TestPreferringTheHostOfAFailbackKeepsIt(t *testing.T) {
	c := awayFromPreferred(t, "h3")
	c.reboot("h1")
	c.commit("g1", Command{Kind: Change, Options: &Options{Prefer: new("h1")}})
	c.wantOn("h1")
}

func TestMoveOfTheDisksCancelsAFailback(t *testing.T) {
	c := displacedCluster(t)
	c.keepsImages("h2", "")
	wantEqual(t, "after another report", c.guest().Failback, Failback{Host: "h1"})
	c.keepsImages("h2", "/copy")
	c.wantSkipped("its disks were moved on h2")

	c.reboot("h2")
	c.wantOn("h2")
}

func TestCancelledFailbackEndsItsTransfer(t *testing.T) {
	for why, happen := range map[string]func(c rebootingCluster){
		"h1 or its daemon has failed": func(c rebootingCluster) { c.boot("h1") },
		"return_after is off":         func(c rebootingCluster) { c.view.ReturnAfter = 0 },
		"/srv/other":                  func(c rebootingCluster) { c.part("h1", HealthFull) },
		"preferred host has changed": func(c rebootingCluster) {
			c.commit("g1", Command{Kind: Change, Options: &Options{Prefer: new("h2")}})
		},
	} {
		t.Run(why, func(t *testing.T) {
			c := displacedCluster(t)
			c.commit("g1", Command{Kind: ShutDown})
			c.change("g1", func(p *Protection) { p.Spare.Complete = true })
			c.pass(testReturnAfter + time.Second)
			wantEqual(t, "transfers", c.count("g1", MoveOff), 1)
			c.wantDecided()
			happen(c)
			for _, cmd := range Decide(c.State, c.view) {
				c.commit(cmd.Domain, cmd)
			}
			c.wantSkipped(why)
		})
	}
}

func TestGuestThatWaitsForAnotherHostHoldsUpNobody(t *testing.T) {
	c := dueCluster(t, Order{Domain: "g1", AntiAffinity: "web"}, Order{Domain: "g2", AntiAffinity: "db"}, Order{Domain: "g3"})
	c.addHost("h4")
	c.startSync(Order{Domain: "mate", AntiAffinity: "web", Home: "h4"}, "h1", "h3")
	c.startSync(Order{Domain: "stranger", Home: "h4"}, "h1", "h3")
	for _, name := range []string{"mate", "stranger"} {
		c.change(name, func(p *Protection) { p.Failback.Host = "h4" })
	}
	c.host(Drain, Node{Name: "h4", Leaving: true})
	c.setDown("h4")
	c.wantReturned("g2", "g3")
	wantEqual(t, "the guest that waits", c.guest().Failback, Failback{Host: "h1"})
	c.boot("h4")
	c.wantReturned("g1", "mate", "stranger")
}

func TestOrderOfAFailbackQueue(t *testing.T) {
	guest := func(name, group, primary, host string, phase Phase) Protection {
		var p Protection
		p.Domain, p.AntiAffinity, p.Primary, p.Failback.Host, p.Phase = name, group, primary, host, phase
		return p
	}
	s := State{Nodes: map[string]Node{"due": {FailbackAt: siteTime}, "down": {Leaving: true}}, Protections: map[string]Protection{}}
	want := []string{"f", "g", "e", "a", "b", "c"}
	for _, p := range []Protection{
		guest("a", "web", "h2", "h1", Protected), guest("web", "web", "h1", "down", Protected),
		guest("b", "", "down", "h1", Off), guest("c", "", "h2", "h1", Solo), guest("e", "", "h2", "h1", Off),
		guest("f", "db", "h2", "h1", Protected), guest("db", "db", "h1", "due", Protected),
		guest("g", "", "h2", "h1", Protected), guest("stranger", "", "h1", "down", Protected),
	} {
		s.Protections[p.Domain] = p
	}
	for _, name := range want {
		wantEqual(t, "the first guest", failbackQueues(s)["h1"].Domain, name)
		delete(s.Protections, name)
	}
}

// decider returns the leader's working memory for the present state.
func (c rebootingCluster) decider() *decider {
	d := &decider{state: c.State, view: c.view, nodes: map[string]*host{}}
	d.placed()
	return d
}

func TestWhatCountsAsPlannedWork(t *testing.T) {
	c := dueCluster(t)
	c.host(Drain, Node{Name: "h1"})
	was := c.guest()
	for name, r := range map[string]struct {
		change func(p *Protection)
		want   bool
	}{
		"a move":                   {func(p *Protection) { p.Destination = "h3" }, true},
		"a handover":               {func(p *Protection) { p.Moving = true }, true},
		"a transfer":               {func(p *Protection) { p.Transfer.Host = "h3" }, true},
		"a drain":                  {func(p *Protection) { p.Primary = "h1" }, true},
		"a lost replica":           {func(p *Protection) { p.Phase, p.Since = Solo, c.view.Now }, true},
		"a replica lost long ago":  {func(p *Protection) { p.Phase = Solo }, false},
		"a recent shutdown":        {func(p *Protection) { p.Phase, p.Since = Off, c.view.Now }, false},
		"off, on the drained host": {func(p *Protection) { p.Phase, p.Primary = Off, "h1" }, false},
	} {
		c.Protections["g1"] = was
		c.change("g1", r.change)
		wantEqual(t, name, c.decider().plannedWorkRuns(), r.want)
	}
}

func TestReadinessForAFailback(t *testing.T) {
	c := dueCluster(t, Order{Domain: "g1", AntiAffinity: "web"}, Order{Domain: "g2"}, Order{Domain: "g3"})
	names := []string{"m1", "m2", "m3", "m4", "m5", "m6", "m7", "m8", "m9"}
	for _, name := range names {
		c.startSync(Order{Domain: name, AntiAffinity: "web"}, "h3", "h2")
	}
	c.change("m1", func(p *Protection) { p.Failback.Host = "h2" })
	d, p := c.decider(), c.guest()
	var mates []string
	for _, other := range d.groupMates(p) {
		mates = append(mates, other.Domain)
	}
	wantEqual(t, "the group", fmt.Sprint(mates), fmt.Sprint(names))
	wantEqual(t, "mates without a group", len(d.groupMates(c.Protections["g2"])), 0)
	wantEqual(t, "ready while a mate waits on a third host", d.isReadyForFailback(p), true)

	p.Phase = Off
	wantEqual(t, "ready while off", d.isReadyForFailback(p), true)
	p.Booted = true
	wantEqual(t, "ready before its autostart", d.isReadyForFailback(p), false)
}

func TestOnlyAGuestThatRunsNeedsMemoryToReturn(t *testing.T) {
	c := dueCluster(t)
	c.view.MemoryFree = map[string]uint64{"h1": 0}
	p := c.guest()
	p.Memory = gib
	for phase, want := range map[Phase]bool{Protected: true, Off: false} {
		p.Phase = phase
		refusal, _ := c.decider().askPreferredHost(p)
		wantEqual(t, "refused while "+string(phase), refusal != "", want)
	}
}

func TestOutdatedSurveyCancelsNoFailback(t *testing.T) {
	c := dueCluster(t)
	c.view.Survey = func(host string) (Survey, bool) {
		return Survey{QEMU: map[bool]string{true: "11.0.0", false: "10.0.0"}[host == "h1"]}, host != "h1"
	}
	c.wantDecided()
}

func TestInstalledQEMUCountsAfterAMove(t *testing.T) {
	c := newRebootingCluster(t)
	v := c.view.WithInstalledQEMU(c.State, func(host string) string {
		return map[bool]string{true: "10.0.0", false: "11.0.0"}[host == "h3"]
	})
	refused := func(primary string, mode Mode) bool {
		p := c.guest()
		p.Primary, p.Mode = primary, mode
		why, _ := v.Unfit(p, "h3")
		return why != ""
	}
	wantEqual(t, "refused after a move", refused("h2", Buffer), true)
	wantEqual(t, "refused without a move", refused("h1", Buffer), false)
	wantEqual(t, "refused in restart mode", refused("h2", ModeRestart), false)
}

func TestStepsOfAFailback(t *testing.T) {
	c := seedingCluster(t)
	wantEqual(t, "the cause", c.log[len(c.log)-1].Cause, "it returns to h1 after that host's shutdown")
	p := c.guest()
	p.NeedsReboot = "a device"
	wantEqual(t, "why it ends before its replica is there", c.decider().failbackMustEnd(p), "")
	p.Destination = ""
	wantEqual(t, "why it ends without a move", c.decider().failbackMustEnd(p), "")
	for !c.guest().Moving {
		c.pass(time.Second)
	}
	c.commit("g1", Command{Kind: Trouble})
	wantEqual(t, "during the handover", c.guest().Failback, Failback{Host: "h1", Started: true})

	c = seedingCluster(t)
	c.commit("g1", Command{Kind: FailOver})
	wantEqual(t, "started after a failover", c.guest().Failback.Started, false)

	c = newRebootingCluster(t)
	c.host(Drain, Node{Name: "h1", Leaving: true})
	c.commit("g1", Command{Kind: Move, Displaced: true})
	c.host(RegisterNode, Node{Name: "h1", ID: "h1", Addr: "h1", RunID: c.Nodes["h1"].RunID, Problem: "a setting"})
	wantEqual(t, "after a registration during the shutdown", c.guest().Failback, Failback{Host: "h1"})
	c.commit("g1", Command{Kind: GoSolo})
	wantEqual(t, "when it stays without a replica", c.guest().Failback, Failback{})
}

func TestCancellationKeepsTheTermsOfAMove(t *testing.T) {
	c := seedingCluster(t)
	c.commit("g1", Command{Kind: Change, Options: &Options{Prefer: new("h2")}})
	wantEqual(t, "the limit of its own move", c.guest().Move.Limited, true)

	c = dueCluster(t)
	c.change("g1", func(p *Protection) { p.NeedsReboot, p.Move.Limited = "a device", true })
	c.commit("g1", Command{Kind: FailbackSkipped})
	wantEqual(t, "an operator's move waits", c.guest().moveNeedsReboot(), true)
}

func TestOtherHostsLeaveFailbacksAlone(t *testing.T) {
	c := dueCluster(t)
	before := c.Protections
	c.boot("h3")
	wantEqual(t, "the guests are not copied", fmt.Sprintf("%p", c.Protections), fmt.Sprintf("%p", before))
	wantEqual(t, "the failback that is shown", c.WithoutRemovedHosts().Protections["g1"].Failback, Failback{Host: "h1"})
}

func TestKindsThatOnlyReport(t *testing.T) {
	for kind, want := range map[Kind]bool{Together: true, Apart: true, FailbackSkipped: true, Move: false} {
		wantEqual(t, string(kind), kind.onlyReports(), want)
	}
}
