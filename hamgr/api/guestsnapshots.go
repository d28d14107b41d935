package api

import (
	"cmp"
	"encoding/json"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file passes the requests about libvirt's snapshots on to the host that has a guest's own images.

// snapshotHost returns that host, if it can answer.
func (s *Server) snapshotHost(p core.Protection) (string, error) {
	if p.Function {
		return "", apiv1.CheckRunning(p)
	}
	st := s.Cluster.State()
	if err := st.Understood(core.Command{Kind: core.SnapshotRequested}); err != nil {
		return "", olderHost(err)
	}
	host := cmp.Or(st.WithoutRemovedHosts().Protections[p.Domain].ImagesOn(), p.Primary)
	if len(s.reached(st, []string{host})) == 0 {
		return "", apiv1.Failure(apiv1.CodeConflict, "try again when "+host+" is back",
			"the images and the snapshots of %s are on %s, which is %s", p.Domain, host, s.stateOf(host))
	}
	return host, nil
}

func (s *Server) guestSnapshots(r *http.Request, p core.Protection, _ json.RawMessage) (any, error) {
	host, err := s.snapshotHost(p)
	if err != nil {
		return nil, err
	}
	return s.host(host).GuestSnapshots(r.Context(), p.Domain, p.UUID)
}

func (s *Server) changeSnapshot(r *http.Request, p core.Protection, q apiv1.SnapshotChangeRequest) (any, error) {
	if err := q.Check(); err != nil {
		return nil, err
	}
	host, err := s.snapshotHost(p)
	if err == nil && q.ID == "" {
		err = checkSnapshotState(p, q.Action)
	}
	if err != nil {
		return nil, err
	}
	return s.host(host).ChangeSnapshot(r.Context(), p.Domain, s.user(r), q)
}

// checkSnapshotState refuses a guest whose state a snapshot could hide or could not leave protected.
func checkSnapshotState(p core.Protection, action string) error {
	name := shell.Arg(p.Domain)
	switch {
	case p.OlderDisks != "":
		return apiv1.Failure(apiv1.CodeConflict, "see hamgr disks "+name, "%s may have outdated disks: %s", p.Domain, p.OlderDisks)
	case p.Suspended:
		return apiv1.Failure(apiv1.CodeConflict, "resume it first", "%s is suspended, and would get no new replica", p.Domain)
	case p.Phase == core.Off, p.Phase == core.Lost && action == apiv1.SnapshotRevert: // Its host only repeats an interrupted one.
		return nil
	}
	return cmp.Or(apiv1.CheckRunning(p), apiv1.CheckNotMoving(p))
}
