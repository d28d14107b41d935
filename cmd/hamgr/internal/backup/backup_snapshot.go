package backup

import (
	"context"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/internal/wait"
)

// snapshot starts a snapshot of the replica, and renews its lease until release is called.
func (j *backupJob) snapshot(ctx context.Context) (source archive.Source, release func(), err error) {
	cluster := j.Client()
	q := apiv1.SnapshotRequest{Freeze: j.freeze, FreezeTimeoutS: int(j.freezeTimeout.Seconds())}
	s, err := cluster.Snapshot(ctx, j.guest, q)
	if err != nil {
		return source, nil, err
	}
	readCtx, stop := context.WithCancel(ctx)
	read := func(q apiv1.SnapshotRead) ([]byte, error) { return cluster.ReadSnapshot(readCtx, s.Node, s.ID, q) }
	go func() {
		for wait.Sleep(readCtx, apiv1.SnapshotLease/4) == nil {
			_, _ = read(apiv1.SnapshotRead{}) // an empty read renews the lease; the next real one reports errors
		}
	}()
	return archive.Source{Snapshot: s, Read: read}, func() {
		stop()
		endCtx, cancel := cleanupContext(ctx)
		defer cancel()
		// If this fails, the backup host ends the snapshot when its lease expires.
		_, _ = cluster.ReadSnapshot(endCtx, s.Node, s.ID, apiv1.SnapshotRead{End: true})
	}, nil
}
