package blockdiff

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/internal/sparse"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// disk has the content of its used blocks.
type disk map[uint64]byte

func (d disk) sums(first, count uint64) []wire.Sum {
	sums := make([]wire.Sum, count)
	for i := range sums {
		sums[i][0] = d[first+uint64(i)]
	}
	return sums
}

func (d disk) nextData(from uint64) (start, end uint64, err error) {
	start = sparse.None
	for block := range d {
		if block >= from {
			start = min(start, block)
		}
	}
	for end = start; d[end] != 0; end++ {
	}
	return start, end, nil
}

func everything(from uint64) (start, end uint64, err error) { return from, sparse.None, nil }

// walkOf compares two disks without delays.
func walkOf(local, remote disk, blocks uint64) Walk {
	return Walk{
		Size: blocks * wire.SumBlock, StepBlocks: 4, Ahead: 4, Search: []sparse.Source{local.nextData, remote.nextData},
		Local: func(first, count uint64) (func() ([]wire.Sum, error), error) {
			return func() ([]wire.Sum, error) { return local.sums(first, count), nil }, nil
		},
		Remote: func(_ context.Context, first, count uint64) ([]wire.Sum, error) {
			return remote.sums(first, count), nil
		},
	}
}

// randomDisks returns two disks, and the blocks in which they differ.
func randomDisks(random *rand.Rand, blocks uint64) (local, remote disk, differing []uint64) {
	local, remote = disk{}, disk{}
	for range random.IntN(8) {
		first := random.Uint64N(blocks + 1)
		for block := first; block < min(first+random.Uint64N(20), blocks); block++ {
			local[block], remote[block] = byte(random.IntN(3)), byte(random.IntN(3))
		}
	}
	for block := range blocks {
		if local[block] != remote[block] {
			differing = append(differing, block)
		}
	}
	for _, d := range []disk{local, remote} {
		maps.DeleteFunc(d, func(_ uint64, content byte) bool { return content == 0 })
	}
	return local, remote, differing
}

func TestWalkEqualsANaiveComparison(t *testing.T) {
	places := []string{"", "search", "start", "wait", "remote", "visit", "cancel"}
	reached := map[string]int{}
	for seed := range uint64(1400) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			blocks := random.Uint64N(120)
			local, remote, want := randomDisks(random, blocks)
			w := walkOf(local, remote, blocks)
			w.StepBlocks, w.Ahead = 1+random.Uint64N(9), 1+random.IntN(6)
			w.Size -= min(w.Size, []uint64{0, 512, wire.SumBlock - 1}[random.IntN(3)])
			if random.IntN(2) == 0 {
				w.Yielder = inflight.NewYielder()
			}

			// One kind of call fails once, at or after a block.
			place, failAt := places[seed%uint64(len(places))], random.Uint64N(blocks+1)
			var failed atomic.Bool
			var failedAt atomic.Uint64
			fault := func(here string, block uint64) error {
				if here != place || block < failAt || failed.Swap(true) {
					return nil
				}
				failedAt.Store(block)
				return syscall.EIO
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var running atomic.Int32
			var got []uint64
			var started, visited int
			var end uint64

			w.Search[0] = func(from uint64) (start, end uint64, err error) {
				start, end, _ = local.nextData(from)
				return start, end, fault("search", from)
			}
			w.Local = func(first, count uint64) (func() ([]wire.Sum, error), error) {
				if started++; started-visited > w.Ahead {
					t.Errorf("seed %d: got %d steps in flight, want at most %d", seed, started-visited, w.Ahead)
				}
				return func() ([]wire.Sum, error) { return local.sums(first, count), fault("wait", first) }, fault("start", first)
			}
			w.Remote = func(ctx context.Context, first, count uint64) ([]wire.Sum, error) {
				running.Add(1)
				defer running.Add(-1)
				defer time.Sleep(time.Millisecond)
				if err := wait.Sleep(ctx, time.Duration(rand.New(rand.NewPCG(seed, first)).IntN(200))*time.Millisecond); err != nil {
					return nil, err
				}
				return remote.sums(first, count), fault("remote", first)
			}
			err := w.Run(ctx, func(s Step) error {
				count := uint64(len(s.Local))
				if s.First < end || count != min(w.StepBlocks, blocks-s.First) || local[s.First]|remote[s.First] == 0 {
					t.Errorf("seed %d: got %d blocks at %d, want a whole step at a used block from %d on", seed, count, s.First, end)
				}
				if failed.Load() && place != "cancel" && s.First >= failedAt.Load() {
					t.Errorf("seed %d: got the step at %d after the failure of %s at %d", seed, s.First, place, failedAt.Load())
				}
				visited, end, got = visited+1, s.First+count, append(got, s.Differing()...)
				if fault("cancel", s.First) != nil {
					cancel()
				}
				return fault("visit", s.First)
			})

			var wantErr error
			switch {
			case !failed.Load(), place == "cancel" && err == nil: // All answers may have arrived before a cancellation.
				reached[""]++
			case place == "cancel":
				wantErr = context.Canceled
			default:
				wantErr = syscall.EIO
			}
			if wantErr != nil {
				reached[place]++
				want = slices.DeleteFunc(want, func(block uint64) bool { return block >= end })
			}
			if !errors.Is(err, wantErr) || !slices.Equal(got, want) || running.Load() != 0 {
				t.Errorf("seed %d: got %v and %v with %d requests in flight, want %v and %v with none",
					seed, got, err, running.Load(), want, wantErr)
			}
		})
	}
	for _, place := range places {
		if reached[place] < 20 {
			t.Errorf("got %d runs that ended with %q, want at least 20", reached[place], place)
		}
	}
}

func TestSkippedBlocksCostNothing(t *testing.T) {
	const blocks = 2 << 40 / wire.SumBlock
	changed, searches := disk{7: 1, 9_000_000: 1, blocks - 1: 1}, 0
	w := walkOf(nil, changed, blocks)
	w.Search = []sparse.Source{func(from uint64) (start, end uint64, err error) {
		searches++
		return changed.nextData(from)
	}}
	var got []uint64
	check.Must(t, w.Run(t.Context(), func(s Step) error {
		got = append(got, s.First)
		return nil
	}))
	if want := slices.Sorted(maps.Keys(changed)); !slices.Equal(got, want) || searches != len(want) {
		t.Errorf("got steps at %v after %d searches, want one search for each of %v", got, searches, want)
	}
}

func TestBothCopiesAndSeveralStepsAreReadTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const steps, latency = 40, 15 * time.Millisecond
		w := Walk{Size: steps * wire.SumBlock, StepBlocks: 1, Ahead: 4, Search: []sparse.Source{everything}}
		w.Local = func(_, count uint64) (func() ([]wire.Sum, error), error) {
			ready := time.Now().Add(latency)
			return func() ([]wire.Sum, error) {
				time.Sleep(time.Until(ready))
				return make([]wire.Sum, count), nil
			}, nil
		}
		w.Remote = func(ctx context.Context, _, count uint64) ([]wire.Sum, error) {
			return make([]wire.Sum, count), wait.Sleep(ctx, latency)
		}
		began := time.Now()
		check.Must(t, w.Run(t.Context(), func(Step) error { return nil }))
		if got, want := time.Since(began), steps/4*latency; got != want {
			t.Errorf("got %v of simulated time, want %v", got, want)
		}
	})
}

func TestErrorCancelsTheRemoteRequests(t *testing.T) {
	for _, place := range []string{"start", "remote", "visit"} {
		synctest.Test(t, func(t *testing.T) {
			w, fails := walkOf(nil, nil, 100), map[string]error{place: syscall.EIO}
			w.Search = []sparse.Source{everything}
			local := w.Local
			w.Local = func(first, count uint64) (func() ([]wire.Sum, error), error) {
				if first > 0 && place == "start" {
					return nil, syscall.EIO
				}
				return local(first, count)
			}
			w.Remote = func(ctx context.Context, first, count uint64) ([]wire.Sum, error) {
				if first > 0 {
					return nil, wait.Sleep(ctx, time.Hour)
				}
				return make([]wire.Sum, count), fails["remote"]
			}
			began := time.Now()
			err := w.Run(t.Context(), func(Step) error { return fails["visit"] })
			if !errors.Is(err, syscall.EIO) || time.Since(began) != 0 {
				t.Errorf("%s: got %v after %v, want EIO immediately", place, err, time.Since(began))
			}
		})
	}
}

func TestWalkWithoutRemoteEndsWhenCancelled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	w, visited := walkOf(nil, nil, 1000), 0
	w.Search, w.Remote = []sparse.Source{everything}, nil
	err := w.Run(ctx, func(Step) error {
		visited++
		cancel()
		return nil
	})
	if !errors.Is(err, context.Canceled) || visited != 1 {
		t.Errorf("got %v after %d steps, want a cancellation after 1", err, visited)
	}
}

func TestWalkRestsAfterItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := walkOf(disk{0: 1}, nil, 1)
		w.Yielder, w.Local = inflight.NewYielder(), nil
		time.Sleep(time.Second)
		time.AfterFunc(time.Millisecond, cancel)
		if err := w.Run(ctx, nil); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want an end during the rest", err)
		}
	})
}

func FuzzParseSums(f *testing.F) {
	const two = "0123456789abcdefghijklmnopqrstuv"
	for _, data := range []string{"", two[1:], two, two + "w"} {
		f.Add([]byte(data), uint16(2))
	}
	f.Fuzz(func(t *testing.T, data []byte, count uint16) {
		sums, err := ParseSums(data, uint64(count))
		var again []byte
		for _, sum := range sums {
			again = append(again, sum[:]...)
		}
		if fits := len(data) == 16*int(count); fits != (err == nil) || fits && !slices.Equal(again, data) {
			t.Errorf("got %x and %v for %d checksums in %x", sums, err, count, data)
		}
	})
}
