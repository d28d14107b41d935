package command

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// seeEvents is the advice for failures whose cause is in the event log.
const seeEvents = "run hamgr events for details"

func seeExplain(guest string) string { return "run hamgr explain " + shell.Arg(guest) + " for details" }

// protectionPath is a protection's place in the API; a domain's name may hold anything.
func protectionPath(domain string) string { return "/v1/protections/" + url.PathEscape(domain) }

func (a *App) find(ctx context.Context, name string) (apiv1.ProtectionStatus, error) {
	s, err := a.Client().Status(ctx)
	if err != nil {
		return apiv1.ProtectionStatus{}, err
	}
	return s.Guest(name)
}

func (a *App) isLost(ctx context.Context, name string) bool {
	p, err := a.find(ctx, name)
	return err == nil && p.Phase == core.Lost
}

// completeTimeout bounds how long a shell hangs on the tabulator key.
const completeTimeout = time.Second

func (a *App) completeDomains(cmd *cobra.Command, args []string, text string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.CompleteDomains(cmd, args, text)
}

// CompleteDomains offers the names of protected guests to a shell, for as many as a command takes.
func (a *App) CompleteDomains(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return a.complete(cmd, func(s apiv1.Status) (names []string) {
		for _, p := range s.Protections {
			names = append(names, p.Domain)
		}
		return names
	})
}

// completeUnprotected offers the guests that hamgr protect is for.
func (a *App) completeUnprotected(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completeTimeout)
	defer cancel()
	var all []apiv1.HostGuest
	if a.Client().Do(ctx, http.MethodGet, "/v1/guests", nil, &all) != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	for _, g := range all {
		if !g.Protected && !slices.Contains(args, g.Domain) {
			names = append(names, g.Domain)
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// completeGuests offers all guests, whether they are protected or not.
func (a *App) completeGuests(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), completeTimeout)
	defer cancel()
	all, err := client.Get[[]apiv1.HostGuest](ctx, a.Client(), "/v1/guests")
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return guestNames(all), cobra.ShellCompDirectiveNoFileComp
}

// guestNames returns the sorted names of guests, each name once.
func guestNames(guests []apiv1.HostGuest) (names []string) {
	for _, g := range guests {
		names = append(names, g.Domain)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// completeMove offers a protected guest, and then the hosts to which it can move.
func (a *App) completeMove(cmd *cobra.Command, args []string, text string) ([]string, cobra.ShellCompDirective) {
	if len(args) != 1 {
		return a.completeDomains(cmd, args, text)
	}
	return a.complete(cmd, func(s apiv1.Status) (names []string) {
		p, _ := s.Guest(args[0]) // For an unknown guest, all hosts are offered.
		for _, n := range s.Nodes {
			if n.Usable() && n.Name != p.Primary {
				names = append(names, n.Name)
			}
		}
		return names
	})
}

// CompleteNodes offers the names of the nodes to a shell.
func (a *App) CompleteNodes(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return a.complete(cmd, func(s apiv1.Status) (names []string) {
		for _, n := range s.Nodes {
			names = append(names, n.Name)
		}
		return names
	})
}

func (a *App) completeGroups(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return a.complete(cmd, func(s apiv1.Status) (names []string) {
		for _, p := range s.Protections {
			if p.AntiAffinity != "" && !slices.Contains(names, p.AntiAffinity) {
				names = append(names, p.AntiAffinity)
			}
		}
		return names
	})
}

func (a *App) complete(cmd *cobra.Command, names func(apiv1.Status) []string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completeTimeout)
	defer cancel()
	s, err := a.Client().Status(ctx)
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return names(s), cobra.ShellCompDirectiveNoFileComp
}

// each does something for several guests, one after another. A failure does not keep the others from their turn, and the first one gives
// the exit code. With -o json the results are one list.
func (a *App) each(cmd *cobra.Command, guests []string, do func(a *App, guest string) error) error {
	if len(guests) == 1 {
		return do(a, guests[0])
	}
	results, status := []json.RawMessage{}, 0
	for _, guest := range guests {
		one, result := *a, &bytes.Buffer{}
		if a.format == "json" {
			one.Out = result
		}
		err := do(&one, guest)
		if cmd.Context().Err() != nil {
			return cmp.Or(err, cmd.Context().Err())
		}
		if err != nil {
			status = cmp.Or(status, a.fail(err, cmd.CommandPath()))
		} else if result.Len() > 0 {
			results = append(results, result.Bytes())
		}
	}
	if err := a.Print(results, func(io.Writer) {}); err != nil || status == 0 {
		return err
	}
	return &exitStatus{status, nil}
}
