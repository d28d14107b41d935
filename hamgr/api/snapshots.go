package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// snapshot begins one of a guest's replica. The primary leads that, as it freezes the guest.
func (s *Server) snapshot(r *http.Request, q client.SnapshotRequest) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), trialsTimeout)
	defer cancel()
	if !slices.Contains([]string{"", client.FreezeAuto, client.FreezeOn, client.FreezeOff}, q.Freeze) {
		return nil, Failure(CodeBadRequest, "auto freezes a guest that has an agent", "freeze %.80q; give auto, on or off", q.Freeze)
	}
	if r.URL.Query().Has("here") {
		return s.Agent.Snapshot(ctx, r.PathValue("domain"), q)
	}
	p, err := s.protection(r)
	if err != nil {
		return nil, err
	}
	if err := s.Cluster.State().Understood(core.Command{Kind: core.Freezing}); err != nil {
		return nil, s.outcome(ctx, err)
	}
	switch name := shell.Arg(p.Domain); {
	case !p.Disks:
		return nil, Failure(CodeRefused, "virsh dumpxml "+name+" has all of it", "%s has no disk that it writes to", p.Domain)
	case p.Phase == core.Off && p.Spare.Complete && s.isOff(ctx, p):
		return s.host(p.Spare.Node).SnapshotReplica(ctx, p.Domain, p.Generation)
	case p.Phase == core.Off:
		return nil, Failure(CodeConflict, "copy its images on "+p.Primary+", or start it", "%s is off, and no replica has all of its disks", p.Domain)
	case p.Phase != core.Protected:
		return nil, Failure(CodeConflict, "hamgr status --wait "+name+" waits until it has one", "%s is %s, and has no complete replica", p.Domain, p.Phase)
	}
	return s.host(p.Primary).Snapshot(ctx, p.Domain, q)
}

func (s *Server) snapshotReplica(r *http.Request, _ json.RawMessage) (any, error) {
	generation, err := number(r, "generation", "give that of the protection")
	if err != nil {
		return nil, err
	}
	return s.Agent.SnapshotReplica(r.Context(), r.PathValue("name"), generation)
}

func (s *Server) readSnapshot(r *http.Request, q client.SnapshotRead) (any, error) {
	node := cmp.Or(r.URL.Query().Get("node"), s.Node)
	if _, known := s.Cluster.State().Nodes[node]; !known {
		return nil, unknownNode(node)
	}
	return s.host(node).ReadSnapshot(r.Context(), r.PathValue("id"), q)
}
