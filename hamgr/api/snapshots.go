package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// snapshot starts a snapshot of a guest's replica. The primary coordinates this, because it freezes the guest.
func (s *Server) snapshot(r *http.Request, q apiv1.SnapshotRequest) (any, error) {
	if err := q.Check(); err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(r.Context(), q.Timeout())
	defer cancel()
	if r.URL.Query().Has("here") {
		return s.Host.Snapshot(ctx, r.PathValue("domain"), q)
	}

	p, err := s.protection(r)
	if err != nil {
		return nil, err
	}

	var snapshot apiv1.Snapshot
	switch name := shell.Arg(p.Domain); {
	case !p.Disks:
		return nil, apiv1.Failure(apiv1.CodeRefused, "save its definition with virsh dumpxml "+name,
			"%s has no writable disk to back up", p.Domain)
	case p.Phase == core.Off && p.Spare.Complete && s.isOff(ctx, p):
		snapshot, err = s.snapshotWhileOff(ctx, p)
	case p.Phase == core.Off:
		return nil, apiv1.Failure(apiv1.CodeConflict, "start the guest, or copy its images on "+p.Primary,
			"%s is off, and its replica is incomplete or older than its disks or its definition", p.Domain)
	case p.Phase != core.Protected:
		return nil, apiv1.Failure(apiv1.CodeConflict, "wait for the replica with hamgr status --wait "+name,
			"%s is %s and has no complete replica", p.Domain, p.Phase)
	default:
		snapshot, err = s.host(p.Primary).Snapshot(ctx, p.Domain, q)
	}
	snapshot.Autostart = &p.Autostart
	return snapshot, err
}

// snapshotWhileOff adds the guest's current definition to the snapshot, as it may have changed since the shutdown.
func (s *Server) snapshotWhileOff(ctx context.Context, p core.Protection) (apiv1.Snapshot, error) {
	definition, unknown := "", errors.New("the host is down")
	if s.stateOf(p.Primary) == alive {
		definition, unknown = s.host(p.Primary).Definition(ctx, p.Domain)
	}
	snapshot, err := s.host(p.Spare.Node).SnapshotReplica(ctx, p.Domain, p.Generation)
	snapshot.PersistentXML = definition
	if unknown != nil {
		snapshot.Warnings = append(snapshot.Warnings, fmt.Sprintf(
			"any changes made on %s since the guest was shut down are not in the backup: %v", p.Primary, unknown))
	}
	return snapshot, err
}

// readSnapshot passes a read on to the host that holds the snapshot, which is this one by default.
func (s *Server) readSnapshot(r *http.Request, q apiv1.SnapshotRead) (any, error) {
	node := cmp.Or(r.URL.Query().Get("node"), s.Node)
	if _, known := s.Cluster.State().Nodes[node]; !known {
		return nil, unknownNode(node)
	}
	return s.host(node).ReadSnapshot(r.Context(), r.PathValue("id"), q)
}
