package api

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/wait"
)

// keyDeletionWait is how long the removal of a host waits for that host to delete the CA key.
const keyDeletionWait = 2 * time.Second

// AskCAKeyStatus asks a node whether it has the CA key.
func AskCAKeyStatus(ctx context.Context, node *client.Client) (CAKeyStatus, error) {
	return client.Get[CAKeyStatus](ctx, node, "/v1/agent/ca-key-status")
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
