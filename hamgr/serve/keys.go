package serve

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/logs"
	"github.com/hamgr/hamgr/internal/wait"
)

// The hosts that are managers have the CA key, so that nodes can join whichever manager is lost. A host fetches the
// key when it becomes a manager, and deletes it when it stops being one. The other hosts need only the host key, which
// encrypts guest definitions and is derived from the CA key. Witnesses have neither.

const (
	// The pause between attempts to fetch or delete a key doubles from firstKeyRetry to maxKeyRetry.
	firstKeyRetry = 100 * time.Millisecond
	maxKeyRetry   = 5 * time.Second
	// keyTimeout limits one attempt.
	keyTimeout = 10 * time.Second
	// keyHoldersWanted is how many managers must have the CA key before another copy is deleted. If fewer managers are
	// hosts, all of those must have it.
	keyHoldersWanted = 2
)

// manageKeys keeps this node's keys in line with its role until ctx ends.
func (n *Node) manageKeys(ctx context.Context) error {
	changed, stop := n.cluster.Watch()
	defer stop()
	var warnings logs.Throttle
	backoff := wait.Backoff{Min: firstKeyRetry, Max: maxKeyRetry}
	for {
		stateChanged := changed
		var retry <-chan time.Time
		if err := n.reconcileKeys(ctx, n.State()); err == nil {
			backoff.Reset()
		} else {
			pause := backoff.Next()
			if pause == maxKeyRetry && ctx.Err() == nil && warnings.Allow("") {
				n.Log.Warn("cannot update this node's keys; will keep trying", "err", err)
			}
			stateChanged, retry = nil, time.After(pause) // a change of state does not shorten the pause
		}
		select {
		case <-ctx.Done():
			return nil
		case <-stateChanged:
		case <-retry:
		}
	}
}

// reconcileKeys fetches the keys that this node lacks, and deletes those that it should not have.
func (n *Node) reconcileKeys(ctx context.Context, s core.State) error {
	if s.Index == 0 { // the cluster's state is not known yet
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, keyTimeout)
	defer cancel()
	_, err := identity.LoadAuthority(n.Config.Identity)
	if err != nil && !errors.Is(err, identity.ErrNoAuthority) {
		return err
	}
	hasCAKey := err == nil
	needsCAKey := !n.witness && s.Managers[n.Config.Node] != ""
	switch {
	case needsCAKey && !hasCAKey:
		if err := n.fetchCAKey(ctx, s); err != nil {
			return errors.Join(err, n.fetchHostKey(ctx, s))
		}
	case hasCAKey && !needsCAKey:
		return n.deleteCAKey(ctx, s)
	case !hasCAKey && !n.witness: // Definitions stay sealed after the witness has been removed.
		return n.fetchHostKey(ctx, s)
	}
	return nil
}

// otherHosts returns the addresses of the other hosts, managers first.
func (n *Node) otherHosts(s core.State) []string {
	var managers, others []string
	for _, name := range s.Hosts() {
		switch {
		case name == n.Config.Node:
		case s.Managers[name] != "":
			managers = append(managers, s.Nodes[name].Addr)
		default:
			others = append(others, s.Nodes[name].Addr)
		}
	}
	return append(managers, others...)
}

// fetchCAKey obtains the CA key from the first host that has it. It also asks hosts that are not managers, because a
// former manager may have the last copy.
func (n *Node) fetchCAKey(ctx context.Context, s core.State) error {
	for _, addr := range n.otherHosts(s) {
		conn, err := n.Endpoint.Dial(ctx, transport.Join, addr)
		if err == nil && identity.Inherit(conn, n.Config.Identity) == nil {
			return nil
		}
	}
	return errors.New("fetch the CA key: no reachable host has it, so this manager cannot invite nodes")
}

func (n *Node) fetchHostKey(ctx context.Context, s core.State) error {
	if _, err := n.Endpoint.Identity.HostKey(); err == nil {
		return nil
	}
	for _, addr := range n.otherHosts(s) {
		key, err := client.Get[apiv1.Octets](ctx, client.NewPeerClient(n.Endpoint, addr), "/v1/agent/host-key")
		if err == nil {
			return n.Endpoint.Identity.SaveHostKey(key)
		}
	}
	return errors.New("fetch the key for guest definitions: no reachable host has it")
}

// deleteCAKey deletes the CA key after the leader has confirmed that this node does not need it, and the managers have
// confirmed that they keep it. This node does not count as keeping the key meanwhile. So two hosts cannot each rely on
// the other's copy, however the votes change.
func (n *Node) deleteCAKey(ctx context.Context, s core.State) error {
	n.deletingKey.Store(true)
	defer n.deletingKey.Store(false)
	_, leader := n.cluster.Leader()
	if leader == "" {
		return errors.New("delete the CA key: there is no leader to confirm that this host is not a manager")
	}

	managers, err := client.Get[map[string]string](ctx, client.NewPeerClient(n.Endpoint, leader), "/v1/voters")
	if err != nil {
		return fmt.Errorf("delete the CA key: ask the leader for the managers: %w", err)
	}
	if managers[n.Config.Node] != "" && !n.witness {
		return nil // this node's state was out of date
	}

	candidates, holders := 0, 0
	for name, addr := range managers {
		if s.Nodes[name].Witness {
			continue
		}
		candidates++
		if status, err := api.AskCAKeyStatus(ctx, client.NewPeerClient(n.Endpoint, addr)); err == nil && status.Keeps {
			holders++
		}
	}

	if wanted := max(1, min(candidates, keyHoldersWanted)); holders < wanted {
		return fmt.Errorf("delete the CA key: %d managers confirm that they have it, and %d must", holders, wanted)
	}
	err = n.Endpoint.Identity.DeleteAuthority()
	if err == nil && n.witness {
		err = n.Endpoint.Identity.DeleteHostKey()
	}
	if err != nil {
		return fmt.Errorf("delete the CA key: %w", err)
	}
	n.Log.Info("deleted the CA key and this host's join tokens, because it is no longer a manager")
	return nil
}
