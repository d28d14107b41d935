package command

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// LookupTimeout bounds the requests that only serve to improve an error message.
const LookupTimeout = 5 * time.Second

// ExplainNotFound improves a "not found" error if one of the command's arguments is a mistyped name. Without it,
// a guest that does not exist would be reported as "not protected".
func (a *App) ExplainNotFound(err error) error {
	e, ok := errors.AsType[*apiv1.Error](err)
	if !ok || e.ExitCode() != ExitNotFound || a.running == nil {
		return err
	}
	name, isGuest := a.subjectOf(e)
	if name == "" {
		return err
	}

	inv, lookupErr := a.Inventory(a.running.Context())
	known := inv.hosts
	if isGuest {
		known = inv.Guests
	}
	if lookupErr != nil || slices.Contains(known, name) {
		return err
	}

	// These two messages suggest that the guest exists, so they are replaced. Others only get a suggestion as advice.
	detail := apiv1.DetailOf(e)
	misleading := detail == apiv1.DetailNotProtected || detail == apiv1.DetailNoFailover
	if isGuest && misleading {
		return inv.NoSuchGuest(name)
	}
	return apiv1.Failure(e.Code, cmp.Or(apiv1.DidYouMean(name, known), e.Advice), "%v", err)
}

// subjectOf returns the argument of the running command that an error is about, and whether it stands for a guest or
// a host. It relies on the placeholders in the command's usage line.
func (a *App) subjectOf(e *apiv1.Error) (name string, isGuest bool) {
	// For "move <guest> [<host>]", the placeholders are "<guest>" and "[<host>]". The last one covers extra arguments.
	placeholders := slices.DeleteFunc(strings.Fields(a.running.Use)[1:], func(p string) bool {
		return strings.HasPrefix(p, "...")
	})
	for i, arg := range a.running.Flags().Args() {
		if !e.Names(arg) || len(placeholders) == 0 {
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
