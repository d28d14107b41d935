package command

import (
	"context"
	"net/url"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

// ProtectionPath returns the API path of a guest's protection. A guest's name may contain any character.
func ProtectionPath(guest string) string { return "/v1/protections/" + url.PathEscape(guest) }

// LoadedStatus returns the cluster's status. It fails if the node has not loaded the cluster's state, so that an empty
// status is not mistaken for an empty cluster.
func (a *App) LoadedStatus(ctx context.Context) (apiv1.Status, error) {
	s, err := a.Status(ctx)
	if err != nil {
		return s, err
	}
	return s, s.Known()
}

// GuestStatus returns the status of one protected guest.
func (a *App) GuestStatus(ctx context.Context, name string) (apiv1.ProtectionStatus, error) {
	s, err := a.Status(ctx)
	if err != nil {
		return apiv1.ProtectionStatus{}, err
	}
	return s.Guest(name)
}

// AllGuests returns the guests of all reachable hosts, whether they are protected or not.
func (a *App) AllGuests(ctx context.Context) ([]apiv1.HostGuest, error) {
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

// ProtectedNames returns the names of protected guests, in the given order.
func ProtectedNames(guests []apiv1.ProtectionStatus) (names []string) {
	for _, p := range guests {
		names = append(names, p.Domain)
	}
	return names
}

// LeftBehind lists the own images and the snapshots of one guest, or those on one host. A failed request yields an entry
// that says so.
func (a *App) LeftBehind(ctx context.Context, guest, host string) []apiv1.LeftBehind {
	ctx, cancel := context.WithTimeout(ctx, LookupTimeout)
	defer cancel()
	list, err := a.Client().LeftBehind(ctx, guest, host)
	if err != nil {
		return []apiv1.LeftBehind{{Host: host, Unknown: apiv1.AsError(err).Message}}
	}
	return list
}

// WarnAboutLeftBehind prints a result of LeftBehind.
func (a *App) WarnAboutLeftBehind(list []apiv1.LeftBehind) {
	for _, l := range list {
		for _, text := range l.Warnings() {
			a.Warnf("%s", text)
		}
	}
}
