package seed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/buffers"
	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/internal/qos"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// passInterval is the pause between two passes.
	passInterval = 50 * time.Millisecond
	// stallTimeout limits the time in which a seed makes no progress.
	stallTimeout = 30 * time.Second
	// recoveredAfter is how long a new connection must work before an earlier problem counts as over.
	recoveredAfter = 10 * time.Second
	// confirmEvery is the number of bytes after which the other host must answer, which is also its chance to refuse.
	confirmEvery = 16 << 20
	// compareAtOnce is the number of bytes that one checksum request covers. The other host reads them in parallel.
	compareAtOnce = 16 << 20
)

// The epoch of an END frame is the commit that the seed has reached, or one of these.
const (
	noEpoch       = 0              // the pass continues
	handoverEpoch = math.MaxUint64 // the seed equals the disks from which a moving guest continues
)

var errStalled = fmt.Errorf("nothing could be copied for %v; check both hosts' disks and the network", stallTimeout)

// stream is one connection of a job.
type stream struct {
	*job
	ctx     context.Context
	wire    *wire.Sender
	stall   *time.Timer
	pace    pace
	yielder *inflight.Yielder // of the first pass

	began       time.Time
	total, read uint64           // bytes of data in the first pass
	compare     bool             // the other host may have some of the first pass
	batch       []wire.DiskWrite // consecutive writes that it has not been asked about yet
	unpaid      int              // bytes that the budget has not been charged with
	unconfirmed uint64
}

// send runs one connection. It returns nil after the last pass.
func (j *job) send(ctx context.Context) error {
	if err := wait.Poll(ctx, passInterval, j.disks.Merged); err != nil {
		return err
	}
	images := node.ImagesOf(j.disks, j.hello)
	if err := j.node.Storage.Failed(images...); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	bases := make([]io.ReaderAt, len(j.hello.Disks))
	for i, disk := range j.hello.Disks {
		if base, isOverlay := j.disks.Bases().Of(disk.Target); isOverlay {
			reader, err := j.node.OpenBase(ctx, base, stallTimeout)
			if err != nil {
				return err
			}
			defer reader.Close()
			bases[i] = reader
		}
	}

	follower, err := j.disks.Follow(bases...)
	if err != nil {
		return err
	}
	defer follower.Close()

	s := &stream{job: j, ctx: ctx, stall: time.AfterFunc(stallTimeout, func() { cancel(errStalled) })}
	defer s.stall.Stop()

	conn, err := j.node.Endpoint.Dial(ctx, transport.Checkpoint, j.node.Cluster.State().Nodes[j.host].Addr)
	if err != nil {
		return err
	}

	_ = qos.Set(conn, qos.Bulk) // The seed also works without a low priority.
	s.wire = wire.NewSender(conn)
	defer s.wire.Close()
	if err := s.greet(); err != nil {
		return err
	}
	defer func() { j.setbacks.ended(s.read) }()
	s.yielder = inflight.NewYielder(j.node.GuestWrites.Load)
	return s.sendPasses(follower, images)
}

// WithUsage returns the disks of a replica with the space that their seed would take now.
func WithUsage(disks []wire.Disk, replica *storage.Disks) ([]wire.Disk, error) {
	disks = slices.Clone(disks)
	for i := range disks {
		var stat unix.Stat_t
		if err := unix.Stat(replica.Path(i), &stat); err != nil {
			return nil, fmt.Errorf("stat %s: %w", replica.Path(i), err)
		}
		used := uint64(stat.Blocks) * 512                                   // st_blocks counts units of 512 bytes.
		if _, isOverlay := replica.Bases().Of(disks[i].Target); isOverlay { // The primary has also counted the base.
			used = max(used, disks[i].Allocated)
		}
		disks[i].Allocated = used
	}
	return disks, nil
}

// greet describes the disks, with the space that they take now.
func (s *stream) greet() error {
	disks, err := WithUsage(s.hello.Disks, s.disks)
	if err != nil {
		return err
	}
	h := wire.Hello{
		Seed: true, Domain: s.hello.Domain, UUID: s.hello.UUID, Primary: s.hello.Primary,
		Generation: s.hello.Generation,
		RaftIndex:  s.node.Cluster.State().Index, Session: s.hello.Session, Disks: disks,
	}
	for _, disk := range disks {
		s.total += disk.Allocated
	}

	_, remove := node.DiskTime(h.Disks)
	s.stall.Reset(stallTimeout + remove)
	accepted, err := s.wire.Hello(s.ctx, h)
	if err != nil {
		return err
	}

	s.began, s.compare = time.Now(), accepted.Older
	s.log.Info("seeding the replica's disks", "to", s.host, "bytes", s.total, "resumed", s.compare)
	return s.wire.Compact(0)
}

func (s *stream) sendPasses(follower *storage.Follower, images []string) error {
	for {
		began, last := time.Now(), wait.IsClosed(s.finish)
		epoch, err := follower.Pass(s.write)
		if err == nil {
			err = s.sendBatch()
		}
		if err != nil {
			s.node.Storage.NoteError("", err)
			return err
		}
		if err := s.node.Storage.Failed(images...); err != nil { // What this pass has read cannot be trusted.
			return err
		}
		if err := s.node.CheckRead(s.ctx, s.hello.UUID, s.disks.Bases()); err != nil {
			return err
		}
		if last {
			return s.confirm(handoverEpoch)
		}

		if err := s.confirm(epoch); err != nil {
			return err
		}
		took := time.Since(began)
		s.compare, s.yielder = false, nil
		s.progress.Store(&apiv1.SeedProgress{Percent: 99, RemainingSeconds: int(took.Seconds())})
		s.setState(s.pace.next(took))

		select {
		case <-s.finish:
		case <-time.After(passInterval):
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		}
	}
}

// write sends one write of a pass, or adds it to the next comparison.
func (s *stream) write(w wire.DiskWrite) error {
	s.stall.Reset(stallTimeout)
	if err := s.yielder.Yield(s.ctx, nil); err != nil { // The follower starts no reads meanwhile.
		return err
	}
	if len(s.batch) > 0 && (w.Disk != s.batch[0].Disk || w.Offset+w.Length > s.batch[0].Offset+compareAtOnce) {
		if err := s.sendBatch(); err != nil {
			return err
		}
	}
	if !s.compare || w.Data == nil && len(s.batch) == 0 {
		return s.send([]wire.DiskWrite{w}, uint64(len(w.Data)))
	}

	if w.Data != nil {
		w.Data = buffers.Clone(w.Data)
	}
	s.batch = append(s.batch, w)
	return nil
}

// sendBatch sends the parts of the batch that the other host lacks.
func (s *stream) sendBatch() error {
	batch, read := s.batch, 0
	if s.batch = nil; len(batch) == 0 {
		return nil
	}
	for _, w := range batch {
		read += len(w.Data)
		defer buffers.Put(w.Data)
	}
	writes, err := s.missing(batch)
	if err != nil {
		return err
	}
	return s.send(writes, uint64(read))
}

// send sends writes, for which so many bytes were read.
func (s *stream) send(writes []wire.DiskWrite, read uint64) error {
	if err := s.wire.Disk(s.ctx, 0, writes); err != nil {
		return err
	}

	for _, sent := range writes {
		s.unpaid += len(sent.Data)
	}
	if s.unpaid >= wire.MaxDiskWrite {
		if err := s.chargeBudget(); err != nil {
			return err
		}
	}
	if s.pace == (pace{}) { // the first pass
		s.advance(read)
	}

	s.unconfirmed += read
	if s.unconfirmed >= confirmEvery {
		return s.confirm(noEpoch)
	}
	return nil
}

// missing returns the blocks of consecutive writes that the other host lacks.
func (s *stream) missing(batch []wire.DiskWrite) (writes []wire.DiskWrite, err error) {
	var blocks []wire.DiskWrite
	q := wire.Sums{Disk: batch[0].Disk, Offset: batch[0].Offset}
	for _, w := range batch {
		for at := uint64(0); at < w.Length; at += wire.SumBlock {
			block := wire.DiskWrite{Disk: w.Disk, Offset: w.Offset + at, Length: min(w.Length-at, wire.SumBlock)}
			if w.Data != nil {
				block.Data = w.Data[at:][:block.Length]
			}
			blocks, q.Sums = append(blocks, block), append(q.Sums, wire.SumOf(block.Data))
		}
	}
	if err := s.wire.Sums(s.ctx, q); err != nil {
		return nil, err
	}
	differ, err := s.wire.Differ(s.ctx)
	if err != nil {
		return nil, err
	}
	if len(differ) != len(blocks) {
		return nil, errors.New("the other host compared a different range")
	}

	for i, block := range blocks {
		if differ[i] {
			writes = append(writes, block)
		}
	}
	return writes, nil
}

// chargeBudget charges the sync budget. A seed that has caught up does not wait, because a moving guest may be paused
// for it. It sends no more than the guest writes.
func (s *stream) chargeBudget() error {
	bytes := s.unpaid
	s.unpaid = 0
	if s.pace.short > 0 {
		s.node.SyncBudget.Charge(bytes)
		return nil
	}
	s.stall.Stop()
	defer s.stall.Reset(stallTimeout)
	return s.node.SyncBudget.Wait(s.ctx, bytes)
}

// advance updates the progress of the first pass.
func (s *stream) advance(bytes uint64) {
	s.read += bytes
	done, elapsed := float64(max(s.read, 1)), time.Since(s.began)
	total := max(float64(s.total), done)
	progress := &apiv1.SeedProgress{Percent: int(99 * done / total)}
	if elapsed > time.Second && s.read > 0 {
		progress.RemainingSeconds = int(elapsed.Seconds() * (total - done) / done)
	}
	s.progress.Store(progress)
	if elapsed > recoveredAfter && s.setbacks.passed(s.read) {
		s.setState(core.SeedState{})
	}
}

// confirm sends an END frame, and waits for the answer.
func (s *stream) confirm(epoch uint64) error {
	s.stall.Reset(stallTimeout)
	s.unconfirmed = 0
	end := wire.NewCheckpoint()
	end.Reset(epoch)
	if err := s.wire.End(s.ctx, end); err != nil {
		return err
	}
	_, err := s.wire.WaitCommit(s.ctx)
	return err
}
