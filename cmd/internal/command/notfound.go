package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// lookupTimeout bounds the requests that only serve to improve an error message.
const lookupTimeout = 5 * time.Second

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

// explainNotFound improves a "not found" error if one of the command's arguments is a mistyped name. Without it,
// a guest that does not exist would be reported as "not protected".
func (a *App) explainNotFound(err error) error {
	e, ok := errors.AsType[*apiv1.Error](err)
	if !ok || e.ExitCode() != exitNotFound || a.running == nil {
		return err
	}
	name, isGuest := a.nameIn(e.Message)
	if name == "" {
		return err
	}

	inv, lookupErr := a.inventory(a.running.Context())
	known := inv.hosts
	if isGuest {
		known = inv.guests
	}
	if lookupErr != nil || slices.Contains(known, name) {
		return err
	}

	// These two messages suggest that the guest exists, so they are replaced. Others only get a suggestion as advice.
	misleading := strings.Contains(e.Message, "not protected") || strings.HasPrefix(e.Message, "no failover of")
	if isGuest && misleading {
		return inv.noSuchGuest(name)
	}
	return apiv1.Failure(e.Code, cmp.Or(apiv1.DidYouMean(name, known), e.Advice), "%v", err)
}

// nameIn returns the argument of the running command that a message mentions, and whether it stands for a guest or a
// host. It relies on the placeholders in the command's usage line.
func (a *App) nameIn(message string) (name string, isGuest bool) {
	// For "move <guest> [<host>]", the placeholders are "<guest>" and "[<host>]". The last one covers extra arguments.
	placeholders := slices.DeleteFunc(strings.Fields(a.running.Use)[1:], func(p string) bool {
		return strings.HasPrefix(p, "...")
	})
	for i, arg := range a.running.Flags().Args() {
		mentioned := strings.Contains(" "+message+" ", " "+arg+" ") || strings.Contains(message, fmt.Sprintf("%q", arg))
		if !mentioned || len(placeholders) == 0 {
			continue
		}
		switch strings.Trim(placeholders[min(i, len(placeholders)-1)], "[<>].") {
		case "guest":
			return arg, true
		case "host", "node":
			return arg, false
		}
	}
	return "", false
}
