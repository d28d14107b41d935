package diskmirror

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/internal/inflight"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// filledExport is a disk in which every byte of block n has the value n+1.
type filledExport struct {
	export
	blocks []nbd.Block
}

func (e filledExport) Blocks(_, _, _ uint64) ([]nbd.Block, error) { return e.blocks, nil }

func (filledExport) Read(b []byte, offset uint64) error {
	for i := range b {
		b[i] = byte((offset+uint64(i))/wire.SumBlock + 1)
	}
	return nil
}

func TestEmptyBlocksAreNotRead(t *testing.T) {
	used := nbd.Block{HasData: true}
	r := reader{export: filledExport{blocks: []nbd.Block{used, used, {}, used, used}}, size: 5 * block, mirror: &Mirror{}}
	r.stall = time.NewTimer(time.Hour)
	sum := func(value byte) wire.Sum { return wire.SumOf(bytes.Repeat([]byte{value}, wire.SumBlock)) }
	want := []wire.Sum{sum(1), sum(2), {}, sum(4), sum(5)}
	wait, err := r.sums(0, 5)
	check.Must(t, err)
	got, err := wait()
	if err = errors.Join(err, r.mirror.reads.Wait()); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %x and error %v, want %x", got, err, want)
	}
}

func TestEmptyRangeCompletesEarlierReads(t *testing.T) {
	for _, hasData := range []bool{false, true} {
		r := reader{export: filledExport{blocks: []nbd.Block{{HasData: hasData}}}, size: block, mirror: &Mirror{}}
		r.stall = time.NewTimer(time.Hour)
		check.Must(t, r.mirror.reads.Go(func() error { return nil }, func() error { return errClosed }))
		if _, err := r.sums(0, 1); errors.Is(err, errClosed) == hasData {
			t.Errorf("with data %t: got %v, want the earlier read's error only without data", hasData, err)
		}
		r.mirror.reads.Close()
	}
}

// socketPair returns a connection with buffers, as a resync sends requests before it reads the earlier answers.
func socketPair(t *testing.T) (ours, theirs net.Conn) {
	t.Helper()
	ours, file, err := qmp.SocketPair()
	check.Must(t, err)
	defer file.Close()
	theirs, err = net.FileConn(file)
	check.Must(t, err)
	t.Cleanup(func() { ours.Close() })
	return ours, theirs
}

// answerSums plays a backup host with an interrupted copy. It gives up after a number of requests.
func answerSums(r *wire.Receiver, replica blocks, old bool, requests int) error {
	for range requests {
		f, err := r.Next()
		if err != nil {
			return err
		}

		var differ []bool
		for i, sum := range f.Sums.Sums {
			differ = append(differ, sum != replica.sum(f.Sums.Offset+uint64(i)*block))
		}

		if len(differ) == 0 && !old {
			err = r.NextLeftover(replica.next(f.Sums.Offset))
		} else {
			err = r.Differ(differ)
		}
		if err != nil {
			return err
		}
	}
	return errors.New("too many requests")
}

func TestChecksumResyncSkipsWhatIsEmptyOnBothHosts(t *testing.T) {
	for _, c := range []struct {
		name string
		size uint64
		old  bool
	}{{"current", thinSize, false}, {"older backup host", 16 * sumsAtOnce, true}} {
		t.Run(c.name, func(t *testing.T) {
			r, e := newThinReader(t, c.size, blocks{block: 1, c.size / 2: 2, c.size - block: 3})
			replica := blocks{block: 1, c.size / 4: 8, c.size / 2: 8, c.size/4*3 + block: 8}
			ours, theirs := socketPair(t)
			answered := make(chan error, 1)
			go func() {
				defer theirs.Close()
				answered <- answerSums(wire.NewReceiver(theirs), replica, c.old, 30)
			}()
			r.mirror.session.Sender = wire.NewSender(ours)
			check.Must(t, r.mirror.compare(r, func(uint64) {}))
			ours.Close()
			if err := check.Receive(t, answered, "the backup host ends"); !errors.Is(err, io.EOF) {
				t.Errorf("got %v on the backup host, want the end of the connection", err)
			}
			wantReplica(t, r, replica, e.content)
		})
	}
}

// limitedExport fails the reads that are longer than a limit.
type limitedExport struct {
	export
	limit int
}

func (e limitedExport) Read(b []byte, offset uint64) error {
	if len(b) > e.limit {
		return syscall.E2BIG
	}
	return e.export.Read(b, offset)
}

func TestChecksumsAreReadInOrdinaryRequests(t *testing.T) {
	const size = 6 * inflight.RequestSize
	full := filledExport{blocks: slices.Repeat([]nbd.Block{{HasData: true}}, size/block)}
	for limit, want := range map[int]error{inflight.RequestSize: nil, 0: syscall.E2BIG} {
		r, _ := newThinReader(t, size, nil)
		r.export = limitedExport{full, limit}
		_, err := r.sums(0, size/block)
		if later := r.mirror.reads.Wait(); !errors.Is(err, want) || later != nil {
			t.Errorf("limit %d: got %v and later %v, want only %v", limit, err, later, want)
		}
	}
}

func TestFirstErrorEndsAComparison(t *testing.T) {
	for want, fail := range map[error]func(*reader){
		syscall.E2BIG:    func(r *reader) { r.export = limitedExport{r.export, 0} },
		syscall.ENOSPC:   func(r *reader) { r.mirror.queue.fail(syscall.ENOSPC) },
		io.ErrClosedPipe: func(*reader) {},
	} {
		for _, requests := range []uint64{1, 64} {
			synctest.Test(t, func(t *testing.T) {
				r, _ := newThinReader(t, requests*sumsAtOnce, nil)
				defer r.mirror.reads.Close()
				closed, _ := check.Pipe()
				check.Must(t, closed.Close())
				r.export, r.mirror.session.Sender = scatteredExport{every: requests}, wire.NewSender(closed)
				fail(r)
				steps := 0
				err := r.mirror.compare(r, func(uint64) { steps++ })
				if !errors.Is(err, want) || strings.Contains(err.Error(), "wait for") || steps > inflight.Depth {
					t.Errorf("got %v after %d of %d requests, want %v before any answer", err, steps, requests, want)
				}
			})
		}
	}
}

func TestReadsOfChecksumRequestsOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requests, readTime = 8, 5 * time.Millisecond
		r, _ := newThinReader(t, requests*sumsAtOnce, nil)
		ours, theirs := check.Pipe()
		defer ours.Close()
		r.export, r.mirror.session.Sender = scatteredExport{every: 1}, wire.NewSender(ours)
		r.mirror.session.Sender.FollowGrants(1, func([]wire.Grant) {})
		go func() {
			backup := wire.NewReceiver(theirs)
			for f, err := backup.Next(); err == nil; f, err = backup.Next() {
				_ = backup.Differ(make([]bool, len(f.Sums.Sums))) // compare reports a missing answer.
			}
		}()
		began := time.Now()
		if err := r.mirror.compare(r, func(uint64) {}); err != nil || time.Since(began) > requests*readTime/2 {
			t.Errorf("got %v after %v, want at most half the time of all reads", err, time.Since(began))
		}
	})
}

func TestRunsAreSplitAtTheLimit(t *testing.T) {
	const selected = "xxxxx..x.xx"
	parts := runs(uint64(len(selected)), 3, func(i uint64) bool { return selected[i] == 'x' })
	if got, want := maps.Collect(parts), map[uint64]uint64{0: 3, 3: 2, 7: 1, 9: 2}; !maps.Equal(got, want) {
		t.Errorf("got the lengths %v, want %v", got, want)
	}
}

func TestShortLastBlockIsComparedAndSent(t *testing.T) {
	const size = sumsAtOnce + block + 512
	r, _ := newThinReader(t, size, nil)
	r.export = shortExport{size: size}
	ours, theirs := socketPair(t)
	defer theirs.Close()
	r.mirror.session.Sender = wire.NewSender(ours)
	go answerSums(wire.NewReceiver(theirs), blocks{}, true, 30) // compare reports a missing answer.
	var progress []uint64
	check.Must(t, r.mirror.compare(r, func(at uint64) { progress = append(progress, at) }))
	check.Must(t, r.mirror.reads.Wait())
	writes := r.mirror.queue.open().writes
	if len(writes) != 1 || writes[0].Offset != size-512 || writes[0].Length != 512 || !slices.Equal(progress, []uint64{0, sumsAtOnce}) {
		t.Errorf("got %d writes with the progress %v, want the last 512 bytes in the second step", len(writes), progress)
	}
}

// shortExport has data in its last block. It rejects requests beyond its end.
type shortExport struct {
	scatteredExport
	size uint64
}

func (e shortExport) Blocks(offset, length, _ uint64) (list []nbd.Block, _ error) {
	if offset+length > e.size {
		return nil, syscall.EINVAL
	}
	for at := offset; at < offset+length; at += block {
		list = append(list, nbd.Block{HasData: at+block > e.size})
	}
	return list, nil
}

func (e shortExport) Read(b []byte, offset uint64) error {
	if offset+uint64(len(b)) > e.size {
		return syscall.EINVAL
	}
	b[0] = 1
	return nil
}

// unmappable cannot list its blocks.
type unmappable struct{ scatteredExport }

func (unmappable) Blocks(_, _, _ uint64) ([]nbd.Block, error) { return nil, syscall.EIO }

func TestFailedListOfBlocksEndsAComparison(t *testing.T) {
	r, _ := newThinReader(t, sumsAtOnce, nil)
	r.export = unmappable{}
	if err := r.mirror.compare(r, func(uint64) {}); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want EIO", err)
	}
}

// The answer is awaited at the end of the disk, when enough requests are in flight, or before a question about a hole.
func TestBadAnswerEndsAComparison(t *testing.T) {
	for _, c := range []struct{ requests, used uint64 }{{1, 1}, {30, 30}, {20, readAhead + 1}} {
		for want, answer := range map[string]func(*wire.Receiver, int) error{
			"different range": func(r *wire.Receiver, n int) error { return r.Differ(make([]bool, n-1)) },
			"worn out":        func(r *wire.Receiver, _ int) error { return r.Refuse(&wire.RefusedError{Text: "worn out"}) },
			syscall.E2BIG.Error(): func(r *wire.Receiver, n int) error {
				return r.Differ(slices.Repeat([]bool{true}, n)) // The export fails the reads of these blocks.
			},
		} {
			content := blocks{}
			for i := range c.used {
				content[i*sumsAtOnce] = 1
			}
			r, e := newThinReader(t, c.requests*sumsAtOnce, content)
			r.export = limitedExport{e, block}
			ours, theirs := socketPair(t)
			r.mirror.session.Sender = wire.NewSender(ours)
			go func() {
				defer theirs.Close()
				backup, answered := wire.NewReceiver(theirs), false
				for f, err := backup.Next(); err == nil; f, err = backup.Next() { // compare reports a missing answer.
					if n := len(f.Sums.Sums); n == 0 {
						_ = backup.NextLeftover(r.size)
					} else if answered {
						_ = backup.Differ(make([]bool, n))
					} else {
						_, answered = answer(backup, n), true
					}
				}
			}()
			err := r.mirror.compare(r, func(uint64) {})
			if r.mirror.reads.Close(); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%d of %d requests with data: got %v, want %q", c.used, c.requests, err, want)
			}
		}
	}
}

func TestEachAnswerOfASlowBackupHostCountsAsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := newThinReader(t, 2*readAhead*sumsAtOnce, nil)
		ours, theirs := check.Pipe()
		late := time.Now().Add(time.Hour)
		check.Must(t, errors.Join(ours.SetDeadline(late), theirs.SetDeadline(late)))
		defer ours.Close()
		r.export, r.mirror.session.Sender = scatteredExport{every: 1}, wire.NewSender(ours)
		r.mirror.session.Sender.FollowGrants(1, func([]wire.Grant) {})
		r.stall = time.AfterFunc(stallTimeout, func() { t.Error("got a stall, want none") })
		defer r.stall.Stop()
		backup, asked := wire.NewReceiver(theirs), make(chan int, readAhead)
		go func() {
			defer close(asked)
			for f, err := backup.Next(); err == nil; f, err = backup.Next() {
				asked <- len(f.Sums.Sums)
			}
		}()
		go func() {
			for n := range asked {
				time.Sleep(stallTimeout - time.Second)
				_ = backup.Differ(make([]bool, n)) // compare reports a missing answer.
			}
		}()
		check.Must(t, r.mirror.compare(r, func(uint64) {}))
	})
}
