package replication

import (
	"context"
	"log/slog"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/agent/primary/guestwatch"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Guest holds the collaborators that outlive a session.
type Guest struct {
	Node    *node.Node
	Log     *slog.Logger
	Cluster Cluster
	Output  Output
	QEMU    *QEMU
	Disks   *diskmirror.Tracker
	Events  *guestwatch.EventLog
	Stats   *Stats
	Changes *Changes
	// Unreachable returns why the guest is cut off from its network, or "".
	Unreachable func() string
	// Frozen describes a long freeze of the guest's file systems, or returns "".
	Frozen func() string
	// BackupNetwork returns why the guest would be cut off on its backup host, or "".
	BackupNetwork func(backup string) string
	// AwaitPorts returns nil once the destination of a move is connected to the network. It has a time limit.
	AwaitPorts func(context.Context, core.Protection) error
}

// Cluster connects a session to the managers. It is safe for concurrent use.
type Cluster interface {
	// Policy returns the guest's protection, or nil if that has ended, and a channel that is closed at the next change.
	Policy() (o *core.Protection, changed <-chan struct{})
	// ConfirmOwner waits a limited time for the managers to confirm that this host still owns the guest.
	ConfirmOwner(ctx context.Context) bool
	// Propose sends a command once.
	Propose(c core.Command) error
	// Report repeats a command in the background until the managers respond, and then calls done, which may be nil.
	Report(c core.Command, done func())
}

// Output is the buffer for the guest's outgoing packets. Package protocol decides whether they are held, and closes
// their epochs.
type Output interface {
	// Attach announces the guest's tap devices for the duration of a session.
	Attach(taps []string) error
	// Held reports whether packets wait for commits. The methods below may be called only if they do.
	Held() bool
	// AwaitOutput reports whether the guest sends a packet in the open epoch, before the deadline and the end of ctx.
	AwaitOutput(ctx context.Context, deadline time.Time) (bool, error)
	// Packets returns a counter that grows with each packet.
	Packets() uint64
	// ReleaseUntil sends the packets of the closed epoch. At the deadline it stops, and returns bufferqdisc.ErrLate.
	ReleaseUntil(deadline time.Time) error
}
