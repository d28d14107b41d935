package guestnet

import (
	"errors"
	"fmt"
	"net"
	"reflect"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
)

// wantUsers compares the guests and the replicas of br0 on each host.
func (s *site) wantUsers(after time.Duration, want string) {
	s.t.Helper()
	time.Sleep(after)
	type names struct{ guests, replicas []string }
	var got []names
	for _, h := range s.hosts {
		part := reported(s.state(), h.name, "br0")
		got = append(got, names{part.Guests, part.Replicas})
	}
	if fmt.Sprint(got) != want {
		s.t.Errorf("got the users %v, want %s", got, want)
	}
}

func TestUsersFollowAMoveWithoutLibvirt(t *testing.T) {
	simulate(t, 3, func(s *site) {
		s.wantUsers(0, "[{[g1] []} {[] [g1]} {[] []}]")
		s.do(func() {
			s.hosts[1].libvirtErr = errors.New("libvirt is busy")
			s.g1.Primary, s.g1.Backup = "h2", "h3"
		})
		s.wantUsers(time.Second, "[{[] []} {[g1] []} {[] [g1]}]")
	})
}

func TestWhenAGuestIsInspected(t *testing.T) {
	const before, after = "[{[g1] []} {[] [g1]}]", "[{[] []} {[] []}]"
	for name, c := range map[string]struct {
		change      func(*core.Protection)
		soon, later string
	}{
		"periodically":        {func(p *core.Protection) { p.Phase = core.Solo }, before, after},
		"in a new generation": {func(p *core.Protection) { p.Phase, p.Generation = core.Syncing, 2 }, after, after},
		"not while it is off": {func(p *core.Protection) { p.Phase = core.Off }, before, before},
		"never as a function": {func(p *core.Protection) { p.Function = true }, before, before},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 2, func(s *site) {
				s.do(func() {
					s.nics = nil
					c.change(&s.g1)
				})
				s.wantUsers(2*time.Second, c.soon)
				s.wantUsers(refreshInterval, c.later)
			})
		})
	}
}

func TestOnlyValidAddressesOfLocalGuestsAreRemembered(t *testing.T) {
	w, h := idleWorker()
	m, s := New(*w.Config), h.site
	s.g1.Domain, s.g1.Primary, s.g1.Phase = "g1", "h1", core.Protected
	s.nics = []hostnet.NIC{{Bridge: "br0"}, {Bridge: "br0", MAC: guestMAC.String()}}
	m.inspectGuests(t.Context(), h)
	if got := m.attached["g1"].macs["br0"]; !reflect.DeepEqual(got, []net.HardwareAddr{guestMAC}) {
		t.Errorf("got the addresses %q, want only %s", got, guestMAC)
	}

	s.g1.Primary = "h2"
	m.inspectGuests(t.Context(), h)
	if len(m.attached) > 0 {
		t.Errorf("got %v after the guest has left, want nothing", m.attached)
	}
}

func TestOnlyTheGuestsHostNamesItsNetworks(t *testing.T) {
	var g1 core.Protection
	g1.Primary, g1.Backup = "h2", "h1"
	names := []string{"g1"}
	s := core.State{Protections: map[string]core.Protection{"g1": g1}, Parts: map[string][]core.PartRecord{
		"h1": {{Part: core.Part{Kind: core.NetworkPart, Name: "br9", Guests: names}}},
		"h2": {
			{Part: core.Part{Kind: core.NetworkPart, Name: "br0", Guests: names}},
			{Part: core.Part{Kind: core.StoragePart, Name: "/a", Guests: names}},
		},
	}}
	got := wantedNetworks(s, "h1", map[string]attachment{"g1": {networks: []string{"br9"}}})
	if want := map[string]users{"br0": {replicas: names}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
