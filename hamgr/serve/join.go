package serve

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/safetext"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// welcomesMost is how many hosts can join at once.
	welcomesMost = 8
	// admitTimeout bounds the wait for the managers to take a node in.
	admitTimeout = 5 * time.Second
	admitAgain   = 50 * time.Millisecond
)

// welcome lets hosts with a token become nodes, and gives the CA key to new managers. Both need the CA key.
func (n *Node) welcome(ctx context.Context) error {
	ln, err := n.Endpoint.Listen(transport.Join)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	var joins errgroup.Group
	joins.SetLimit(welcomesMost)
	for {
		conn, err := ln.Accept()
		if err != nil {
			return nil // it was closed
		}
		if transport.PeerOf(conn) != "" {
			go n.shareCAKey(conn)
			continue
		}
		answer := func() error { n.answerJoin(ctx, conn); return nil } // it ends within a few seconds
		if !joins.TryGo(answer) {
			conn.Close()
		}
	}
}

// answerJoin gives a host its identity.
func (n *Node) answerJoin(ctx context.Context, conn net.Conn) {
	node, err := identity.Gate{
		Dir: n.Config.Identity, Known: n.known(), Vacant: n.vacant, Check: n.checkJoiner,
		Admit: func(node, id, certificate string) error { return n.admit(ctx, node, id, certificate) },
	}.Welcome(conn)
	if err == nil {
		n.Log.Info("a node has joined", "as", node, "from", conn.RemoteAddr())
	} else if from, _, _ := net.SplitHostPort(conn.RemoteAddr().String()); n.joinFailures.Allow(from) {
		n.Log.Warn("a node could not join", "as", node, "from", from, "err", safetext.Line(err.Error(), safetext.MaxCause))
	}
}

// checkJoiner refuses a certificate for the address of another node, with which its owner could pose as that node. A
// witness that renews its certificate stays a witness.
func (n *Node) checkJoiner(node, id string, addr netip.Addr) (witness bool, err error) {
	s := n.State()
	for name, other := range s.Nodes {
		if name != node && other.Addr == addr.Unmap().String() {
			return false, fmt.Errorf("%s is the address of node %s; if that node is gone, run hamgr node remove %s", addr, name, name)
		}
	}
	return id != "" && s.Nodes[node].Witness, nil
}

// vacant refuses a name that a node has, also one that has joined and not started yet.
func (n *Node) vacant(name string) error {
	s, known := n.cluster.State(), n.known()
	_, registered := s.Nodes[name]
	listed := name == n.Config.Node || known.Managers[name] != "" || known.Others[name] != ""
	if registered || listed || s.Certificates[name] != "" {
		return fmt.Errorf("the cluster has a node %s; choose another name with --node", name)
	}
	return config.CheckName(name)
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
		if !errors.Is(err, cluster.ErrNotLeader) || wait.Sleep(ctx, admitAgain) != nil {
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
