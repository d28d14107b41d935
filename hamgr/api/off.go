package api

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// This file handles requests about guests that are shut down. Such a guest stays protected, in the phase core.Off. Its
// spare (core.Spare) is the replica of its disks that remains on the backup host.

// isOff reports whether the guest is off. It also asks the guest's host, because the cluster learns of a start with a
// short delay.
func (s *Server) isOff(ctx context.Context, p core.Protection) bool {
	if p.Phase != core.Off || s.stateOf(p.Primary) != alive {
		return p.Phase == core.Off
	}
	info, err := s.host(p.Primary).Domain(ctx, p.Domain, 0)
	return err != nil || !info.Running
}

// start starts a guest that is off. If its host is down, the guest is booted from its replica instead.
func (s *Server) start(r *http.Request, p core.Protection, q apiv1.FailoverRequest) (any, error) {
	if dead, _ := s.View().Dead(p.Primary); !dead {
		p = s.awaitFinalWrites(r.Context(), p)
	}
	rules := s.rules()
	fromReplica, err := rules.StartOff(p, q.LoseNewer)
	stale := p.Spare.Node != "" && !p.Spare.Complete
	if err == nil && !fromReplica && stale && q.LoseNewer && s.lacksImages(r.Context(), p) {
		fromReplica, err = true, rules.BootReplica(p, "replica")
	}
	if err == nil {
		err = s.checkNamesFree(r.Context(), p)
	}
	switch {
	case err != nil:
		return nil, err
	case !fromReplica:
		return s.startOnPrimary(r, p)
	}
	// LeavesNewer keeps the disks on the old host, which may have been written to since its last heartbeat.
	return s.ordered(r, core.Command{
		Kind: core.BootSpare, Domain: p.Domain, Generation: p.Generation, Backup: p.Spare.Node, LeavesNewer: true,
	})
}

// takenNamesTimeout limits checkNamesFree.
const takenNamesTimeout = 5 * time.Second

// checkNamesFree refuses a start that would ignore a file under the name of a guest's set-aside image, such as a
// restored backup. A host that does not answer cannot prevent the start, and reports such a file later.
func (s *Server) checkNamesFree(ctx context.Context, p core.Protection) error {
	ctx, cancel := context.WithTimeout(ctx, takenNamesTimeout)
	defer cancel()
	reachable, _ := s.reachableNodes(s.Cluster.State())
	names := slices.DeleteFunc(reachable, func(name string) bool {
		_, hasImages := p.ImageHost(name)
		return !p.Disks || !hasImages && name != p.Primary
	})
	answers := hosts.Ask(names, func(name string) (map[string]string, error) { return s.host(name).TakenNames(ctx, p.Domain) })

	guest := shell.Arg(p.Domain)
	for _, host := range names {
		if targets := slices.Sorted(maps.Keys(answers[host])); len(targets) > 0 {
			move := ""
			if host != p.Primary {
				move = fmt.Sprintf("run hamgr move %s %s, ", guest, shell.Arg(host))
			}
			advice := fmt.Sprintf("to keep the guest's present data, rename or delete that file; to start from the file, "+
				"%sput its path and format into disk %s with virsh edit, and run hamgr disks %s --keep-older", move, targets[0], guest)
			return apiv1.Failure(apiv1.CodeConflict, advice,
				"%s would not use %s on %s, which has been created since the guest left that image", p.Domain, answers[host][targets[0]], host)
		}
	}
	return nil
}

// awaitFinalWrites returns the guest's protection once its replica is as complete as it will get.
func (s *Server) awaitFinalWrites(ctx context.Context, p core.Protection) core.Protection {
	if p.Spare.Node == "" { // The state may still list a replica on a removed host.
		return p
	}
	_ = wait.Until(ctx, leaderPoll, func() bool { // The next step fails if ctx has ended.
		st := s.Cluster.State()
		if now := st.Protections[p.Domain]; now.Generation == p.Generation {
			p = now
		}
		return !st.AwaitsFinalWrites(p, time.Now())
	})
	return p
}

// startOnPrimary starts a guest whose host is up. If that host has lost the guest's disks, it passes the start on to a
// complete replica.
func (s *Server) startOnPrimary(r *http.Request, p core.Protection) (any, error) {
	st := s.Cluster.State()
	// The host may have just failed. The guest would then be considered lost instead of off. But describing the guest
	// touches its disks, so that is not done on failed storage.
	if _, failed := st.FailedStorage(p, p.Primary); !failed || s.stateOf(p.Primary) != alive {
		if _, err := s.host(p.Primary).Domain(r.Context(), p.Domain, 0); err != nil {
			return nil, fmt.Errorf("%s is off on %s: %w", p.Domain, p.Primary, err)
		}
	}
	return s.orderedWhileOff(r, p, func(st core.State, p core.Protection) core.Command { return st.StartCommand(p, "") })
}

// lacksImages reports whether the guest's host is known to miss a file of its definition, as after a disk was replaced.
func (s *Server) lacksImages(ctx context.Context, p core.Protection) bool {
	copies, err := s.host(p.Primary).DiskCopies(ctx, p.Domain)
	return err == nil && slices.ContainsFunc(copies, func(c apiv1.DiskCopy) bool {
		return len(c.Files) > 0 && !c.Defined && !c.Detached && !c.Running
	})
}
