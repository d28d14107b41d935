package diskmirror

import (
	"bytes"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"time"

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

func TestOnlyCleanBlocksAreReportedAsUnchanged(t *testing.T) {
	dirty, clean := nbd.Block{HasData: true, Dirty: true}, nbd.Block{HasData: true}
	r := reader{export: filledExport{blocks: []nbd.Block{dirty, clean, {Dirty: true}, dirty, dirty}}, mirror: &Mirror{}}
	r.stall = time.NewTimer(time.Hour)
	sum := func(value byte) wire.Sum { return wire.SumOf(bytes.Repeat([]byte{value}, wire.SumBlock)) }
	for onlyDirty, want := range map[bool][]wire.Sum{
		true:  {sum(1), wire.Unchanged, {}, sum(4), sum(5)},
		false: {sum(1), sum(2), {}, sum(4), sum(5)},
	} {
		got, err := r.sums(0, 5*wire.SumBlock, onlyDirty)
		if err = errors.Join(err, r.mirror.reads.Wait()); err != nil || !slices.Equal(got, want) {
			t.Errorf("onlyDirty %v: got %x and error %v, want %x", onlyDirty, got, err, want)
		}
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
			check.Must(t, r.mirror.compare(r, false, func(uint64) {}))
			ours.Close()
			if err := check.Receive(t, answered, "the backup host ends"); !errors.Is(err, io.EOF) {
				t.Errorf("got %v on the backup host, want the end of the connection", err)
			}
			wantReplica(t, r, replica, e.content)
		})
	}
}
