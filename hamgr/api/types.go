package api

import (
	"context"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// askAfterSilence is for how long a node may have been silent and is still asked: the detector's
// patience is short, and an answer says more than a heartbeat.
const askAfterSilence = 2 * time.Second

// reachable says that it is worth asking a node.
func (l NodeLiveness) reachable() bool {
	return l.State == alive || !l.LastHeard.IsZero() && time.Since(l.LastHeard) < askAfterSilence
}

// NodeLiveness is what the detector knows of a node.
type NodeLiveness struct {
	State     apiv1.NodeState
	LastHeard time.Time // its last heartbeat; zero if not known

	Suspicions uint64 // how often this node has begun to suspect it
}

// PeerNetworks is the condition of the two networks between this node and another one.
type PeerNetworks struct {
	First, Second bool // the network can carry the cluster's traffic
	Detoured      bool // the second network carries it
}

// The states that the server knows by name.
const (
	alive  = apiv1.NodeAlive
	silent = apiv1.NodeSilent
)

// Cluster is what the server needs of the managers.
type Cluster interface {
	// State is the newest state this node knows; index 0 until it has caught up.
	State() core.State
	// Watch pulses after changes of State; stop ends the subscription.
	Watch() (changed <-chan struct{}, stop func())
	// Propose returns when the command has taken effect here, on the leader. Errors: those
	// of core.Apply; cluster.ErrNotLeader: it will not; any other leaves open whether it will.
	Propose(ctx context.Context, c core.Command) error
	// LatestState is the state with all that was agreed on before the call, on the leader.
	// Errors: cluster.ErrNotLeader; any other: the managers do not answer.
	LatestState(ctx context.Context) (core.State, error)
	// Leader names the leader and its management address; both empty while none is known.
	Leader() (name, addr string)
	// IsLeader says whether this node leads, as far as it knows.
	IsLeader() bool

	// AddManager gives a node a vote, RemoveManager takes it away, on the leader; HandOver has
	// another manager lead. Errors: those of Propose, cluster.ErrChanging.
	AddManager(ctx context.Context, node, cause string) error
	RemoveManager(ctx context.Context, node, cause string) error
	HandOver(ctx context.Context, to string) error
	// Recover has this manager decide again without nodes that are gone for good. Errors: core.ErrUnknownNode; any
	// other says why it cannot.
	Recover(ctx context.Context, gone []string, cause string) error
	// ReportLostLog is for a node that starts without its log, on the leader: it has no vote after.
	ReportLostLog(ctx context.Context, n core.Node) error
	// LogStatus is how far this node has got.
	LogStatus() apiv1.LogStatus
}
