package command

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
)

// protectionPath is a protection's place in the API; a domain's name may hold anything.
func protectionPath(domain string) string { return "/v1/protections/" + url.PathEscape(domain) }

func (a *App) find(ctx context.Context, name string) (client.ProtectionStatus, error) {
	s, err := a.Client().Status(ctx)
	if err != nil {
		return client.ProtectionStatus{}, err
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
	return a.complete(cmd, func(s client.Status) (names []string) {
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
	var all []client.HostGuest
	if len(args) == 0 && a.Client().Do(ctx, http.MethodGet, "/v1/guests", nil, &all) != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	for _, g := range all {
		if g.Running && !g.Protected {
			names = append(names, g.Domain)
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// CompleteNodes offers the names of the nodes to a shell.
func (a *App) CompleteNodes(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return a.complete(cmd, func(s client.Status) (names []string) {
		for _, n := range s.Nodes {
			names = append(names, n.Name)
		}
		return names
	})
}

func (a *App) completeGroups(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return a.complete(cmd, func(s client.Status) (names []string) {
		for _, p := range s.Protections {
			if p.AntiAffinity != "" && !slices.Contains(names, p.AntiAffinity) {
				names = append(names, p.AntiAffinity)
			}
		}
		return names
	})
}

func (a *App) complete(cmd *cobra.Command, names func(client.Status) []string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completeTimeout)
	defer cancel()
	s, err := a.Client().Status(ctx)
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return names(s), cobra.ShellCompDirectiveNoFileComp
}
