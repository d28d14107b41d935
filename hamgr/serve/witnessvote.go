package serve

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// voteInterval is the time between two attempts to make the witness a manager.
	voteInterval = time.Second
	// voteTimeout limits one change of the managers.
	voteTimeout = 10 * time.Second
)

// votedFile records that this witness has been a manager. It is in the Raft directory, and is deleted with the log.
const votedFile = "voted"

// obtainVote makes this witness a manager. It does so only once, so that an operator can take the vote away again.
func (n *Node) obtainVote(ctx context.Context) {
	voted := filepath.Join(RaftDir(n.Config.DataDir), votedFile)
	for lastError := ""; ; {
		if _, err := os.Stat(voted); err == nil {
			return
		}
		s := n.State()
		var err error
		if s.Managers[n.Config.Node] != "" {
			err = durable.Replace(voted, nil)
		} else if next := nextManager(s, n.Config.Node); next != "" {
			err = n.addManager(ctx, next)
		}
		if err != nil && err.Error() != lastError && ctx.Err() == nil {
			lastError = err.Error()
			n.Log.Warn("this witness does not have a vote yet", "err", err)
		}
		if wait.Sleep(ctx, voteInterval) != nil {
			return
		}
	}
}

// nextManager returns the node that should become a manager next, or "" if the witness has to wait. The witness is
// useful only as the vote that makes the number of managers odd. With a single manager, a second host is therefore
// added first. With three or five, the witness waits until one of them is removed.
func nextManager(s core.State, witness string) string {
	switch n := len(s.Managers); {
	case n == 1:
		for _, host := range s.Hosts() {
			if s.Managers[host] == "" {
				return host
			}
		}
	case n > 0 && n%2 == 0:
		return witness
	}
	return ""
}

func (n *Node) addManager(ctx context.Context, name string) error {
	_, leader := n.cluster.Leader()
	if leader == "" {
		return cluster.ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, voteTimeout)
	defer cancel()
	leaderClient := client.NewPeerClient(n.Endpoint, leader)
	leaderClient.User = "witness " + n.Config.Node
	// "unasked" says that no operator has requested this change, so the automatic selection of managers stays on.
	path := "/v1/managers/" + url.PathEscape(name) + "?unasked"
	if err := leaderClient.Do(ctx, http.MethodPost, path, nil, nil); err != nil {
		return fmt.Errorf("make %s a manager: %w", name, err)
	}
	return nil
}
