package api

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// logStateWait is how long a request waits for a newer state.
const logStateWait = time.Second

// logState returns the committed state to a node that cannot store its log, or an empty state if there is no newer one.
// Definitions stay sealed, as they are in the log.
func (s *Server) logState(r *http.Request, _ json.RawMessage) (any, error) {
	after, err := number(r, "after", "pass the index of the newest known state")
	if err != nil {
		return nil, err
	}

	s.catchUp(r.Context(), after+1, logStateWait)
	if st := s.Cluster.State(); st.Index > after {
		return st, nil
	}
	return core.State{}, nil
}
