package api

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/wait"
)

// keyDeletionWait is how long the removal of a host waits for that host to delete the CA key.
const keyDeletionWait = 2 * time.Second

// CAKeyStatus says whether a node has the CA key.
type CAKeyStatus struct {
	// Keeps is true if the node has the key and is not in the middle of deleting it.
	Keeps bool `json:"keeps"`
	// Present is true if the key is on the node's disk.
	Present bool `json:"present"`
}

// AskCAKeyStatus asks a node whether it has the CA key.
func AskCAKeyStatus(ctx context.Context, node *client.Client) (CAKeyStatus, error) {
	return client.Get[CAKeyStatus](ctx, node, "/v1/agent/ca-key-status")
}

func (s *Server) caKeyStatus(*http.Request, json.RawMessage) (any, error) {
	if s.CAKey == nil {
		return CAKeyStatus{}, nil
	}
	return s.CAKey(), nil
}

// hostKey returns the key for guest definitions, for a host that is not a manager.
func (s *Server) hostKey(*http.Request, json.RawMessage) (any, error) {
	key, err := s.identity().HostKey()
	if err != nil {
		return nil, apiv1.Failure(apiv1.CodeNotFound, "", "%v", err)
	}
	return apiv1.Octets(key), nil
}

// voters returns the managers' addresses by name, after a majority has confirmed that the state is current.
func (s *Server) voters(r *http.Request, _ json.RawMessage) (any, error) {
	st, err := s.latestState(r.Context())
	return st.Managers, err
}

// afterKeyDeletion delays the removal of a host that has just lost its vote until it has deleted the CA key. Once it
// is removed, it can no longer confirm that another host has the key, and so must keep it.
func (s *Server) afterKeyDeletion(remove handler) handler {
	return func(r *http.Request, in json.RawMessage) (any, error) {
		ctx, cancel := context.WithTimeout(r.Context(), keyDeletionWait)
		defer cancel()
		name, st := r.PathValue("node"), s.Cluster.State()
		for st.Nodes[name].Addr != "" && st.Managers[name] == "" && s.stateOf(name) == alive {
			status, err := AskCAKeyStatus(ctx, s.peer(st.Nodes[name].Addr))
			if err != nil || !status.Present || wait.Sleep(ctx, leaderPoll) != nil {
				break
			}
		}
		return remove(r, in)
	}
}
