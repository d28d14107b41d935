package command

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Inventory holds the names that exist in the cluster.
type Inventory struct {
	Guests      []string // Includes unprotected guests and scale groups.
	hosts       []string
	unreachable []string // Hosts whose guests are missing from the list.
}

// Inventory asks the cluster for its names. It fails if the answer could be out of date.
func (a *App) Inventory(ctx context.Context) (inv Inventory, err error) {
	ctx, cancel := context.WithTimeout(ctx, LookupTimeout)
	defer cancel()
	s, err := a.LoadedStatus(ctx)
	if err != nil {
		return inv, err
	}
	if s.Stale != nil {
		return inv, errors.New(s.Stale.Reason)
	}
	all, err := a.AllGuests(ctx)
	inv.Guests = slices.Concat(guestNames(all), s.ScaleGroups, ProtectedNames(s.Protections))
	for _, n := range s.Nodes {
		inv.hosts = append(inv.hosts, n.Name)
		if !n.Witness && n.IsDown() {
			inv.unreachable = append(inv.unreachable, n.Name)
		}
	}
	return inv, err
}

// AllHostsAreUp reports whether no host is known to be unreachable.
func (inv Inventory) AllHostsAreUp() bool { return len(inv.unreachable) == 0 }

// NoSuchGuest returns the error for a name that is not in the inventory.
func (inv Inventory) NoSuchGuest(name string) *apiv1.Error {
	advice := cmp.Or(apiv1.DidYouMean(name, inv.Guests), "run hamgr status --all to list all guests")
	if len(inv.unreachable) > 0 {
		return apiv1.Failure(apiv1.CodeNotFound, advice, "%s is not protected, and no reachable host has a guest "+
			"with that name (unreachable: %s)", name, strings.Join(inv.unreachable, ", "))
	}
	return apiv1.Failure(apiv1.CodeNotFound, advice, "no guest named %q", name)
}
