package api

import (
	"context"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// MayGiveUpReplica refuses to suspend a guest's replication if the guest could not get a new replica afterwards. It
// asks the hosts the same questions that the leader will ask then.
func (s *Server) MayGiveUpReplica(ctx context.Context, p core.Protection) error {
	if p.Phase != core.Protected || p.Function {
		return nil
	}
	if dead, _ := s.View().Dead(p.Backup); dead || s.Cluster.State().Nodes[p.Backup].Stopping {
		return nil // The guest is about to lose its replica anyway, so a refusal would only fail the user's script.
	}

	info, err := s.host(p.Primary).Domain(ctx, p.Domain, 0)
	if err != nil {
		return err
	}
	var why string
	if problems := info.WhenResynced; problems != nil && p.Mode == core.ModeRestart {
		why = strings.Join(problems.ForBoot, "; ")
	} else if problems != nil {
		why = strings.Join(problems.Problems, "; ")
	}
	if why == "" {
		st, alone := s.withoutReplica(p, p.Mode)
		_, why, _ = s.bestBackup(ctx, st, alone, nil) // The replica also stays if that is unknown, and why says so.
	}
	if why == "" {
		if why, err = s.whyNoNextReplica(ctx, p, p.Mode); err != nil {
			return err
		}
	}
	if why != "" {
		return apiv1.Failure(apiv1.CodeRefused, "fix that first, or pass --force to give up the replica anyway",
			"%s keeps its replica, because it could not be protected again: %s", p.Domain, why)
	}
	return nil
}
