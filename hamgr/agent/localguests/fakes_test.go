package localguests

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
)

var errInjected = errors.New("injected failure")

// guest is a domain of the fake host. Its UUID and its only tap are named after it.
type guest struct {
	state, reason string // as in virt.Info
	pauseReason   string
	autostart     bool
	pidUnknown    bool

	blocked, isolated, cut, bitmaps bool
	labelled, recorded, repaired    bool
	tracked, watched, disksChanged  bool
	disks                           apiv1.GuestDisks
	definition                      *libvirtxml.Domain
	edited                          bool
	lostFirmware                    string

	job, replica, busy, optionsUsed bool
}

// world is the host h1, its agent and its cluster. Its tests run in a synctest bubble.
type world struct {
	*Reconciler
	t      *testing.T
	events chan virt.Event

	stop    context.CancelFunc // of Run
	stopped atomic.Bool        // Run has returned

	lock     sync.Mutex // guards the rest
	state    core.State
	guests   map[string]*guest
	orphans  []string         // UUIDs of recorded definitions without a domain
	faults   map[string]error // by call, such as "Inspect web1"
	hangs    map[string]chan struct{}
	calls    map[string]int
	proposed []core.Command
	pruned   []string
	log      strings.Builder
}

// inWorld runs a test with a running Reconciler.
func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, events: make(chan virt.Event, 1), guests: map[string]*guest{},
			faults: map[string]error{}, hangs: map[string]chan struct{}{}, calls: map[string]int{},
			state: core.State{
				Index: 7, Nodes: map[string]core.Node{"h2": {Name: "h2", RunID: core.NewRunID("h2")}},
				Protections: map[string]core.Protection{}, Ended: map[string]core.Ended{},
			},
		}
		n := node.New(node.Config{
			Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(w, nil)),
			Host: func(core.Node) hosts.Host { return hoststest.Local(owner{w}) },
		}, w)
		w.Reconciler = New(n, Agent{
			State:      w.State,
			HasJob:     func(name string) bool { return w.guest(name).job },
			HasReplica: func(name string) bool { return w.guest(name).replica },
			Busy:       func(name string) bool { return w.guest(name).busy },
		})
		w.host = fakeHost{w}

		ctx, cancel := context.WithCancel(t.Context())
		w.stop = cancel
		var running sync.WaitGroup
		running.Go(func() {
			w.Run(ctx)
			w.stopped.Store(true)
		})
		defer running.Wait()
		defer cancel()
		defer w.heal()
		synctest.Wait()
		test(w)
	})
}

func (w *world) edit(change func()) {
	w.lock.Lock()
	defer w.lock.Unlock()
	change()
}

// pass advances the bubble's clock, and returns when all tasks have finished or hang.
func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) emit(kind virt.EventKind, name string) {
	select {
	case w.events <- virt.Event{Kind: kind, Domain: name}:
	default:
		w.t.Fatal("the Reconciler has not read the previous event")
	}
	synctest.Wait()
}

func (w *world) define(name string, g guest) { w.edit(func() { w.guests[name] = &g }) }

// guest returns the zero value if the domain does not exist.
func (w *world) guest(name string) (g guest) {
	w.edit(func() {
		if w.guests[name] != nil {
			g = *w.guests[name]
		}
	})
	return g
}

func (w *world) protect(name, primary string, phase core.Phase, changes ...func(*core.Protection)) core.Protection {
	p := core.Protection{Order: core.Order{Domain: name, UUID: name}}
	p.Primary, p.Phase, p.Generation = primary, phase, 3
	for _, change := range changes {
		change(&p)
	}
	w.edit(func() {
		w.state.Protections = maps.Clone(w.state.Protections)
		w.state.Protections[name] = p
	})
	return p
}

func (w *world) unprotect(name string, e core.Ended) {
	e.UUID, e.Generation = name, 3
	w.edit(func() {
		w.state.Ended = maps.Clone(w.state.Ended)
		w.state.Ended[name] = e
	})
}

func (w *world) fail(call string, err error) { w.edit(func() { w.faults[call] = err }) }
func (w *world) hang(call string)            { w.edit(func() { w.hangs[call] = make(chan struct{}) }) }

func (w *world) heal() {
	w.edit(func() {
		for _, hang := range w.hangs {
			close(hang)
		}
		clear(w.hangs)
		clear(w.faults)
	})
}

func (w *world) count(call string) (n int) {
	w.edit(func() { n = w.calls[call] })
	return n
}

func (w *world) wantCalls(call string, want int) {
	w.t.Helper()
	if got := w.count(call); got != want {
		w.t.Errorf("%s: got %d calls, want %d", call, got, want)
	}
}

// methods returns the sorted names of the methods that have been called for the host, or for the guest web1.
func (w *world) methods() (names []string) {
	w.edit(func() {
		for _, call := range slices.Sorted(maps.Keys(w.calls)) {
			names = append(names, strings.TrimSuffix(call, " web1"))
		}
	})
	return names
}

func (w *world) wantLogged(text string, want bool) {
	w.t.Helper()
	if got := w.logged(); strings.Contains(got, text) != want {
		w.t.Errorf("got the log %q, want it to contain %q: %v", got, text, want)
	}
}

func (w *world) told(kind core.Kind) (found bool) {
	w.edit(func() { found = slices.ContainsFunc(w.proposed, func(c core.Command) bool { return c.Kind == kind }) })
	return found
}

func (w *world) logged() (text string) {
	w.edit(func() { text = w.log.String() })
	return text
}

func (w *world) Write(line []byte) (int, error) {
	w.edit(func() { w.log.Write(line) })
	return len(line), nil
}

func (w *world) State() (s core.State) {
	w.edit(func() { s = w.state })
	return s
}

func (w *world) Watch() (<-chan struct{}, func()) { return nil, func() {} }

func (w *world) Propose(_ context.Context, c core.Command) error {
	return w.call("Propose "+c.Domain, func() { w.proposed = append(w.proposed, c) })
}

// call carries out a call under the world's lock, unless it is to fail. A call that hangs ignores its context, like I/O.
func (w *world) call(name string, do func()) (err error) {
	var hang chan struct{}
	w.edit(func() {
		w.calls[name]++
		hang = w.hangs[name]
	})
	if hang != nil {
		<-hang
	}
	w.edit(func() {
		if err = w.faults[name]; err == nil {
			do()
		}
	})
	return err
}

// owner is the host h2.
type owner struct{ w *world }

func (o owner) Definition(_ context.Context, name string) (string, error) {
	return "", o.w.call("Ping "+name, func() {})
}

type fakeHost struct{ w *world }

// on is call for a domain, which must exist.
func (h fakeHost) on(method, name string, do func(*guest)) error {
	missing := virt.ErrNoDomain
	err := h.w.call(method+" "+name, func() {
		if g := h.w.guests[name]; g != nil {
			do(g)
			missing = nil
		}
	})
	if err != nil {
		return err
	}
	return missing
}

func (g *guest) active() bool { return g.state != "shut off" }

func (h fakeHost) Events(context.Context) <-chan virt.Event { return h.w.events }

func (h fakeHost) List(context.Context) (map[string]virt.Summary, error) {
	all := map[string]virt.Summary{}
	return all, h.w.call("List", func() {
		for name, g := range h.w.guests {
			all[name] = virt.Summary{UUID: name, Active: g.active(), Autostart: g.autostart}
		}
	})
}

func (h fakeHost) IsolatedGuests() (map[string]bool, error) {
	uuids := map[string]bool{}
	return uuids, h.w.call("IsolatedGuests", func() {
		for name, g := range h.w.guests {
			uuids[name] = g.isolated
		}
	})
}

func (h fakeHost) Inspect(_ context.Context, name string) (info virt.Info, err error) {
	err = h.on("Inspect", name, func(g *guest) {
		info = virt.Info{UUID: name, State: g.state, Reason: g.reason, PID: 42, NICs: []virt.NIC{{Tap: name}}}
		info.Domain = g.definition
		if g.pidUnknown {
			info.PID = 0
		}
	})
	return info, err
}

func (h fakeHost) Stray(_ context.Context, name string) (s virt.Stray, runs bool, err error) {
	err = h.on("Stray", name, func(g *guest) { s.UUID, runs = name, g.active() && g.state != "waiting" })
	return s, runs, err
}

func (h fakeHost) IsPaused(_ context.Context, name string) (paused bool, err error) {
	err = h.on("IsPaused", name, func(g *guest) { paused = g.pauseReason != "" })
	return paused, err
}

func (h fakeHost) PauseReason(name string) string { return h.w.guest(name).pauseReason }

func (h fakeHost) Resume(_ context.Context, name string) error {
	return h.on("Resume", name, func(g *guest) { g.pauseReason = "" })
}

func (h fakeHost) Destroy(_ context.Context, name string) error {
	return h.on("Destroy", name, func(g *guest) { g.state = "shut off" })
}

func (h fakeHost) SetAutostart(_ context.Context, name string, on bool) error {
	return h.on("SetAutostart", name, func(g *guest) { g.autostart = on })
}

func (h fakeHost) Isolate(s virt.Stray) error {
	return h.on("Isolate", s.UUID, func(g *guest) { g.isolated = true })
}

func (h fakeHost) Reconnect(uuid string) error {
	return h.on("Reconnect", uuid, func(g *guest) { g.isolated = false })
}

func (h fakeHost) IsBlocked(taps []string) (blocked bool, err error) {
	if len(taps) == 0 {
		return false, nil
	}
	err = h.on("IsBlocked", taps[0], func(g *guest) { blocked = g.blocked })
	return blocked, err
}

func (h fakeHost) Unblock(taps []string) error {
	return h.on("Unblock", taps[0], func(g *guest) { g.blocked, g.cut = false, false })
}

func (h fakeHost) Cut(taps []string) error {
	return h.on("Cut", taps[0], func(g *guest) { g.cut = true })
}

func (h fakeHost) LabelDefinition(_ context.Context, name string, elsewhere bool) error {
	return h.on("LabelDefinition", name, func(g *guest) { g.labelled = elsewhere })
}

func (h fakeHost) RecordDefinition(_ context.Context, name string) error {
	return h.on("RecordDefinition", name, func(g *guest) { g.recorded = true })
}

func (h fakeHost) ForgetRestoredOptions(uuid string) error {
	return h.on("ForgetRestoredOptions", uuid, func(g *guest) { g.optionsUsed = true })
}

func (h fakeHost) RecordedDefinitions() (uuids []string) {
	h.w.edit(func() {
		uuids = slices.Clone(h.w.orphans)
		for name, g := range h.w.guests {
			if g.recorded {
				uuids = append(uuids, name)
			}
		}
	})
	return uuids
}

func (h fakeHost) IsDefinitionRecorded(uuid string) (recorded, made bool) {
	return h.w.guest(uuid).recorded, true
}

func (h fakeHost) ForgetDefinition(uuid string) error {
	return h.on("ForgetDefinition", uuid, func(g *guest) { g.recorded = false })
}

func (h fakeHost) CleanUpDefinition(_ context.Context, uuid string) error {
	return h.w.call("CleanUpDefinition "+uuid, func() { h.w.orphans = nil })
}

func (h fakeHost) CanUndefine(_ context.Context, name, _ string) (can bool, err error) {
	err = h.on("CanUndefine", name, func(g *guest) { can = !g.active() })
	return can, err
}

func (h fakeHost) Undefine(_ context.Context, name, _ string) (gone bool, err error) {
	err = h.on("Undefine", name, func(g *guest) {
		if gone = !g.active(); gone {
			delete(h.w.guests, name)
		}
	})
	return gone, err
}

func (h fakeHost) CompleteTakeover(_ context.Context, p core.Protection) error {
	return h.w.call("CompleteTakeover "+p.Domain, func() {
		if g := h.w.guests[p.Domain]; g != nil {
			g.repaired = true
		}
	})
}

func (h fakeHost) CheckNewest(_ context.Context, name string, _ image.LastRun, _ bool) (apiv1.GuestDisks, error) {
	return h.w.guest(name).disks, h.on("CheckNewest", name, func(*guest) {})
}

func (h fakeHost) AcknowledgeReplaced(_ context.Context, name string) error {
	return h.on("AcknowledgeReplaced", name, func(g *guest) { g.disks.Replaced = false })
}

func (h fakeHost) PruneDiskRecords(keep []string) { h.w.edit(func() { h.w.pruned = keep }) }

func (h fakeHost) TrackWrites(_ context.Context, p core.Protection) {
	h.w.edit(func() { h.w.guests[p.Domain].tracked = true })
}

func (h fakeHost) RemoveBitmaps(_ context.Context, name string) error {
	return h.on("RemoveBitmaps", name, func(g *guest) { g.bitmaps = false })
}

func (h fakeHost) DisksChanged(p core.Protection, _ virt.Info) bool {
	return h.w.guest(p.Domain).disksChanged
}

func (h fakeHost) SettingsChanged(p core.Protection, _ virt.Info) bool {
	return h.w.guest(p.Domain).edited
}

func (h fakeHost) LostFirmware(p core.Protection, _ virt.Info) string {
	return h.w.guest(p.Domain).lostFirmware
}

func (fakeHost) MissingBacking(_ context.Context, path string) (string, error) {
	switch path {
	case "/orphan":
		return "/template", nil
	case "/hung":
		return "", errInjected
	}
	return "", nil
}

func (h fakeHost) WatchImages(p core.Protection, isOff func() bool) error {
	off := isOff()
	return h.on("WatchImages", p.Domain, func(g *guest) { g.watched = off })
}
