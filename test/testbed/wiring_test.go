package testbed

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/alarm"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// awaitGuestNetwork waits until the hosts report the given health of br0.
func awaitGuestNetwork(t *testing.T, b *Bed, health core.Health, hosts ...string) apiv1.Status {
	t.Helper()
	matches := func(r core.PartRecord) bool { return r.Name == "br0" && r.Health == health }
	return await(t, b, fmt.Sprintf("br0 is %s on %v", health, hosts), func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		return !slices.ContainsFunc(hosts, func(host string) bool { return !slices.ContainsFunc(s.Parts[host], matches) })
	})
}

// awaitNetworkAlarm waits until the Doctor inspector has heard that a host's guest network is up or down.
func awaitNetworkAlarm(t *testing.T, b *Bed, host, status string) {
	t.Helper()
	until(t, b, func() error {
		list, err := b.Alarms()
		for _, a := range list {
			if d := a.Event.Details; a.Event.Type == alarm.GuestNetwork && d["hostname"] == host && d["status"] == status {
				return nil
			}
		}
		return fmt.Errorf("got the alarms %+v (%w), want the guest network of %s %s", list, err, host, status)
	})
}

// wantNoMoveSince checks that g1 has not been sent away from a network since the given status. A busy machine can cause
// other changes of its hosts.
func wantNoMoveSince(t *testing.T, b *Bed, before apiv1.Status) {
	t.Helper()
	events, err := b.Events(t.Context(), "h1")
	must(t, err)
	for _, e := range events {
		if e.Index > before.Index && e.Domain == "g1" && strings.Contains(e.Cause, "the network br0") {
			t.Errorf("got the event %+v, want g1 and its replica to stay", e)
		}
	}
}

// TestBrokenCableAndSwitch breaks the cable of the guest's host, and later those of all hosts.
func TestBrokenCableAndSwitch(t *testing.T) {
	t.Cleanup(endShared) // The hosts stay on probation, which would change the placement in other tests.
	b, c := protectedGuest(t)
	awaitGuestNetwork(t, b, core.HealthOK, b.hosts...)
	broken := protectedNow(t, b).Primary

	must(t, b.Host(broken).Cut("guest"))
	s := await(t, b, "g1 and its replica have left "+broken, func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Phase == core.Protected && g.Primary != broken && g.Backup != broken
	})
	waitAnswers(t, c, 20)
	verdict(t, c)
	got := slices.DeleteFunc(s.Problems, func(p apiv1.Problem) bool {
		return !strings.Contains(p.Message, "eth1") && !strings.Contains(p.Message, "second_addr")
	})
	if len(got) != 1 || got[0].Host != broken || got[0].Device != "eth1" {
		t.Errorf("got the problems %v, want one about eth1 on %s", got, broken)
	}
	awaitNetworkAlarm(t, b, broken, "down")
	must(t, b.Host(broken).Heal("guest"))
	awaitNetworkAlarm(t, b, broken, "up")

	// The guest's host fails last and recovers first, so that the result does not depend on how fast the hosts report.
	p := protectedNow(t, b)
	hosts := []string{broken, p.Backup, p.Primary}
	for _, host := range hosts {
		must(t, b.Host(host).Cut("guest"))
		awaitGuestNetwork(t, b, core.HealthFailed, host)
	}
	awaitOn(t, b, "h1", "hamgr explain g1 | grep 'it stays on .*; the network br0 on "+p.Backup+"'")
	for _, host := range []string{p.Primary, p.Backup} {
		must(t, b.Host(host).Heal("guest"))
		awaitGuestNetwork(t, b, core.HealthOK, host)
	}
	wantNoMoveSince(t, b, s)
	must(t, b.WaitPing(t.Context(), guestAddr))
}
