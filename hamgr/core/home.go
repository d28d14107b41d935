package core

import (
	"cmp"
	"fmt"
	"slices"
)

// A guest never returns to its home by itself: each move is a risk, and an operator chooses its time.

// HomeHost is where the guest belongs; empty: anywhere.
func (p Protection) HomeHost() string { return cmp.Or(p.Prefer, p.Home) }

// AsHome is the host for Order.Home or Command.Home, or "" while an older hamgr is in the cluster.
func (s State) AsHome(host string) string {
	if s.Level() < Since["Command.home"] {
		return ""
	}
	return host
}

// evacuate moves a guest off its host. One that an earlier release has protected has that host as its home from now on.
func (d *decider) evacuate(p Protection, cause string) decision {
	return propose(p, Command{Kind: Move, Cause: cause, Home: d.state.AsHome(cmp.Or(p.Home, p.Primary))})
}

// Homecoming is the move of a guest to its home.
type Homecoming struct {
	Domain  string `json:"domain"`
	From    string `json:"from"`
	To      string `json:"to"`
	Reboots bool   `json:"may_reboot,omitempty"` // it is in mode restart, and QEMU may be unable to migrate it
	Stays   string `json:"stays,omitempty"`      // why it does not move
}

// Balance lists the guests that are away from home, in the order of guests. usable says which hosts can take one.
func Balance(guests []Protection, usable func(host string) bool) []Homecoming {
	return BalanceExcept(guests, usable, nil)
}

// BalanceExcept is Balance for a plan in which some guests are known to stay. refused has the reason for each of them.
func BalanceExcept(guests []Protection, usable func(host string) bool, refused map[string]string) []Homecoming {
	list, moves := []Homecoming{}, map[string]string{}
	for _, p := range guests {
		if home := p.HomeHost(); home != "" && home != p.Primary {
			h := Homecoming{Domain: p.Domain, From: p.Primary, To: home, Reboots: p.Mode == ModeRestart, Stays: p.whyAway(usable)}
			h.Stays = cmp.Or(h.Stays, refused[p.Domain])
			if list = append(list, h); h.Stays == "" {
				moves[p.Domain] = home
			}
		}
	}
	for i, h := range list {
		p := guests[slices.IndexFunc(guests, func(p Protection) bool { return p.Domain == h.Domain })]
		near := slices.IndexFunc(guests, func(o Protection) bool {
			return o.Domain != p.Domain && o.AntiAffinity == p.AntiAffinity && o.runs() && cmp.Or(moves[o.Domain], o.Primary) == h.To
		})
		if h.Stays == "" && p.AntiAffinity != "" && near >= 0 {
			list[i].Stays = fmt.Sprintf("%s of its anti-affinity group would be on the same host", guests[near].Domain)
			delete(moves, h.Domain)
		}
	}
	return list
}

func (p Protection) whyAway(usable func(host string) bool) string {
	switch home := p.HomeHost(); {
	case !usable(home):
		return home + " is down or drained"
	case slices.Contains(p.Diverged, home):
		return home + " has a diverged copy of it"
	case p.Phase != Protected:
		return "it is " + string(p.Phase)
	case p.Moving || p.Suspended:
		return "it is moving or suspended"
	case p.Pinned != "" && p.Pinned != home:
		return "its backup host is pinned to " + p.Pinned
	}
	return ""
}
