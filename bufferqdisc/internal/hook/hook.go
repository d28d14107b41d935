// Package hook puts filters on a guest's tap for the output buffer, the gate, the input handler and package steer,
// and takes them off again.
//
// What the guest sends is ingress at its tap; what it receives is egress. They come in this order:
//
//	guest sends     --> steer and gate --> buffer --> bridge
//	guest receives  <-- input <-- steer <----------- bridge
//
// Filters need a clsact qdisc on the tap (tc-bpf(8)). Our filters are told from others by their name or priority. These also say whether
// we have made the qdisc, and so may remove it: a restarted process finds both.
package hook

import "errors"

var (
	// ErrCut: nothing passes the tap since an Abandon, or since the death of a process that held its output.
	ErrCut = errors.New("the output is blocked")
	// ErrInTheWay: somebody else's filter is where ours has to be.
	ErrInTheWay = errors.New("something else handles the tap's ingress")
	// ErrNotEnded: an epoch was to be released that has not ended. Nothing was released.
	ErrNotEnded = errors.New("the epoch has not ended")
	// ErrLate: the time for a release was over. The rest is held.
	ErrLate = errors.New("it is too late to release")
	// ErrClosed: the buffer was torn down.
	ErrClosed = errors.New("the buffer was torn down")
	// ErrLost: a device of ours is gone or was changed, and packets of the epoch under way with it.
	ErrLost = errors.New("a buffer device was lost or reset")
)

// Stats counts packets and bytes of Ethernet frames. Held is now, the rest since Setup. A large (GSO)
// packet counts as one.
type Stats struct {
	Backend       string `json:"backend"`
	Holding       bool   `json:"holding"`
	HeldPackets   uint64 `json:"held_packets"`
	HeldBytes     uint64 `json:"held_bytes"`
	Released      uint64 `json:"released_packets"`
	ReleasedBytes uint64 `json:"released_bytes"`
	// Dropped packets never leave: over the limit, refused by the kernel, or abandoned.
	Dropped      uint64 `json:"dropped_packets"`
	DroppedBytes uint64 `json:"dropped_bytes"`
}
