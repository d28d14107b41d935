package programs

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Bridges passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) Bridges(ctx context.Context, name string) ([]apiv1.Bridge, error) {
	return f.agent.Bridges(ctx, name)
}

// CompareBridges passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) CompareBridges(ctx context.Context, q apiv1.BridgeCheck) ([]string, error) {
	return f.agent.CompareBridges(ctx, q)
}

// Disks passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) Disks(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	return f.agent.Disks(ctx, name, q)
}

// Failovers passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) Failovers(name string) ([]apiv1.Failover, error) {
	return f.agent.Failovers(name)
}

// Follow passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) Follow(ctx context.Context, name string, c apiv1.GuestChange) (lacks []string, err error) {
	return f.agent.Follow(ctx, name, c)
}

// Guests passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) Guests(ctx context.Context) ([]apiv1.HostGuest, error) {
	return f.agent.Guests(ctx)
}

// MoveDisks passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) MoveDisks(ctx context.Context, name string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error) {
	return f.agent.MoveDisks(ctx, name, q)
}

// NoteConnections passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) NoteConnections(ctx context.Context, name string, list []apiv1.Connection) error {
	return f.agent.NoteConnections(ctx, name, list)
}

// Probe passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) Probe(ctx context.Context, p core.Probe) error {
	return f.agent.Probe(ctx, p)
}

// ReadSnapshot passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) ReadSnapshot(ctx context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error) {
	return f.agent.ReadSnapshot(ctx, id, q)
}

// Rehearse passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) Rehearse(ctx context.Context, name string, q apiv1.RehearsalRequest) (apiv1.Rehearsal, error) {
	return f.agent.Rehearse(ctx, name, q)
}

// Room passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) Room() *apiv1.Room {
	return f.agent.Room()
}

// Snapshot passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) Snapshot(ctx context.Context, name string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error) {
	return f.agent.Snapshot(ctx, name, q)
}

// SnapshotReplica passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) SnapshotReplica(ctx context.Context, name string, generation uint64) (apiv1.Snapshot, error) {
	return f.agent.SnapshotReplica(ctx, name, generation)
}

// Tune passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) Tune(ctx context.Context, name string, q *apiv1.TuneRequest) (apiv1.Tuning, error) {
	return f.agent.Tune(ctx, name, q)
}

// Check passes the request to the agent.
//
// Deprecated: Call the host that was passed to [New].
func (f *Functions) Check(ctx context.Context) []apiv1.CheckResult {
	return f.agent.Check(ctx)
}
