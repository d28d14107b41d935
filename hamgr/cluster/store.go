package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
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
	wal       *disk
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
	segments := segment.NewFiler(logDir, files{fs.New()})
	if err := continueLog(logDir, segments, s.meta); err != nil {
		return nil, fmt.Errorf("cluster: log in %s: %w", logDir, err)
	}
	w, err := wal.Open(logDir, wal.WithSegmentFiler(segments), wal.WithSegmentSize(segmentSize), wal.WithMetaStore(s.meta), wal.WithLogger(log.Named("wal")))
	if err != nil {
		return nil, fmt.Errorf("cluster: log in %s: %w", logDir, err)
	}
	s.wal = &disk{WAL: w, dir: logDir, end: endProcess(log)}
	if err := readable(s.wal); err != nil {
		return nil, fmt.Errorf("cluster: the log in %s is damaged, %w; move %s away and start hamgr again: the node then fetches the log from the others; if the managers are chosen manually, restore its vote with hamgr manager add", logDir, err, dir)
	}
	if s.logs, err = raft.NewLogCache(logCache, s.wal); err != nil {
		return nil, fmt.Errorf("cluster: log cache: %w", err)
	}
	if s.snapshots, err = raft.NewFileSnapshotStoreWithLogger(dir, snapshotsKept, log.Named("snapshot")); err != nil {
		return nil, fmt.Errorf("cluster: snapshots in %s: %w", dir, err)
	}
	return s, nil
}

// readable reads every entry, as Raft will at its start, where one that cannot be read ends
// the process (raft's api.go, NewRaft).
func readable(logs raft.LogStore) error {
	first, err := logs.FirstIndex()
	if err != nil {
		return err
	}
	last, err := logs.LastIndex()
	if err != nil {
		return err
	}
	for i := first; i > 0 && i <= last; i++ {
		if err := entry(logs, i); err != nil {
			return fmt.Errorf("entry %d of %d to %d: %w", i, first, last, err)
		}
	}
	return nil
}

// entry reads one; raft-wal's decoder panics at some that are damaged.
func entry(logs raft.LogStore, index uint64) (err error) {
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

// files are the segments of the log. raft-wal reserves the room of a whole segment. While the disk is full that
// fails, and raft-wal would refuse all entries from then on. Without it only those fail for which there is no room.
type files struct{ types.VFS }

func (f files) Create(dir, name string, size uint64) (types.WritableFile, error) {
	file, err := f.VFS.Create(dir, name, size)
	if !errors.Is(err, unix.ENOSPC) {
		return file, err
	}
	if err := f.Delete(dir, name); err != nil {
		return nil, err
	}
	return f.VFS.Create(dir, name, 0)
}

// continueLog begins the next segment if the last one is full. A process that ends between the two, or cannot write
// then, leaves that to the next one. raft-wal does not do it, and would refuse all entries.
func continueLog(dir string, segments *segment.Filer, meta *metadb.BoltMetaDB) error {
	s, err := meta.Load(dir)
	if err != nil || len(s.Segments) == 0 {
		return err
	}
	last := &s.Segments[len(s.Segments)-1]
	w, err := segments.RecoverTail(*last)
	if errors.Is(err, os.ErrNotExist) { // raft-wal makes it
		return nil
	} else if err != nil {
		return err
	}
	defer w.Close()
	full, index, err := w.Sealed()
	if err != nil || !full {
		return err
	}
	if whole, err := keepCommitted(filepath.Join(dir, segment.FileName(*last)), w.(*segment.Writer), index); err != nil || !whole {
		return err
	}
	now := time.Now()
	last.SealTime, last.MaxIndex, last.IndexStart = now, w.LastIndex(), index
	next := types.SegmentInfo{
		ID: s.NextSegmentID, BaseIndex: last.MaxIndex + 1, MinIndex: last.MaxIndex + 1,
		SizeLimit: segmentSize, Codec: last.Codec, CreateTime: now,
	}
	s.NextSegmentID++
	s.Segments = append(s.Segments, next)
	return meta.CommitState(s)
}

// The layout of a segment (raft-wal's segment/format.go): a header, then frames. A write has a frame for each entry, the
// index if it fills the segment, and a frame that commits them.
const (
	fileHeader  = 32
	frameHeader = 8 // and all of the frame that commits; a frame's length is a multiple of it
)

// keepCommitted says whether a segment's index was committed. If not, its write was cut off by a full disk or a crash.
// raft-wal drops the entries of such a write, but keeps the index: it would refuse all entries, or look for them where
// they are not. Zeros end a segment, so they are put behind the last write that was committed.
func keepCommitted(file string, w *segment.Writer, index uint64) (whole bool, err error) {
	end := int64(fileHeader)
	if last := w.LastIndex(); last > 0 {
		offset, err := w.OffsetForFrame(last)
		if err != nil {
			return false, err
		}
		entry, err := w.GetLog(last)
		if err != nil {
			return false, err
		}
		defer entry.Close()
		end = int64(offset) + frameHeader + int64(len(entry.Bs)+frameHeader-1)/frameHeader*frameHeader
		whole = int64(index) == end+frameHeader // else the frame that commits the entry is between them
		end += frameHeader
	}
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if !whole {
		if _, err := f.WriteAt(make([]byte, frameHeader), end); err != nil {
			return false, err
		}
	}
	return whole, f.Sync() // the process that wrote the index may have ended before it did so
}

// ErrNoState says that there is nothing of a cluster in a directory.
var ErrNoState = errors.New("no state")

// ReadState is what is in the directory of a node whose hamgr is stopped, up to the last
// entry of its log. Whether that was agreed on only a majority knows; and others may have
// agreed on more. So it says what is ordered (core.PlanRestore), not where guests are. Errors:
// ErrDirInUse, ErrNoState.
func ReadState(dir string) (core.State, error) {
	if _, err := os.Stat(filepath.Join(dir, "wal")); err != nil { // openStore would make one
		return core.State{}, fmt.Errorf("cluster: %w: %w", ErrNoState, err)
	}
	s, err := openStore(dir, hclog.New(&hclog.LoggerOptions{Level: hclog.Off, Output: io.Discard}))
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

// readSnapshot restores the newest, if there is one, and says up to which entry it goes.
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
	first, err := s.wal.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.wal.LastIndex()
	if err != nil {
		return err
	}
	if last > after && first > after+1 {
		return fmt.Errorf("the log begins with entry %d, the snapshot ends with %d", first, after)
	}
	for i := after + 1; i <= last; i++ {
		if err := m.replay(s.wal, i); err != nil {
			return err
		}
	}
	return nil
}

// replay applies one entry of a log, whether it was committed or not.
func (m *machine) replay(logs raft.LogStore, index uint64) error {
	var entry raft.Log
	if err := logs.GetLog(index, &entry); err != nil {
		return fmt.Errorf("log entry %d: %w", index, err)
	}
	switch entry.Type {
	case raft.LogCommand:
		m.Apply(&entry) // what was refused then is refused now
	case raft.LogConfiguration:
		m.StoreConfiguration(index, raft.DecodeConfiguration(entry.Data))
	}
	return nil
}

// A write that lasts for hangTicks ticks is not one of a slow disk. While guests' disks are copied, a hard disk may take ten seconds for one.
const (
	hangTick  = time.Second
	hangTicks = 30
)

// disk is raft-wal's log, and ends this process when the log is of no use any more. Raft writes in its main loop, and sends
// its heartbeats beside it (hashicorp/raft, issue 503). When a write hangs, the others would keep a leader that decides
// nothing, and a follower would not learn that it is to restore a guest. Without this process they go on.
type disk struct {
	*wal.WAL
	dir    string
	end    func(why string) // this process
	writes wait.Watchdog
}

// watch ends the process when a write hangs.
func (d *disk) watch(stop <-chan struct{}, tick <-chan time.Time) {
	if d.writes.Hangs(stop, tick, hangTicks) {
		d.end(fmt.Sprintf("the disk hangs: a write in %s has not returned for %v; hamgr exits, so that the other hosts continue without this one; check the disk", d.dir, hangTicks*hangTick))
	}
}

func (c *Cluster) watchDisk() {
	tick := time.NewTicker(hangTick)
	defer tick.Stop()
	c.store.wal.watch(c.down, tick.C)
}

// StoreLogs is raft.LogStore's. Once raft-wal could not begin the next segment, it refuses all entries until it is
// opened again.
func (d *disk) StoreLogs(logs []*raft.Log) error {
	err := d.writes.During(func() error { return d.WAL.StoreLogs(logs) })
	if errors.Is(err, wal.ErrSealed) {
		d.end(fmt.Sprintf("the log in %s could not be continued in a new file, see the error before this one; hamgr exits, and continues with its log when it is started again", d.dir))
	}
	return err
}

func (d *disk) DeleteRange(first, last uint64) error {
	return d.writes.During(func() error { return d.WAL.DeleteRange(first, last) })
}

func (d *disk) Set(key, value []byte) error {
	return d.writes.During(func() error { return d.WAL.Set(key, value) })
}

func (d *disk) SetUint64(key []byte, value uint64) error {
	return d.writes.During(func() error { return d.WAL.SetUint64(key, value) })
}

// endProcess does not wait for a journal that is on the same disk.
func endProcess(log hclog.Logger) func(why string) {
	return func(why string) {
		said := make(chan struct{})
		go func() {
			defer close(said)
			log.Error(why)
		}()
		select {
		case <-said:
		case <-time.After(time.Second):
		}
		hangUp()
		os.Exit(1)
	}
}

// hangUp ends all connections of this process. The kernel keeps a process, with all that it has open, until its last
// write to a disk returns; and a guest's writes to its disks wait for an answer of this one.
func hangUp() {
	open, _ := os.ReadDir("/proc/self/fd")
	for _, f := range open {
		if fd, err := strconv.Atoi(f.Name()); err == nil && fd > 2 {
			_ = unix.Shutdown(fd, unix.SHUT_RDWR) // refused for what is no connection
		}
	}
}
