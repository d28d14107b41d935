package diskmirror

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// delayedPair makes a model safe for concurrent use, and delays its reads at random before and after they take effect.
type delayedPair struct {
	unmapped
	mu        sync.Mutex
	pairModel *pairModel
	random    *rand.Rand // nil: no delays
	reads     int
	failAt    int // the number of the read that fails, or 0
	running   atomic.Int32
}

func (d *delayedPair) locked(call func() error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return call()
}

func (d *delayedPair) read(call func() error) error {
	d.running.Add(1)
	defer d.running.Add(-1)
	d.mu.Lock()
	d.reads++
	fails, before, after := d.reads == d.failAt, 0, 0
	if d.random != nil {
		before, after = d.random.IntN(3000), d.random.IntN(3000)
	}
	d.mu.Unlock()

	time.Sleep(time.Duration(before) * time.Microsecond)
	defer time.Sleep(time.Duration(after) * time.Microsecond)
	if fails {
		return syscall.EIO
	}
	return d.locked(call)
}

func (d *delayedPair) Read(data []byte, offset uint64) error {
	return d.read(func() error { return d.pairModel.Read(data, offset) })
}

func (d *delayedPair) ReplicaSums(ctx context.Context, first, count uint64) (sums []wire.Sum, err error) {
	err = d.read(func() (err error) {
		sums, err = d.pairModel.ReplicaSums(ctx, first, count)
		return err
	})
	return sums, err
}

func (d *delayedPair) Watch(first, count uint64) func(uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	written := d.pairModel.Watch(first, count)
	return func(block uint64) bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return written(block)
	}
}

func (d *delayedPair) Commit(ctx context.Context) error {
	return d.locked(func() error { return d.pairModel.Commit(ctx) })
}

func (d *delayedPair) Drain(ctx context.Context) error {
	return d.locked(func() error { return d.pairModel.Drain(ctx) })
}

func (d *delayedPair) Resend(offset, length uint64) error {
	return d.locked(func() error { return d.pairModel.Resend(offset, length) })
}

// recordSteps returns an observer that lists the mismatched blocks and the sizes of the steps.
func recordSteps(mismatched, steps *[]uint64) verifyObserver {
	return verifyObserver{
		Compared:   func(bytes, used uint64) error { *steps = append(*steps, bytes, used); return nil },
		Mismatched: func(blocks []uint64) error { *mismatched = append(*mismatched, blocks...); return nil },
	}
}

// damagedModel returns a busy guest whose replica differs in some blocks that the guest does not write to.
func damagedModel(seed uint64) *pairModel {
	const size = (stepsAhead+1)*blocksPerStep*wire.SumBlock + 1536
	m := &pairModel{primary: make([]byte, size), written: map[uint64]bool{}, random: rand.New(rand.NewPCG(seed, 0))}
	for block := 0; block*wire.SumBlock < size; block += 2 {
		m.primary[block*wire.SumBlock+9] = byte(block/2 + 1)
	}
	m.replica, m.hot = bytes.Clone(m.primary), []uint64{2, blocksPerStep, 4 * blocksPerStep}
	for range 4 {
		m.replica[(2*m.random.IntN(size/wire.SumBlock/2)+1)*wire.SumBlock] = 1
	}
	m.replica[size-1] = 1
	return m
}

func TestDelaysDoNotChangeAVerification(t *testing.T) {
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			var want, wantSteps, got, steps []uint64
			m := damagedModel(seed)
			size := uint64(len(m.primary))
			_, err := verifyBlocks(t.Context(), &delayedPair{pairModel: m}, size, recordSteps(&want, &wantSteps))
			check.Must(t, err)

			d := &delayedPair{pairModel: damagedModel(seed), random: rand.New(rand.NewPCG(seed, 1))}
			if seed%2 == 1 {
				d.failAt = 1 + d.random.IntN(int(size/wire.SumBlock/blocksPerRead))
			}
			repaired, err := verifyBlocks(t.Context(), d, size, recordSteps(&got, &steps))
			if n := d.running.Load(); n != 0 {
				t.Errorf("seed %d: %d reads are still running", seed, n)
			}
			if d.failAt > 0 {
				if !errors.Is(err, syscall.EIO) || len(got) > len(want) || !slices.Equal(got, want[:len(got)]) {
					t.Errorf("seed %d: got %v and the blocks %v, want EIO and the first of %v", seed, err, got, want)
				}
				return
			}

			d.pairModel.receive()
			d.pairModel.commit()
			if err != nil || repaired != len(want) || !slices.Equal(got, want) || !slices.Equal(steps, wantSteps) {
				t.Errorf("seed %d: repaired %d of %v in the steps %v (%v), want %v in %v",
					seed, repaired, got, steps, err, want, wantSteps)
			}
			if !bytes.Equal(d.pairModel.primary, d.pairModel.replica) {
				t.Errorf("seed %d: the replica still differs", seed)
			}
		})
	}
}

// pairDevices is an idle guest with an empty disk. Its device serves some reads at a time.
type pairDevices struct {
	diskPair
	slots             chan struct{}
	readTime, askTime time.Duration
	read              atomic.Uint64 // bytes
	asking            atomic.Int32
	stalls            bool // the backup host answers only the first request
}

func (*pairDevices) NextData(first uint64) (start, end uint64, err error) {
	return unmapped{}.NextData(first)
}

func (d *pairDevices) serve(took time.Duration) {
	d.slots <- struct{}{}
	time.Sleep(took)
	<-d.slots
}

func (d *pairDevices) Read(data []byte, offset uint64) error {
	time.Sleep(time.Duration(1 + offset/wire.SumBlock)) // Reads that start at the same simulated instant keep their order.
	d.serve(d.readTime)
	d.read.Add(uint64(len(data)))
	clear(data)
	return nil
}

func (d *pairDevices) ReplicaSums(ctx context.Context, first, count uint64) ([]wire.Sum, error) {
	d.asking.Add(1)
	defer d.asking.Add(-1)
	if d.stalls && first > 0 {
		<-ctx.Done()
	}
	time.Sleep(d.askTime)
	return make([]wire.Sum, count), ctx.Err()
}

func hardDisk() *pairDevices {
	return &pairDevices{slots: make(chan struct{}, 1), readTime: 2 * time.Millisecond}
}

func diskArray() *pairDevices {
	return &pairDevices{slots: make(chan struct{}, 32), readTime: 5 * time.Millisecond, askTime: 10 * time.Millisecond}
}

const stepSize = blocksPerStep * wire.SumBlock

// compare returns the simulated time that a number of steps take.
func (d *pairDevices) compare(t *testing.T, steps uint64, counters ...func() uint64) time.Duration {
	began := time.Now()
	_, err := verifyBlocks(t.Context(), d, steps*stepSize, recordSteps(nil, new([]uint64)), counters...)
	check.Must(t, err)
	return time.Since(began)
}

func TestReadsOfBothHostsOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if got := diskArray().compare(t, 40) / 40; got > 7*time.Millisecond {
			t.Errorf("got %v for each step, want little more than one read", got)
		}
	})
}

func TestCheckpointWaitsBrieflyForAHardDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, waited := hardDisk(), make(chan time.Duration, 1)
		time.AfterFunc(200*time.Millisecond, func() {
			began := time.Now()
			d.serve(0)
			waited <- time.Since(began)
		})
		d.compare(t, 10)
		if got := check.Receive(t, waited, "the wait of the checkpoint"); got > 14*time.Millisecond {
			t.Errorf("got a queue of %v, want at most 14 ms", got)
		}
	})
}

func TestGuestComesFirstOnAHardDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := hardDisk()
		var requests atomic.Uint64
		var done atomic.Bool
		var guest sync.WaitGroup
		guest.Go(func() {
			for ; !done.Load(); requests.Add(1) {
				d.serve(d.readTime)
			}
		})
		took := d.compare(t, 40, requests.Load)
		done.Store(true)
		guest.Wait()
		if share := float64(requests.Load()) * float64(d.readTime) / float64(took); share < 0.5 {
			t.Errorf("the guest kept %.2f of its speed, want at least half", share)
		}
	})
}

func TestReadsStayCloseToTheRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := diskArray()
		var compared, lead uint64
		_, err := verifyBlocks(t.Context(), d, 30*stepSize, verifyObserver{Compared: func(bytes, _ uint64) error {
			time.Sleep(20 * time.Millisecond)
			lead, compared = max(lead, d.read.Load()-compared), compared+bytes
			return nil
		}})
		if err != nil || lead != stepsAhead*stepSize {
			t.Errorf("got a lead of %d bytes (%v), want %d", lead, err, stepsAhead*stepSize)
		}
	})
}

func TestErrorEndsTheRequestsToTheBackupHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := diskArray()
		d.stalls = true
		_, err := verifyBlocks(t.Context(), d, 10*stepSize, verifyObserver{Compared: func(_, _ uint64) error { return syscall.EIO }})
		if !errors.Is(err, syscall.EIO) || d.asking.Load() != 0 {
			t.Errorf("got %v with %d requests in flight, want EIO and none", err, d.asking.Load())
		}
	})
}

func TestErrorBeforeARestEndsTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, steps := diskArray(), 0
		d.askTime = time.Second // The turn is over after the first step.
		_, err := verifyBlocks(t.Context(), d, 10*stepSize, verifyObserver{Compared: func(_, _ uint64) error {
			steps++
			return map[int]error{2: syscall.EIO}[steps]
		}})
		if !errors.Is(err, syscall.EIO) || steps != 2 {
			t.Errorf("got %v after %d steps, want EIO after 2", err, steps)
		}
	})
}

// unsearchable has data in its first step, and cannot tell what follows.
type unsearchable struct{ *pairDevices }

func (unsearchable) NextData(first uint64) (start, end uint64, err error) {
	if first > 0 {
		return 0, 0, syscall.EIO
	}
	return 0, blocksPerStep, nil
}

func (unsearchable) NextReplicaData(_ context.Context, first uint64) (start, end uint64, err error) {
	return first, first, nil
}

func TestFailedSearchLeavesNoRequestBehind(t *testing.T) {
	for _, askTime := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			d := diskArray()
			d.askTime = askTime
			_, err := verifyBlocks(t.Context(), unsearchable{d}, 2*stepSize, verifyObserver{
				Skipped: func(bytes uint64) { t.Errorf("got %d skipped bytes, want no call without a hole", bytes) },
			})
			if !errors.Is(err, syscall.EIO) || d.asking.Load() != 0 || d.read.Load() != stepSize {
				t.Errorf("got %v with %d requests in flight and %d bytes read, want EIO after one whole step",
					err, d.asking.Load(), d.read.Load())
			}
		})
	}
}
