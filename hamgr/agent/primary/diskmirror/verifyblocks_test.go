package diskmirror

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/storage/wire"
)

const pairSize = (blocksPerStep+3)*wire.SumBlock + 1536

type modelWrite struct {
	offset uint64
	data   []byte
}

// pairModel is a guest with a replica. A write reaches the guest's disk first, then replication, and then the replica. With
// a source of random numbers, the guest writes and each stage advances at random between any two operations.
type pairModel struct {
	random           *rand.Rand
	hot              []uint64 // the blocks that the guest writes to
	primary, replica []byte
	inFlight, queued []modelWrite
	written          map[uint64]bool
	resent           int

	dropsRepairs bool
	fail         map[string]error // by the name of the method
}

func newPairModel() *pairModel {
	m := &pairModel{primary: make([]byte, pairSize), written: map[uint64]bool{}}
	for at := 0; at < pairSize; at += 3 * wire.SumBlock {
		m.primary[at] = 1
	}
	m.replica = bytes.Clone(m.primary)
	return m
}

func (m *pairModel) advance() {
	if m.random == nil {
		return
	}
	for range m.random.IntN(3) {
		w := modelWrite{
			m.hot[m.random.IntN(len(m.hot))] * wire.SumBlock, []byte{byte(m.random.Uint32()), byte(m.random.Uint32())},
		}
		copy(m.primary[w.offset:], w.data)
		m.inFlight = append(m.inFlight, w)
	}
	if m.random.IntN(8) == 0 {
		m.receive()
	}
	if m.random.IntN(8) == 0 {
		m.commit()
	}
}

func (m *pairModel) receive() {
	for _, w := range m.inFlight {
		m.written[w.offset/wire.SumBlock] = true
	}
	m.queued, m.inFlight = append(m.queued, m.inFlight...), nil
}

func (m *pairModel) commit() {
	for _, w := range m.queued {
		copy(m.replica[w.offset:], w.data)
	}
	m.queued = nil
}

func (m *pairModel) Read(data []byte, offset uint64) error {
	m.advance()
	copy(data, m.primary[offset:])
	return m.fail["Read"]
}

func (m *pairModel) ReplicaSums(_ context.Context, first, count uint64) (sums []wire.Sum, err error) {
	m.advance()
	for block := range slices.Chunk(m.replica[first*wire.SumBlock:min((first+count)*wire.SumBlock, uint64(len(m.replica)))], wire.SumBlock) {
		sums = append(sums, wire.SumOf(block))
	}
	return sums, m.fail["ReplicaSums"]
}

// unmapped is a disk that may have data everywhere.
type unmapped struct{}

func (unmapped) NextData(first uint64) (start, end uint64, err error) { return first, sparse.None, nil }

func (unmapped) NextReplicaData(_ context.Context, first uint64) (start, end uint64, err error) {
	return first, sparse.None, nil
}

func (m *pairModel) Watch(_, _ uint64) func(uint64) bool {
	m.advance()
	clear(m.written)
	return func(block uint64) bool { return m.written[block] }
}

func (m *pairModel) Commit(context.Context) error {
	m.commit()
	m.advance()
	return m.fail["Commit"]
}

func (m *pairModel) Drain(context.Context) error {
	m.receive()
	m.advance()
	return m.fail["Drain"]
}

func (m *pairModel) Resend(offset, length uint64) error {
	m.resent++
	if !m.dropsRepairs {
		m.queued = append(m.queued, modelWrite{offset, bytes.Clone(m.primary[offset:][:length])})
	}
	return m.fail["Resend"]
}

// run returns the blocks that were reported, and checks that a successful run has covered the whole disk.
func (m *pairModel) run(t *testing.T) (reported []uint64, repaired int, err error) {
	t.Helper()
	var compared uint64
	repaired, err = verifyBlocks(t.Context(), &delayedPair{pairModel: m}, pairSize, verifyObserver{
		Compared: func(bytes, _ uint64) error {
			compared += bytes
			return m.fail["Compared"]
		},
		Mismatched: func(blocks []uint64) error {
			reported = append(reported, blocks...)
			return nil
		},
	})
	if err == nil && compared != pairSize {
		t.Errorf("compared %d bytes, want %d", compared, pairSize)
	}
	return reported, repaired, err
}

// TestWhileTheGuestWrites checks that writes on their way never count as mismatches, that damage in other blocks always
// does, and that all damage is gone afterwards, also in blocks that the guest writes to all the time.
func TestWhileTheGuestWrites(t *testing.T) {
	const last = pairSize / wire.SumBlock
	for seed := range uint64(100) {
		m := newPairModel()
		m.random, m.hot = rand.New(rand.NewPCG(seed, 0)), []uint64{2, 3, blocksPerStep}
		damaged := [][]uint64{nil, {0, 4, last}, {2, 3}}[seed%3]
		for _, block := range damaged {
			m.replica[block*wire.SumBlock+1000] ^= 4
		}
		reported, repaired, err := m.run(t)
		if err != nil || repaired != len(reported) {
			t.Fatalf("seed %d: repaired %d of %v, error %v; want all, and no error", seed, repaired, reported, err)
		}
		for block := range uint64(last + 1) {
			got, want := slices.Contains(reported, block), slices.Contains(damaged, block)
			mayBeBusy := want && slices.Contains(m.hot, block)
			if got != want && !mayBeBusy {
				t.Fatalf("seed %d: reported blocks %v, want %v", seed, reported, damaged)
			}
		}
		m.receive()
		m.commit()
		if !bytes.Equal(m.primary, m.replica) {
			t.Fatalf("seed %d: the replica still differs", seed)
		}
	}
}

func TestRepairThatDoesNotHold(t *testing.T) {
	m := newPairModel()
	m.replica[5*wire.SumBlock] ^= 1
	m.dropsRepairs = true
	reported, repaired, err := m.run(t)
	if !errors.Is(err, errNotRepaired) || repaired != 0 || !slices.Equal(reported, []uint64{5}) {
		t.Errorf("got blocks %v, %d repaired, error %v; want block 5, none repaired, errNotRepaired",
			reported, repaired, err)
	}
}

// TestFailureIsNoAnswer checks that a failed operation ends the run. In particular, a guest's disk that cannot be read
// must not overwrite the replica.
func TestFailureIsNoAnswer(t *testing.T) {
	for _, c := range []struct {
		method  string
		err     error
		resends int
	}{
		{"Read", syscall.EIO, 0},
		{"ReplicaSums", syscall.EHOSTUNREACH, 0},
		{"Commit", context.DeadlineExceeded, 0},
		{"Drain", context.Canceled, 0},
		{"Resend", syscall.ENOSPC, 1},
		{"Compared", context.Canceled, 1},
	} {
		t.Run(c.method, func(t *testing.T) {
			m := newPairModel()
			m.replica[0] ^= 1
			m.fail = map[string]error{c.method: c.err}
			reported, _, err := m.run(t)
			if !errors.Is(err, c.err) || m.resent != c.resends || len(reported) != c.resends {
				t.Errorf("got error %v, %d resends, blocks %v; want %v and %d of each",
					err, m.resent, reported, c.err, c.resends)
			}
		})
	}
}

func TestMismatchThatCannotBeReportedIsNotRepaired(t *testing.T) {
	m := newPairModel()
	m.replica[0] ^= 1
	observer := recordSteps(nil, new([]uint64))
	observer.Mismatched = func([]uint64) error { return syscall.ENOSPC }
	if _, err := verifyBlocks(t.Context(), &delayedPair{pairModel: m}, pairSize, observer); !errors.Is(err, syscall.ENOSPC) || m.resent != 0 {
		t.Errorf("got %v after %d resends, want ENOSPC and none", err, m.resent)
	}
}
