//go:build soak

package testbed

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// TestRehearsalsTouchNothing rehearses a guest with disks in both modes. The replica must still have all of the guest's
// writes afterwards.
func TestRehearsalsTouchNothing(t *testing.T) {
	for mode, did := range map[string]string{"buffer": "resumed", "restart": "booted"} {
		t.Run(mode, func(t *testing.T) {
			b := use(t)
			r := startForRestart(t, b, false)
			tell(t, b, "h1", "protect", "g1", "--mode", mode)
			giveProbe(t, b, "g1")
			if _, err := b.Disk(t.Context(), "/disk?writes_per_s=50"); err != nil {
				t.Fatal(err)
			}
			r.tell(t)
			text := order(t, b, "h2", "rehearse", "--all")
			if t.Log(text); !strings.Contains(text, "g1 "+did) || !strings.Contains(text, "passed its probe after") {
				t.Errorf("got %q, want %q and a passed probe", text, did)
			}
			r.tell(t)
			p := protectedNow(t, b)
			powerOff(t, b, p.Primary)
			runsOn(t, b, p.Backup)
			must(t, b.WaitPing(t.Context(), guestAddr))
			r.check(t)
			b.repair(t)
			b.endDisks(t)
		})
	}
}

// TestRehearsalFails uses a probe that another machine answers, so only an isolated copy fails it. The alarm lasts
// until a rehearsal passes. A failover or a stop of hamgr cancels a rehearsal.
func TestRehearsalFails(t *testing.T) {
	b, c := protectedGuest(t)
	p := protectedNow(t, b)
	tell(t, b, "h1", "protect", "g1", "--probe", "tcp://10.77.0.100:12345")
	if text, err := b.Hamgr(t.Context(), "h1", "rehearse", "g1", "--timeout", "2s"); exitStatus(err) != 1 || !strings.Contains(text, "did not answer") {
		t.Errorf("got %q and error %v, want exit status 1 for a failed probe", text, err)
	}
	awaitAlarm(t, b, "hamgr.protection.rehearsal")
	tell(t, b, "h1", "protect", "g1", "--probe", "")
	order(t, b, "h1", "rehearse", "g1")
	awaitOn(t, b, "h1", "! hamgr alarm list | grep rehearsal")

	tell(t, b, "h1", "protect", "g1", "--probe", "tcp://10.77.0.100:12345")
	for _, end := range []func(){func() { order(t, b, "h1", "move", "g1") }, func() { kill(t, b, p.Backup, agent) }} {
		p = protectedNow(t, b)
		onHost(t, b, p.Backup, "setsid hamgr rehearse g1 --timeout 10m >/dev/null 2>&1 &")
		awaitOn(t, b, p.Backup, "virsh list --state-running --name | grep -q rehearsal")
		end()
		awaitOn(t, b, p.Backup, `test -z "$(virsh list --all --name | grep rehearsal; ls -d `+DataDir+`/disks/rehearsal 2>/dev/null)"`)
		if now := protectedAfter(t, b, p.Generation); now.RehearsalFailed != "" {
			t.Errorf("got the failure %q for a cancelled rehearsal, want none", now.RehearsalFailed)
		}
	}
	waitAnswers(t, c, 20)
	verdict(t, c)
}

// TestBalance checks that a guest returns to its original host after a drain, and then moves to its preferred host.
// Finally, it is moved to the host that has no replica. A client keeps its connection throughout.
func TestBalance(t *testing.T) {
	b, c := protectedGuest(t)
	home := protectedNow(t, b).Primary
	order(t, b, "h1", "drain", home)
	if text := order(t, b, "h1", "balance"); !strings.Contains(text, "stays: "+home+" is ") {
		t.Errorf("got %q, want the guest to stay while %s is drained", text, home)
	}
	order(t, b, "h1", "undrain", home)
	protectedNow(t, b)
	t.Log(order(t, b, "h1", "balance"))
	p := protectedNow(t, b)
	if p.Primary != home {
		t.Errorf("got the guest on %s, want its original host %s", p.Primary, home)
	}
	onHost(t, b, "h1", "echo 'guests: {g1: {prefer: "+p.Backup+"}}' | hamgr apply - && hamgr status -o yaml | hamgr apply - | grep 'nothing differs' && hamgr balance")
	if now := protectedNow(t, b); now.Primary != p.Backup {
		t.Errorf("got the guest on %s, want its preferred host %s", now.Primary, p.Backup)
	}
	p = protectedNow(t, b)
	third := slices.DeleteFunc(slices.Clone(b.hosts), func(h string) bool { return h == p.Primary || h == p.Backup })[0]
	wantText(t, "move", order(t, b, "h1", "move", "g1", third), "g1 runs on "+third)
	waitAnswers(t, c, 20)
	verdict(t, c)
}

// TestStartOrder cuts the power of all hosts. g3 starts after g2, and g2 after g1, whose host returns last. In the
// second round, that host stays off.
func TestStartOrder(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
	for i, host := range b.hosts {
		name, addr := fmt.Sprint("g", i+1), fmt.Sprint("10.78.0.", 201+i)
		must(t, b.Start(t.Context(), host, image.Guest{Name: name, MemoryMiB: 128, MAC: fmt.Sprintf("52:54:00:78:00:%02x", i+1), IP: addr + "/24", Disks: []image.Disk{{}}}))
		onHost(t, b, host, "virsh -q autostart "+name)
		until(t, b, func() error { return b.accepts(t, addr+":7000") })
		flags := [][]string{{}, {"--after", "g1", "--after-timeout", "60s", "--mode", "restart"}, {"--after", "g2", "--after-timeout", "2m"}}[i]
		tell(t, b, "h1", append([]string{"protect", name, "--probe", "tcp://" + addr + ":7000", "--probe-timeout", "5s"}, flags...)...)
	}
	b.startsInOrder(t, []string{"h3", "h2", "h1"}, "g1", "g2", "g3")
	waited := b.startsInOrder(t, []string{"h3", "h2"}, "g2", "g3")
	if waited < 50*time.Second {
		t.Errorf("got g2 waiting for g1 for %v, want at least 50s", waited)
	}
}

// startsInOrder cuts the power, and returns the time from the start of the hosts until that of the first guest.
func (b *Bed) startsInOrder(t *testing.T, hosts []string, guests ...string) time.Duration {
	t.Helper()
	before := await(t, b, "all protected, with autostart", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		return !slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool { return p.Phase != core.Protected || !p.Autostart })
	})
	for _, host := range b.hosts { // No manager may see the others fail.
		signal(t, b, host, "-STOP", agent)
	}
	for _, host := range b.hosts {
		powerOff(t, b, host)
	}
	began := time.Now()
	for _, host := range hosts {
		must(t, b.Host(host).Start())
		must(t, b.Host(host).Ready(t.Context()))
	}
	answers := map[string]time.Time{}
	_, err := b.WaitStatus(t.Context(), "h3", 6*time.Minute, "the guests run", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		for _, p := range s.Protections {
			if _, seen := answers[p.Domain]; !seen && slices.Contains(guests, p.Domain) && b.accepts(t, "10.78.0.20"+p.Domain[1:]+":7000") == nil {
				answers[p.Domain] = time.Now()
			}
		}
		return len(answers) == len(guests)
	})
	must(t, err)
	events, err := b.Events(t.Context(), "h3")
	must(t, err)
	events = slices.DeleteFunc(events, func(e core.Event) bool { return e.Index <= before.Index || e.Kind != core.Restart })
	for i, e := range events {
		t.Logf("%s is started after %.1f s, and answers after %.1f s", e.Domain, e.Time.Sub(began).Seconds(), answers[e.Domain].Sub(began).Seconds())
		// The test polls less often than the hosts do, but a boot takes longer than its interval.
		if i >= len(guests) || e.Domain != guests[i] || i > 0 && e.Time.Before(answers[guests[i-1]].Add(-4*time.Second)) {
			t.Errorf("got the start of %s in position %d or too early, want the order %v", e.Domain, i+1, guests)
		}
	}
	if len(events) != len(guests) {
		t.Fatalf("got %d starts, want one for each of %v", len(events), guests)
	}
	return events[0].Time.Sub(began)
}

func (b *Bed) accepts(t *testing.T, addr string) error {
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	conn, err := b.dialFromClient(ctx, "tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err
}
