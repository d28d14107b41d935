//go:build soak

package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

type testLog struct{ t *testing.T }

func (l testLog) Write(p []byte) (int, error) {
	l.t.Log(strings.TrimSuffix(string(p), "\n"))
	return len(p), nil
}

// bench is one host with a guest, and a client.
type bench struct {
	*testbed.Bed
	labKind lab.Kind
}

func (b bench) hosts() []string { return b.Nodes() }
func (b bench) powerOff(_ context.Context, host string) error {
	_, err := b.Host(host).PowerOff()
	return err
}
func (b bench) powerOn(_ context.Context, host string) error { return b.Host(host).Start() }
func (b bench) down(_ context.Context, host string) bool     { return b.Host(host).State() == lab.StateOff }
func (b bench) booted(string) error                          { return nil }
func (b bench) run(ctx context.Context, host, script string) (string, error) {
	return b.Feed(ctx, host, script)
}

// TestEachFaultIsDoneAndUndone: every fault for stock hosts, and so all for containers, is in force after
// it was done, and is no more when its time is over.
func TestEachFaultIsDoneAndUndone(t *testing.T) { eachFault(t, lab.Stock) }

// TestEachFaultOnKernels does so on a host with a kernel, and a clock, of its own, where a
// network is cut by other means.
func TestEachFaultOnKernels(t *testing.T) { eachFault(t, lab.UML) }

func eachFault(t *testing.T, kind lab.Kind) {
	if testing.Short() {
		t.Skip("makes a lab")
	}
	bed, err := testbed.Up(t.Context(), testbed.Options{
		Hosts: 1, Kind: kind, Out: t.TempDir(), Progress: testLog{t}, Programs: []string{"test/chaos/swapout"},
	})
	must(t, err)
	t.Cleanup(bed.Down)
	b := bench{bed, kind}
	g := testbed.G1(128)
	g.Pvpanic, g.Sleeps = true, true
	must(t, b.Start(t.Context(), "h1", g))
	_, err = b.run(t.Context(), "h1", "mkdir -p /srv/pool && mount -t tmpfs -o size=8m pool /srv/pool")
	must(t, err)
	faults, err := choose(all(t), string(kind), nil)
	must(t, err)
	if kind == lab.UML { // those that containers do not show
		faults = slices.DeleteFunc(faults, func(f catalogue.Fault) bool { return !f.Power && len(f.Hosts) == 0 && f.Vars["way"] != "both" })
	}
	removeSwap, err := addSwap(t.TempDir())
	must(t, err)
	t.Cleanup(removeSwap)
	// These faults need a protected guest.
	faults = slices.DeleteFunc(faults, func(f catalogue.Fault) bool { return f.Power && f.Undo != "" || f.Vars["left"] == "shut off" })
	// TestVolumes in test/lab covers these.
	faults = slices.DeleteFunc(faults, func(f catalogue.Fault) bool { return f.Storage != "" })
	// TestIsolate in test/lab covers the switch. The memory faults would kill the only guest, as there is no standby.
	faults = slices.DeleteFunc(faults, func(f catalogue.Fault) bool {
		return f.Switch || f.Port != "" || f.Name == "memory-short" || f.Name == "memory-exhausted"
	})
	// These need a protected guest with a disk, so only the campaigns can inject them.
	needsProtection := regexp.MustCompile(`guest-off|guest-backed-up|guest-rehearsed|guest-balanced|defined-anew|disk-full|replica-directory|host-drained`)
	faults = slices.DeleteFunc(faults, func(f catalogue.Fault) bool { return needsProtection.MatchString(f.Name) })
	slices.SortStableFunc(faults, func(x, y catalogue.Fault) int { return deadly(x) - deadly(y) })
	for _, f := range faults {
		t.Run(f.Name, func(t *testing.T) { b.tryOut(t, f) })
	}
}

// deadly puts last what a guest does not outlive.
func deadly(f catalogue.Fault) int {
	switch {
	case f.Power || f.Then != "":
		return 2
	case strings.HasPrefix(f.Name, "qemu-killed"):
		return 1
	}
	return 0
}

func (b bench) tryOut(t *testing.T, f catalogue.Fault) {
	ctx := t.Context()
	if err := b.Host("h1").Ready(ctx); err != nil { // it may have been booted a moment ago
		t.Fatal(err)
	}
	if slices.Contains(f.Needs, "ledgerclient") { // The guest may be booting after its last panic.
		_, err := b.run(ctx, "h1", f.Prelude(labSite, "boot")+"for try in $(seq 12); do ask state 10s && exit; sleep 1; done; exit 1")
		must(t, err)
	}
	lasts := 1500 * time.Millisecond
	if b.labKind == lab.UML {
		lasts = 4 * time.Second
	}
	if f.Lasts[1] == 0 {
		lasts = 0
	}
	const id = "try"
	before := b.look(ctx, f, id)
	in := injector{executor: b, site: labSite, id: id, now: func(string) (standing, error) { return standing{Primary: "h1"}, nil }}
	ended := make(chan error, 1)
	go func() {
		out, err := in.inject(ctx, []step{{Fault: f.Name, On: primary, Guest: "g1", Lasts: span{lasts}, fault: f}})
		if err == nil && out[0].Missed != "" {
			err = fmt.Errorf("not done: %s", out[0].Missed)
		}
		ended <- err
	}()
	during := before
	for during == before { // as long as the test may take
		select {
		case err := <-ended:
			check.Send(t, ended, err, "the result is put back")
			during = b.look(ctx, f, id+"-0")
			for end := time.Now().Add(extra); lasts == 0 && during == before && time.Now().Before(end); { // a killed process may have yet to be run, to end
				during = b.look(ctx, f, id+"-0")
			}
			if lasts > 0 || during == before {
				t.Fatalf("it was not seen to be in force: %q before and after (%v)", before, err)
			}
		default:
			during = b.look(ctx, f, id+"-0")
		}
	}
	b.reaches(t, f)
	must(t, check.Receive(t, ended, "the fault ends"))
	if after := b.look(ctx, f, id+"-0"); lasts > 0 && after != before {
		t.Fatalf("it is not undone: %q, before %q", after, before)
	}
	for end := time.Now().Add(extra); f.Vars["process"] != "" && lasts == 0; { // Its supervisor is restarting it.
		if _, err := b.run(ctx, "h1", f.Prelude(labSite, id)+f.Seen); err == nil {
			break
		}
		if time.Now().After(end) {
			t.Fatal("nobody has started it again")
		}
	}
}

// look is what a fault sees of itself.
func (b bench) look(ctx context.Context, f catalogue.Fault, id string) string {
	switch {
	case f.NeedsPowerOn():
		return string(b.Host("h1").State())
	case f.Then == catalogue.Reboots:
		return fmt.Sprint(b.Host("h1").Pid())
	}
	out, err := b.run(ctx, "h1", f.Prelude(labSite, id)+f.Seen)
	return fmt.Sprint(err == nil, out)
}

// reaches has a client find out that a cut network is cut.
func (b bench) reaches(t *testing.T, f catalogue.Fault) {
	addr := map[string]string{"management": "10.77.0.1", "guest": "10.78.0.1"}[f.Vars["network"]]
	if addr == "" || f.Vars["way"] == "" {
		return
	}
	if _, err := b.Host("client").Exec(t.Context(), "ping", "-c1", "-W0.2", addr); err == nil {
		t.Errorf("%s still answers", addr)
	}
}
