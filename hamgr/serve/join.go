package serve

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"time"

	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// welcomesMost is how many hosts can join at once.
	welcomesMost = 8
	// admitTimeout bounds the wait for the managers to take a node in.
	admitTimeout = 5 * time.Second
	admitAgain   = 50 * time.Millisecond
	// inheritEvery is the time between two tries to get the authority's key.
	inheritEvery = 5 * time.Second
)

// welcome lets hosts with a token become nodes, once this one has the key of the cluster's authority.
func (n *Node) welcome(ctx context.Context) error {
	if err := n.inherit(ctx); err != nil {
		if ctx.Err() == nil {
			n.Log.Warn("this host cannot invite others", "err", err)
		}
		return nil
	}
	ln, err := n.Endpoint.Listen(transport.Join)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	turns := make(chan struct{}, welcomesMost)
	for {
		conn, err := ln.Accept()
		if err != nil {
			return nil // it was closed
		}
		if transport.PeerOf(conn) != "" {
			go n.answerManager(conn)
			continue
		}
		select {
		case turns <- struct{}{}:
		default:
			conn.Close()
			continue
		}
		go func() { // it ends within a few seconds
			defer func() { <-turns }()
			n.answerJoin(ctx, conn)
		}()
	}
}

// answerManager gives a manager the authority's key.
func (n *Node) answerManager(conn net.Conn) {
	peer, s := transport.PeerOf(conn), n.cluster.State()
	if s.Managers[peer] == "" || s.Nodes[peer].Witness {
		conn.Close()
		n.Log.Warn("a node that is no manager, or a witness, has asked for the authority's key", "node", peer)
	} else if err := identity.Share(conn, n.Config.Identity); err != nil {
		n.Log.Warn("a manager could not get the authority's key", "node", peer, "err", err)
	}
}

// answerJoin gives a host its identity.
func (n *Node) answerJoin(ctx context.Context, conn net.Conn) {
	node, err := identity.Gate{Dir: n.Config.Identity, Known: n.known(), Vacant: n.vacant, Admit: func(node, id, certificate string) error {
		return n.admit(ctx, node, id, certificate)
	}}.Welcome(conn)
	if err != nil {
		n.Log.Warn("a host could not join", "as", node, "from", conn.RemoteAddr(), "err", err)
		return
	}
	n.Log.Info("a host has joined", "as", node, "from", conn.RemoteAddr())
}

// vacant refuses a name that a node has, also one that has joined and not started yet.
func (n *Node) vacant(name string) error {
	s, known := n.cluster.State(), n.known()
	_, registered := s.Nodes[name]
	listed := name == n.Config.Node || known.Managers[name] != "" || known.Others[name] != ""
	if registered || listed || s.Certificates[name] != "" {
		return fmt.Errorf("the cluster has a node %s; give --node with another name", name)
	}
	return config.CheckName(name)
}

// inherit returns once this node has the authority's key. A manager gets it from another one, so that the cluster can take in
// hosts whichever manager is lost.
func (n *Node) inherit(ctx context.Context) error {
	changed, stop := n.cluster.Watch()
	defer stop()
	for {
		_, err := identity.LoadAuthority(n.Config.Identity)
		if !errors.Is(err, identity.ErrNoAuthority) {
			return err
		}
		var again <-chan time.Time
		if managers := n.cluster.State().Managers; managers[n.Config.Node] != "" {
			if n.askAuthority(ctx, managers) {
				continue
			}
			again = time.After(inheritEvery)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-again:
		}
	}
}

func (n *Node) askAuthority(ctx context.Context, managers map[string]string) bool {
	for name, addr := range managers {
		if name == n.Config.Node {
			continue
		}
		conn, err := n.Endpoint.Dial(ctx, transport.Join, addr)
		if err == nil && identity.Inherit(conn, n.Config.Identity) == nil {
			return true
		}
	}
	return false
}

// admit has the cluster count a new node's certificate, and no other of its name. A host that is a node already says its id.
func (n *Node) admit(ctx context.Context, node, id, certificate string) error {
	if n.cluster.LogStatus().Last == 0 {
		return nil // all managers have lost their logs: the cluster begins again once this host is there
	}
	ctx, cancel := context.WithTimeout(ctx, admitTimeout)
	defer cancel()
	c := core.Command{Kind: core.Admit, Node: &core.Node{Name: node}, Certificate: certificate}
	if id != "" && n.cluster.State().Nodes[node].ID == id {
		c.Node.ID, c.Renews = id, true
	}
	for {
		err := n.Propose(ctx, c)
		// The first host of a cluster may have begun a moment ago, and its token is good for one attempt.
		if !errors.Is(err, cluster.ErrNotLeader) || wait.For(ctx, admitAgain) != nil {
			return err
		}
	}
}

// known is what a new node has to know, and this one when it is started again.
func (n *Node) known() config.Known {
	s := n.cluster.State()
	if len(s.Managers) == 0 {
		s.Managers = n.Config.Managers
	}
	others := map[string]string{} // a cluster that has lost its state knows them again when they have registered
	maps.Copy(others, n.Config.Others)
	for name, other := range s.Nodes {
		others[name] = other.Addr
	}
	maps.DeleteFunc(others, func(name, _ string) bool {
		certificate, noted := s.Certificates[name]
		return s.Managers[name] != "" || noted && certificate == ""
	})
	return config.Known{Node: n.Config.Node, Addr: n.Config.Addr, Cluster: n.Config.Cluster, Managers: s.Managers, Others: others, Port: n.Config.Port}
}

// remember keeps who the nodes are, so that this node finds them whoever has been replaced meanwhile.
func (n *Node) remember(k config.Known) {
	if err := config.Remember(n.Config.Identity, k); err != nil {
		n.Log.Warn("this node may not find the cluster when it is started again", "err", err)
	}
}
