package command

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// inventory holds the names that exist in the cluster.
type inventory struct {
	guests      []string // Includes unprotected guests and scale groups.
	hosts       []string
	unreachable []string // Hosts whose guests are missing from the list.
}

func (a *App) inventory(ctx context.Context) (inv inventory, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	s, err := a.loadedStatus(ctx)
	if err != nil {
		return inv, err
	}
	if s.Stale != nil {
		return inv, errors.New(s.Stale.Reason)
	}
	all, err := a.allGuests(ctx)
	inv.guests = slices.Concat(guestNames(all), s.ScaleGroups, protectedNames(s.Protections))
	for _, n := range s.Nodes {
		inv.hosts = append(inv.hosts, n.Name)
		if !n.Witness && n.State != "alive" && n.State != "unknown" {
			inv.unreachable = append(inv.unreachable, n.Name)
		}
	}
	return inv, err
}

// noSuchGuest returns the error for a name that is not in the inventory.
func (inv inventory) noSuchGuest(name string) *apiv1.Error {
	advice := cmp.Or(apiv1.DidYouMean(name, inv.guests), "run hamgr status --all to list all guests")
	if len(inv.unreachable) > 0 {
		return apiv1.Failure(apiv1.CodeNotFound, advice, "%s is not protected, and no reachable host has a guest "+
			"with that name (unreachable: %s)", name, strings.Join(inv.unreachable, ", "))
	}
	return apiv1.Failure(apiv1.CodeNotFound, advice, "no guest named %q", name)
}
