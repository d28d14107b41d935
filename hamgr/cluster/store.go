package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	// segmentSize is how much raft-wal allocates at a time. Its 64 MiB would be a
	// thousand times our log.
	segmentSize   = 1 << 20
	snapshotsKept = 2
	logCache      = 256 // newest entries kept in memory for the followers
)

// ErrDirInUse: another process works in the data directory.
var ErrDirInUse = errors.New("data directory is in use")

// store is all that this node keeps on disk.
type store struct {
	lock      *os.File
	wal       *watchedLog
	meta      *metadb.BoltMetaDB // raft-wal's; its Close forgets it
	logs      raft.LogStore
	snapshots raft.SnapshotStore
}

func openStore(dir string, log hclog.Logger) (_ *store, err error) {
	s := &store{meta: &metadb.BoltMetaDB{}}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	logDir := filepath.Join(dir, "wal")
	if err := os.MkdirAll(logDir, 0o700); err != nil {
		return nil, fmt.Errorf("cluster: data directory: %w", err)
	}
	if s.lock, err = lockDir(dir); err != nil {
		return nil, err
	}
	segments, err := openSegments(logDir, s.meta)
	if err != nil {
		return nil, fmt.Errorf("cluster: log in %s: %w", logDir, err)
	}
	w, err := wal.Open(logDir, wal.WithSegmentFiler(segments), wal.WithSegmentSize(segmentSize),
		wal.WithMetaStore(s.meta), wal.WithLogger(log.Named("wal")))
	if err != nil {
		return nil, fmt.Errorf("cluster: log in %s: %w", logDir, err)
	}
	s.wal = &watchedLog{WAL: w, dir: logDir, exit: exitProcess(log), failed: make(chan struct{}, 1)}
	if err := readable(s.wal); err != nil {
		return nil, fmt.Errorf("cluster: the log in %s is damaged, %w; move %s away and start hamgr again: the node "+
			"then fetches the log from the others; if the managers are chosen manually, restore its vote with "+
			"hamgr manager add", logDir, err, dir)
	}
	if s.logs, err = raft.NewLogCache(logCache, s.wal); err != nil {
		return nil, fmt.Errorf("cluster: log cache: %w", err)
	}
	if s.snapshots, err = raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, log.Named("snapshot")); err != nil {
		return nil, fmt.Errorf("cluster: snapshots in %s: %w", dir, err)
	}
	return s, nil
}

// readable checks that every entry can be read. Raft reads them all when it starts, and panics if one is damaged
// (NewRaft in raft's api.go).
func readable(logs raft.LogStore) error {
	first, firstErr := logs.FirstIndex()
	last, lastErr := logs.LastIndex()
	if err := cmp.Or(firstErr, lastErr); err != nil {
		return err
	}
	for i := first; i > 0 && i <= last; i++ {
		if err := checkEntry(logs, i); err != nil {
			return fmt.Errorf("entry %d of %d to %d: %w", i, first, last, err)
		}
	}
	return nil
}

// checkEntry reads one entry. raft-wal's decoder panics on some kinds of damage.
func checkEntry(logs raft.LogStore, index uint64) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("it cannot be decoded: %v", p)
		}
	}()
	var l raft.Log
	if err := logs.GetLog(index, &l); err != nil {
		return err
	}
	if l.Index != index {
		return fmt.Errorf("found entry %d instead", l.Index)
	}
	return nil
}

// lockDir keeps a second process out at once; the database inside raft-wal would wait
// for the first to end, for ever.
func lockDir(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cluster: data directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("cluster: %w: %s; is hamgr running already? (%w)", ErrDirInUse, dir, err)
	}
	return f, nil
}

func (s *store) close() {
	if s.wal != nil {
		s.wal.Close()
	}
	_ = s.meta.Close()
	if s.lock != nil {
		s.lock.Close()
	}
}

// ErrNoState means that a directory contains no cluster state.
var ErrNoState = errors.New("no state")

// ReadState reads the state from the directory of a stopped node, up to the last entry of its log. That entry may never
// have been committed, and other nodes may have committed later ones. Use the result to learn what was requested
// (core.PlanRestore), not where guests are running. The errors include ErrDirInUse and ErrNoState.
func ReadState(dir string) (core.State, error) {
	if _, err := os.Stat(filepath.Join(dir, "wal")); err != nil { // openStore would make one
		return core.State{}, fmt.Errorf("cluster: %w: %w", ErrNoState, err)
	}
	s, err := openStore(dir, hclog.NewNullLogger())
	if err != nil {
		return core.State{}, err
	}
	defer s.close()
	m := newMachine(func(uint64, core.Event) {})
	after, err := s.readSnapshot(m)
	if err == nil {
		err = s.readLog(m, after)
	}
	if err != nil {
		return core.State{}, fmt.Errorf("cluster: %s: %w", dir, err)
	}
	if st := m.state.Load(); st.Index > 0 {
		return *st, nil
	}
	return core.State{}, fmt.Errorf("cluster: %w in %s: its log is empty", ErrNoState, dir)
}

// readSnapshot restores the newest snapshot, if there is one, and returns the index of its last entry.
func (s *store) readSnapshot(m *machine) (index uint64, err error) {
	list, err := s.snapshots.List()
	if err != nil || len(list) == 0 {
		return 0, err
	}
	meta, r, err := s.snapshots.Open(list[0].ID)
	if err != nil {
		return 0, err
	}
	return meta.Index, m.Restore(r)
}

func (s *store) readLog(m *machine, after uint64) error {
	first, firstErr := s.wal.FirstIndex()
	last, lastErr := s.wal.LastIndex()
	if err := cmp.Or(firstErr, lastErr); err != nil {
		return err
	}
	if last > after && first > after+1 {
		return fmt.Errorf("the log begins with entry %d, the snapshot ends with %d", first, after)
	}
	return m.replay(s.wal, after+1, last, nil)
}

// replay applies entries of a log, whether they were committed or not. What was refused then is refused now. It stops
// at an entry that it cannot read, unless the error is the tolerated one.
func (m *machine) replay(logs raft.LogStore, first, last uint64, tolerated error) error {
	var entries []*raft.Log
	defer func() { m.ApplyBatch(entries) }()
	for index := first; index <= last; index++ {
		entry := &raft.Log{}
		if err := logs.GetLog(index, entry); err == nil {
			entries = append(entries, entry)
		} else if !errors.Is(err, tolerated) {
			return fmt.Errorf("log entry %d: %w", index, err)
		}
	}
	return nil
}
