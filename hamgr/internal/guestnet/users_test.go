package guestnet

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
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
