package command

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/shell"
)

// seeEvents is the advice for failures whose cause is in the event log.
const seeEvents = "run hamgr events for details"

func seeExplain(guest string) string { return "run hamgr explain " + shell.Arg(guest) + " for details" }

// protectionPath returns the API path of a guest's protection. A guest's name may contain any character.
func protectionPath(guest string) string { return "/v1/protections/" + url.PathEscape(guest) }

// loadedStatus returns the cluster's status. It fails if the node has not loaded the cluster's state, so that an empty
// status is not mistaken for an empty cluster.
func (a *App) loadedStatus(ctx context.Context) (apiv1.Status, error) {
	s, err := a.Client().Status(ctx)
	if err != nil {
		return s, err
	}
	return s, s.Known()
}

// guestStatus returns the status of one protected guest.
func (a *App) guestStatus(ctx context.Context, name string) (apiv1.ProtectionStatus, error) {
	s, err := a.Client().Status(ctx)
	if err != nil {
		return apiv1.ProtectionStatus{}, err
	}
	return s.Guest(name)
}

// allGuests returns the guests of all reachable hosts, whether they are protected or not.
func (a *App) allGuests(ctx context.Context) ([]apiv1.HostGuest, error) {
	return client.Get[[]apiv1.HostGuest](ctx, a.Client(), "/v1/guests")
}

// guestNames returns the sorted names of guests, each name once.
func guestNames(guests []apiv1.HostGuest) (names []string) {
	for _, g := range guests {
		names = append(names, g.Domain)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// protectedNames returns the names of protected guests, in the given order.
func protectedNames(guests []apiv1.ProtectionStatus) (names []string) {
	for _, p := range guests {
		names = append(names, p.Domain)
	}
	return names
}

// forEachGuest calls do for each guest in turn. It continues after a failure, and the first failure determines the exit
// code. With -o json, the results of several guests are printed as one list.
func (a *App) forEachGuest(cmd *cobra.Command, guests []string, do func(a *App, guest string) error) error {
	if len(guests) == 1 {
		return do(a, guests[0])
	}
	results, status := []json.RawMessage{}, 0
	for _, guest := range guests {
		guestApp, result := *a, &bytes.Buffer{}
		if a.JSON() {
			guestApp.Out = result
		}
		err := do(&guestApp, guest)
		if cmd.Context().Err() != nil {
			return cmp.Or(err, cmd.Context().Err())
		}
		if err != nil {
			status = cmp.Or(status, a.fail(err, cmd.CommandPath()))
		} else if result.Len() > 0 {
			results = append(results, result.Bytes())
		}
	}
	return a.finish(results, status)
}
