//go:build soak

package testbed

import (
	"context"
	"encoding/json"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/guest/ledger/server"
	"github.com/hamgr/hamgr/test/lab"
)

// clockReading is a guest's clock at some moment between two times.
type clockReading struct {
	server.Clock
	from, to time.Time
}

func readGuestClock(t *testing.T, b *Bed) (r clockReading) {
	t.Helper()
	until(t, b, func() error {
		r.from = time.Now()
		reply, err := b.Get(t.Context(), "/clock")
		if r.to = time.Now(); err != nil {
			return err
		}
		return json.Unmarshal([]byte(reply), &r.Clock)
	})
	return r
}

// lossSince returns the bounds of the time that the guest has lost between two readings, in the time of KVM hosts.
func (r clockReading) lossSince(first clockReading) (least, most time.Duration) {
	counted := r.Now.Sub(first.Now)
	return r.from.Sub(first.to)/lab.Slow - counted, r.to.Sub(first.from)/lab.Slow - counted
}

// TestTSCKeepsTimeWithoutAnAgent compares two clock sources of a Linux guest. kvm-clock stops during checkpoints, but
// the CPU's counter does not.
func TestTSCKeepsTimeWithoutAnAgent(t *testing.T) {
	const measured, tolerance = 15 * time.Second, 100 * time.Millisecond
	b := own(t, Options{Hosts: 2, Kind: lab.KVM, Config: slowHosts}, 2)
	for _, c := range []struct {
		options, source string
		keepsTime       bool
	}{{"clocksource=tsc tsc=reliable", "tsc", true}, {"", "kvm-clock", false}} {
		startEdited(t, b, "s|</cmdline>| "+c.options+"&|")
		tell(t, b, "h1", "protect", "g1", "--epoch", "20ms")
		first := readGuestClock(t, b)
		check.Within(t, 2*measured*lab.Slow, time.After(measured*lab.Slow), "the measurement ends")
		last, stats := readGuestClock(t, b), protectedNow(t, b).Stats
		least, most := last.lossSince(first)
		t.Logf("%s lost between %v and %v of %v, and was paused for %.1f%% in %d checkpoints",
			last.Source, least, most, last.to.Sub(first.to)/lab.Slow, stats.Stood, stats.Epochs)
		if kept := least < tolerance && most > -tolerance; kept != c.keepsTime || last.Source != c.source {
			t.Errorf("options %q: got %s, which keeps time: %v; want %s and %v", c.options, last.Source, kept, c.source, c.keepsTime)
		}
		tell(t, b, "h1", "unprotect", "g1")
		b.endGuest(t)
	}
}

// watchGuestClock reads the guest's clock until stop is called. Each reading must come from the TSC, and be later than
// the previous one. Linux holds its time still while the counter is behind, so an equal reading is a failure too.
func watchGuestClock(t *testing.T, b *Bed) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var reader sync.WaitGroup
	reader.Go(func() {
		var previous, now server.Clock
		readings := 0
		for ctx.Err() == nil {
			reply, err := b.Get(ctx, "/clock")
			if err != nil { // The guest is between two hosts.
				continue
			}
			if err := json.Unmarshal([]byte(reply), &now); err != nil || now.Source != "tsc" || !now.Now.After(previous.Now) {
				t.Errorf("got the clock %s (%v) after %+v, want a later time from the TSC", reply, err, previous)
				return
			}
			previous = now
			readings++
		}
		t.Logf("the clock advanced in all %d readings", readings)
		if readings < 10 {
			t.Error("got too few readings, want at least 10")
		}
	})
	return func() {
		cancel()
		reader.Wait()
	}
}

// wantSteadyTimers measures until the guest's clock is known to be within 1%. A reading takes time, so that needs
// longer on a busy machine. The guest has no agent, and its date therefore advances exactly as its timers do.
func wantSteadyTimers(t *testing.T, b *Bed) {
	t.Helper()
	const shortest, longest = 10 * time.Second, 2 * time.Minute
	first := readGuestClock(t, b)
	for range 10 {
		if r := readGuestClock(t, b); r.to.Sub(r.from) < first.to.Sub(first.from) {
			first = r
		}
	}
	for {
		last := readGuestClock(t, b)
		least, most := last.lossSince(first)
		elapsed := last.from.Sub(first.to) / lab.Slow
		switch allowed := elapsed / 100; {
		case elapsed < shortest:
		case least > -allowed && most < allowed:
			t.Logf("%s lost between %v and %v of %v", last.Source, least, most, elapsed)
			return
		case least > allowed || most < -allowed || elapsed > longest:
			t.Errorf("%s lost between %v and %v of %v, want less than 1%%", last.Source, least, most, elapsed)
			return
		}
	}
}

// TestTunedGuestKeepsTime gives a guest with two vCPUs an invariant TSC, and no kernel options for its clock. It
// measures that clock under steady traffic, and follows it through a move and a failover.
func TestTunedGuestKeepsTime(t *testing.T) {
	b := own(t, Options{Hosts: 2, Kind: lab.KVM, Config: slowHosts}, 2)
	g := b.g1(128)
	g.CPUs = 2
	must(t, b.WriteDomain(g))
	tuned := saidOn(t, b, "h1", "virsh -q define /opt/hamgr/guest/g1.xml && hamgr tune g1 --yes")
	t.Log(tuned)
	wantText(t, "the tuning", tuned, "clock: an invariant TSC")

	t.Log("the tuning of a host with another frequency")
	onHost(t, b, "h1", `virsh dumpxml g1 | sed -E 's/(frequency=[^0-9]+)[0-9]+/\11000000000/' >/tmp/g1.xml &&
virsh -q define /tmp/g1.xml`)
	wantText(t, "libvirt's refusal", wantFailure(t, b, "h1", "virsh -q start g1"), "TSC frequency")
	wantText(t, "the repair", saidOn(t, b, "h1", "hamgr tune g1 --yes && virsh -q start g1"), "cannot scale")
	must(t, b.WaitPing(t.Context(), guestAddr))

	t.Log("steady traffic")
	c := protect(t, b)
	wantSteadyTimers(t, b)
	p := protectedNow(t, b)
	t.Logf("the guest was paused for %.1f%% of the time, in %d checkpoints", p.Stats.Stood, p.Stats.Epochs)
	if s := p.Stats; s.Stood < 3 || !s.InvariantTSC || s.ClockLoss > 0 || s.TimerLoss > 0 {
		t.Errorf("got %+v, want pauses of at least 3%%, an invariant TSC and no loss", s)
	}

	t.Log("a move")
	defer watchGuestClock(t, b)()
	tell(t, b, "h1", "move", "g1")
	p = protectedAfter(t, b, p.Generation)
	waitAnswers(t, c, 20)

	t.Log("a failover")
	kill(t, b, p.Primary, qemuG1) // Two hosts without a witness could not decide on a power failure.
	awaitGuest(t, b, "the failover", func(now apiv1.ProtectionStatus) bool { return now.Primary == p.Backup })
	waitAnswers(t, c, 20)
	wantSteadyTimers(t, b)
	verdict(t, c)
	if left := saidOn(t, b, "h1", "hamgr tune g1 --undo >/dev/null && virsh dumpxml --inactive g1 | sed -n /tsc/p"); left != "" {
		t.Errorf("got %s after the undo, want no settings for the TSC", left)
	}
}
