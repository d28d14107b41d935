package serve

import (
	"net"

	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
)

// shareCAKey sends the CA key to the peer if that is a manager and not a witness. It refuses while there is no leader,
// because this node's list of managers may then be out of date.
func (n *Node) shareCAKey(conn net.Conn) {
	peer, s := transport.PeerOf(conn), n.State()
	leader, _ := n.cluster.Leader()
	if leader == "" || s.Managers[peer] == "" || s.Nodes[peer].Witness || !n.caKeyStatus().Present {
		conn.Close()
		n.Log.Debug("did not give the CA key to a node", "peer", peer)
		return
	}
	if err := identity.Share(conn, n.Config.Identity); err != nil {
		n.Log.Warn("cannot send the CA key to a manager", "peer", peer, "err", err)
	}
}

// caKeyStatus reports whether this node has the CA key (Present), and whether others can rely on that copy (Keeps). It
// reads the key from the disk, so that a damaged file does not count as a copy.
func (n *Node) caKeyStatus() api.CAKeyStatus {
	deleting := n.deletingKey.Load()
	_, err := identity.LoadAuthority(n.Config.Identity)
	return api.CAKeyStatus{Present: err == nil, Keeps: err == nil && !deleting && !n.witness}
}
