package core

import (
	"cmp"
	"fmt"
	"slices"
)

// PlannedMove is a move of a guest to its preferred host, as hamgr balance plans it.
type PlannedMove struct {
	Domain   string `json:"domain"`
	From     string `json:"from"`
	To       string `json:"to"`
	Reboots  bool   `json:"may_reboot,omitempty"` // in restart mode, QEMU may be unable to live-migrate the guest
	Obstacle string `json:"stays,omitempty"`      // why the guest cannot move; empty if it can
	Off      bool   `json:"off,omitempty"`        // it moves without being started
}

// BalanceExcept plans a move for each guest that is not on its preferred host, in the order of guests. usable reports
// whether a host can take guests. refused has the reason for each guest that is already known to stay.
func BalanceExcept(guests []Protection, usable func(host string) bool, refused map[string]string) []PlannedMove {
	list, moves := []PlannedMove{}, map[string]string{}
	groupOf, members := map[string]string{}, map[string][]Protection{}
	for _, p := range guests {
		if p.AntiAffinity != "" {
			groupOf[p.Domain] = p.AntiAffinity
			members[p.AntiAffinity] = append(members[p.AntiAffinity], p)
		}
		if home := p.HomeHost(); home != "" && home != p.Primary {
			h := PlannedMove{
				Domain: p.Domain, From: p.Primary, To: home, Off: p.Phase == Off, Reboots: p.Mode == ModeRestart && p.Phase != Off,
				Obstacle: cmp.Or(p.whyNotHome(usable), refused[p.Domain]),
			}
			list = append(list, h)
			if h.Obstacle == "" {
				moves[p.Domain] = home
			}
		}
	}

	for i, h := range list { // cancel the moves that would violate an anti-affinity group
		group := members[groupOf[h.Domain]]
		near := slices.IndexFunc(group, func(o Protection) bool {
			return o.Domain != h.Domain && o.runs() && cmp.Or(moves[o.Domain], o.Primary) == h.To
		})
		if h.Obstacle == "" && near >= 0 {
			list[i].Obstacle = fmt.Sprintf("%s of its anti-affinity group would be on the same host",
				group[near].Domain)
			delete(moves, h.Domain)
		}
	}

	return list
}

// whyNotHome says why the guest cannot move to its preferred host now, or returns "" if it can.
func (p Protection) whyNotHome(usable func(host string) bool) string {
	switch home := p.HomeHost(); {
	case !usable(home):
		return home + " is down or drained"
	case slices.Contains(p.Diverged, home):
		return home + " has a diverged copy of it"
	case p.Phase != Protected && p.Phase != Off:
		return "it is " + string(p.Phase)
	case p.Moving || p.Suspended:
		return "it is moving or suspended"
	case p.Pinned != "" && p.Pinned != home:
		return "its backup host is pinned to " + p.Pinned
	}
	return ""
}
