package guestnet

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestUnusedNetworkIsFollowedUntilItWorks(t *testing.T) {
	simulate(t, 3, func(s *site) {
		s.hosts[0].setSilent(true)
		s.do(func() { s.g1.Primary, s.g1.Backup = "", "" })
		s.after(3*linger, firstFailed)

		s.hosts[0].setSilent(false)
		s.after(linger/2, allHealthy)
		s.after(linger, "- - -")

		s.do(func() { s.g1.Primary = "h3" })
		s.after(2*time.Second, allHealthy)
	})
}

func TestOnlyLeftoverNetworksAreRemoved(t *testing.T) {
	simulate(t, 1, func(s *site) {
		if got := s.hosts[0].table.Parts(); len(got) != 1 || got[0].Kind != core.StoragePart {
			s.t.Errorf("got %+v, want only the storage", got)
		}
	}, func(s *site) {
		s.nics = nil
		s.hosts[0].table.Set(core.Part{Kind: core.NetworkPart, Name: "br9", Health: core.HealthOK})
		s.hosts[0].table.Set(core.Part{Kind: core.StoragePart, Name: "br0", Health: core.HealthFailed})
	})
}
