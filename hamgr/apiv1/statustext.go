package apiv1

import (
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1/problem"
)

// String describes the problem to an operator.
func (o OlderDisks) String() string { return fmt.Sprintf("%s on %s: %s", o.Domain, o.Node, o.Problem) }

// String tells an operator what uses the space, and how to free it. It does not name the directory, which may also
// contain the owner's files, such as the disk of a clone.
func (k KeptDisks) String() string {
	return fmt.Sprintf("holds unused disks of %s that may contain data found nowhere else (%d MiB, last written %s); "+
		"if you do not need them, delete the files that hamgr disks lists",
		k.Domain, k.Bytes>>20, k.Written.UTC().Format(time.RFC3339))
}

// Condition describes the node's State in words that complete the sentence "h2 is ...".
func (n NodeStatus) Condition() string {
	switch n.State {
	case NodeAlive:
		return "up"
	case NodeSilent:
		return "unreachable"
	case NodeDeaf:
		return "not receiving heartbeats"
	case NodeSecondPath:
		return "reachable only on its second network"
	case NodeProcessDown:
		return "up, but its hamgr daemon is not running"
	}
	return n.State
}

// String warns a user who may assume that the guest is still protected.
func (u Unprotected) String() string {
	return problem.OfUnprotected(u.Domain, u.Node, u.ShutDown).String()
}
