package guestnet

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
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

func TestBroadcastsUseRunningGuestsWithoutAFilter(t *testing.T) {
	a, b, filtered := hostnet.NIC{Bridge: "a"}, hostnet.NIC{Bridge: "b"}, hostnet.NIC{Bridge: "c", Filtered: true}
	var u users
	for i, step := range []struct {
		phase core.Phase
		nic   hostnet.NIC
		want  []hostnet.NIC
	}{
		{core.Off, a, nil},
		{core.Syncing, filtered, []hostnet.NIC{filtered}},
		{core.Protected, hostnet.NIC{}, []hostnet.NIC{filtered}}, // It has not been inspected yet.
		{core.Solo, a, []hostnet.NIC{a}},
		{core.Solo, filtered, []hostnet.NIC{a}},
		{core.Protected, b, []hostnet.NIC{a, b}},
	} {
		var p core.Protection
		p.Phase, p.Backup = step.phase, string(step.phase)
		if u.addInterface(p, step.nic); !slices.Equal(u.nics, step.want) {
			t.Errorf("step %d: got %+v, want %+v", i, u.nics, step.want)
		}
	}
	var suspended core.Protection
	suspended.Phase, suspended.Backup, suspended.Suspended = core.Protected, "suspended", true
	u.addInterface(suspended, a)
	if got, want := fmt.Sprint(u.backups, len(u.nics)), "[syncing protected suspended] 2"; got != want {
		t.Errorf("got the backup hosts and the number of interfaces %s, want %s", got, want)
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
