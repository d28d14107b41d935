package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// keepCopy chooses the copy that a guest with diverged disks continues from. It deletes nothing.
func (s *Server) keepCopy(r *http.Request, p core.Protection, q apiv1.KeepRequest) (any, error) {
	list := "run hamgr disks " + shell.Arg(p.Domain) + " to list its copies"
	// In this command, the field Backup names the chosen host, which may also be the primary.
	choice := core.Command{Kind: core.CopyChosen, Domain: p.Domain, Generation: p.Generation, Backup: q.Host}
	nodes := s.Cluster.State().Nodes
	others := slices.DeleteFunc(slices.Clone(p.Diverged), func(host string) bool { return nodes[host].Name == "" })
	choose := "choose " + strings.Join(append([]string{p.Primary}, others...), " or ")
	switch {
	case len(p.Diverged) == 0 && q.Host == p.Primary:
		return p, nil
	case len(p.Diverged) == 0:
		return nil, apiv1.Failure(apiv1.CodeConflict, list,
			"the disks of %s have not diverged, so there is nothing to choose", p.Domain)
	case q.Host == p.Primary:
		return s.ordered(r, choice)
	case !slices.Contains(p.Diverged, q.Host):
		return nil, apiv1.Failure(apiv1.CodeBadRequest, choose, "%s has no diverged copy on %q", p.Domain, q.Host)
	case !slices.Contains(others, q.Host):
		return nil, apiv1.Failure(apiv1.CodeConflict, choose,
			"cannot use the copy of %s on %s: the host has been removed", p.Domain, q.Host)
	}
	if err := s.canRunOwnCopy(r.Context(), p, q.Host); err != nil { // Check this before the other copy is stopped.
		return nil, err
	}
	// CopyChosen waits until the primary has stopped its copy, but the primary of a lost guest may never confirm that.
	// CopySwitched does not wait: by choosing another copy, the operator declares that the guest is not running.
	if p.Phase == core.Lost && !p.Stopped {
		choice.Kind = core.CopySwitched
	}
	return s.ordered(r, choice)
}

// canRunOwnCopy checks that a host still has the definition of the guest, and the disks that the guest ran from there.
func (s *Server) canRunOwnCopy(ctx context.Context, p core.Protection, host string) error {
	if state := s.stateOf(host); state != alive {
		return apiv1.Failure(apiv1.CodeConflict, "try again when "+host+" is back",
			"cannot use the copy of %s on %s: the host is %s",
			p.Domain, host, state)
	}
	ctx, cancel := context.WithTimeout(ctx, askDisksTimeout)
	defer cancel()
	copies, err := s.host(host).DiskCopies(ctx, p.Domain)
	if err != nil {
		return fmt.Errorf("list the copies of %s on %s: %w", p.Domain, host, err)
	}
	// A copy is Defined if the host has a libvirt definition that refers to it, and all of its disks exist.
	if !slices.ContainsFunc(copies, func(c apiv1.DiskCopy) bool { return c.Defined }) {
		return apiv1.Failure(apiv1.CodeConflict,
			"define it there again with its UUID and those disks, or choose "+p.Primary,
			"cannot use the copy of %s on %s: its definition or one of its disks is missing", p.Domain, host)
	}
	return nil
}
