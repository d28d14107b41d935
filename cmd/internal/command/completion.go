package command

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// completionTimeout limits how long the shell blocks after the user presses Tab.
const completionTimeout = time.Second

// CompleteFlag makes the shell offer a fixed list of values for a flag.
func CompleteFlag(c *cobra.Command, flag string, values ...string) {
	_ = c.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
}

// complete fetches data from the cluster, and offers the names that the callback selects from it.
func complete[T any](
	cmd *cobra.Command, fetch func(context.Context) (T, error), names func(T) []string,
) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	data, err := fetch(ctx)
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return names(data), cobra.ShellCompDirectiveNoFileComp
}

// completeNodesIf offers the nodes that keep accepts.
func (a *App) completeNodesIf(
	cmd *cobra.Command, keep func(apiv1.Status, apiv1.NodeStatus) bool,
) ([]string, cobra.ShellCompDirective) {
	return complete(cmd, a.Client().Status, func(s apiv1.Status) (names []string) {
		for _, n := range s.Nodes {
			if keep(s, n) {
				names = append(names, n.Name)
			}
		}
		return names
	})
}

// CompleteNodes offers the names of all nodes.
func (a *App) CompleteNodes(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return a.completeNodesIf(cmd, func(apiv1.Status, apiv1.NodeStatus) bool { return true })
}

// CompleteManagers offers the nodes that are managers, or, if managers is false, those that are not.
func (a *App) CompleteManagers(managers bool) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return a.completeNodesIf(cmd, func(_ apiv1.Status, n apiv1.NodeStatus) bool { return n.Manager == managers })
	}
}

// CompleteProtected offers the protected guests, for any number of arguments.
func (a *App) CompleteProtected(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return complete(cmd, a.Client().Status, func(s apiv1.Status) []string { return ProtectedNames(s.Protections) })
}

// CompleteOneProtected offers the protected guests, for the first argument only.
func (a *App) CompleteOneProtected(cmd *cobra.Command, args []string, s string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.CompleteProtected(cmd, args, s)
}

// CompleteUnprotected offers the unprotected guests that are not on the command line yet.
func (a *App) CompleteUnprotected(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return complete(cmd, a.AllGuests, func(all []apiv1.HostGuest) (names []string) {
		for _, g := range all {
			if !g.Protected && !slices.Contains(args, g.Domain) {
				names = append(names, g.Domain)
			}
		}
		return names
	})
}

// CompleteGuests offers all guests, whether they are protected or not, for the first argument only.
func (a *App) CompleteGuests(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return complete(cmd, a.AllGuests, guestNames)
}

// CompleteSnapshots offers a protected guest, and then its snapshots.
func (a *App) CompleteSnapshots(cmd *cobra.Command, args []string, text string) ([]string, cobra.ShellCompDirective) {
	if len(args) != 1 {
		return a.CompleteOneProtected(cmd, args, text)
	}
	fetch := func(ctx context.Context) (apiv1.GuestSnapshots, error) { return a.Client().Snapshots(ctx, args[0]) }
	return complete(cmd, fetch, func(list apiv1.GuestSnapshots) (names []string) {
		for _, s := range list.Snapshots {
			names = append(names, s.Name)
		}
		return names
	})
}

// CompleteMove offers a protected guest, and then the hosts to which it can move.
func (a *App) CompleteMove(cmd *cobra.Command, args []string, text string) ([]string, cobra.ShellCompDirective) {
	if len(args) != 1 {
		return a.CompleteOneProtected(cmd, args, text)
	}
	return a.completeNodesIf(cmd, func(s apiv1.Status, n apiv1.NodeStatus) bool {
		p, _ := s.Guest(args[0]) // For an unknown guest, all hosts are offered.
		return n.Usable() && n.Name != p.Primary
	})
}

// CompleteGroups offers the anti-affinity groups that are in use.
func (a *App) CompleteGroups(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return complete(cmd, a.Client().Status, func(s apiv1.Status) (names []string) {
		for _, p := range s.Protections {
			if p.AntiAffinity != "" && !slices.Contains(names, p.AntiAffinity) {
				names = append(names, p.AntiAffinity)
			}
		}
		return names
	})
}
