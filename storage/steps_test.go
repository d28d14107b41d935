package storage

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/storage/wire"
)

// The changes that several steps have in common.
const (
	listed  = "rename made-by-hamgr, flush guest/1, " // An image is listed as hamgr's before it exists.
	flushed = "flush vda.raw, flush vdb.raw, flush replica, rename flushed, flush guest/1"
	// The first round of flushes does not delay commits. The merge begins only when the new copy is durable.
	recorded = `flush vda.raw, flush vdb.raw, flush vda.raw.later, flush vdb.raw.later,
		flush vda.raw, flush vdb.raw, flush vda.raw.later, flush vdb.raw.later, flush replica,
		rename flushed, flush guest/3, flush replica, rename hello, flush guest/3`
	// The claims go first, the data in the pool before its link, and the mark last.
	removed = `remove flushed, flush guest/1, flush replica, flush guest/1,
		remove vda.raw, flush pool/guest.hamgr, remove vda.raw, flush guest/1, remove pool/guest.hamgr,
		remove vdb.raw, flush guest/1, remove replica, flush guest/1, remove made-by-hamgr, remove guest/1`
	emptyDirectories = "remove (pool/guest.hamgr|guest/1)"
)

// The steps from an empty copy to a flushed one.
var (
	describing  = step{name: "describe", run: (*life).describe, changes: "rename hello, flush guest/1"}
	copying     = step{name: "copy", run: func(l *life) error { return l.fill(1, 'a') }}
	firstCommit = step{name: "first commit", run: func(l *life) error { return l.commit(1) }}
	nextCommit  = step{name: "commit", run: func(l *life) error { return l.commit(2) }}
)

func TestFailedCallsOfANewReplica(t *testing.T) {
	sweep(t, nil,
		step{
			name: "create", run: func(l *life) error { return l.create(nil) }, optional: "stat guest/1",
			changes: "flush guest, flush replica, flush guest/1, " + listed + listed +
				"flush pool, link vda.raw, flush guest/1, flush pool/guest.hamgr, truncate vda.raw, " + listed + "truncate vdb.raw",
		},
		describing, copying, firstCommit,
		step{name: "flush", run: (*life).flush, changes: flushed},
		step{name: "write", run: func(l *life) error {
			return l.write(2, data(0, 0, 'b', sector), wire.DiskWrite{Disk: 1, Length: Block})
		}},
		nextCommit,
		step{name: "seal", run: (*life).Seal, changes: flushed},
		step{
			name: "promote", run: (*life).Sync, optional: "(write|flush) replica", // The guest can run without the seal.
			changes: "flush vda.raw, flush vdb.raw, flush replica, rename replica.promoted, flush guest/1",
		},
		step{name: "return", run: (*life).Return, changes: "rename replica, flush guest/1"},
		step{name: "discard", run: (*life).Discard, changes: "remove hello, flush guest/1, " + removed, optional: emptyDirectories},
	)
}

func TestFailedCallsOfAnOverlay(t *testing.T) {
	sweep(t, nil,
		step{
			name: "create", run: func(l *life) error { return l.create(&wire.Image{File: "base", Format: "raw"}) },
			changes:  "flush guest, flush replica, flush guest/1, " + listed + listed + "truncate vda.qcow2, " + listed + listed + "truncate vdb.raw",
			optional: "stat guest/1",
		},
		describing, copying, firstCommit,
		step{
			name: "flush", run: (*life).flush,
			changes: "flush vda.qcow2, flush vda.qcow2.table, flush vdb.raw, flush replica, rename flushed, flush guest/1",
		},
		step{name: "snapshot", run: (*life).takeSnapshot},
		step{name: "read the snapshot", run: (*life).readSnapshot},
		step{name: "close", run: func(l *life) error { return errors.Join(l.Close(), l.Check()) }},
		step{name: "open", run: (*life).reopen, optional: "stat vda.qcow2.table"}, // The table is then listed again.
	)
}

// The second disk has grown, and a user keeps a file beside the images.
func TestFailedCallsOfAResync(t *testing.T) {
	prepare := func(l *life) error {
		err := errors.Join(l.protect(), l.Seal(), l.Close(), os.WriteFile(l.at("1/notes"), nil, 0o600))
		l.layout = slices.Clone(l.layout)
		l.layout[1].Size += Block
		return err
	}
	sweep(t, prepare,
		step{
			name: "resume", run: (*life).resume,
			changes: "flush replica, truncate vdb.raw, flush vdb.raw, rename guest/3, " + listed + "rename notes, flush guest/1, flush guest",
		},
		step{
			name: "stage", run: func(l *life) error { return l.KeepOlder(nil) },
			changes: `flush replica, rename made-by-hamgr, flush guest/3,
				flush pool, link vda.raw.later, flush guest/3, flush pool/guest.hamgr, truncate vda.raw.later,
				rename made-by-hamgr, flush guest/3, truncate vdb.raw.later`,
		},
		step{name: "describe", run: (*life).describe, changes: "rename hello.later, flush guest/3"},
		step{name: "write", run: func(l *life) error {
			return l.write(1, data(0, 0, 'b', Block), data(1, 7, 'b', 7), wire.DiskWrite{Offset: Block, Length: Block})
		}},
		step{name: "first commit", run: (*life).commitUnmerged},
	)
}

func TestFailedCallsOfAMerge(t *testing.T) {
	sweep(t, (*life).stage,
		step{name: "record", run: (*life).mergeOnce, changes: recorded},
		step{name: "write", run: func(l *life) error { return l.write(2, data(1, Block-sector, 'c', 2*sector)) }},
		nextCommit,
		step{name: "merge vda", run: (*life).mergeOnce, changes: "flush vda.raw, flush vda.raw.later"},
		step{name: "merge vdb", run: (*life).mergeOnce, changes: "flush vdb.raw, flush vdb.raw.later"},
		step{
			name: "end", run: (*life).mergeOnce, optional: `\w+ (guest.*|pool.*|.*later)`, // The next Open removes leftovers.
			changes: `flush replica, remove vda.raw.later, flush pool/guest.hamgr, remove vda.raw.later, flush guest/3,
				remove vdb.raw.later`,
		},
	)
}

// The overlays hold the last commit, and a primary copy would lose them.
func TestFailedCallsBeforeAMerge(t *testing.T) {
	sweep(t, func(l *life) error { return errors.Join(l.stage(), l.Close()) },
		step{name: "promote", run: func(l *life) error { return Promote(l.dir) }},
		step{name: "open", run: (*life).reopen, changes: recorded},
	)
}

func TestFailedCallsOfAClosedCopy(t *testing.T) {
	sweep(t, func(l *life) error { return errors.Join(l.protect(), l.Seal(), l.Close(), l.RemoveHello()) },
		step{name: "promote", run: func(l *life) error { return Promote(l.dir) }, changes: "rename replica.promoted, flush guest/1"},
		step{
			name: "demote", run: func(l *life) error { return Demote(l.dir, wire.Hello{Session: "x", Disks: l.layout}, time.Now()) },
			changes: `flush vda.raw, flush vdb.raw, rename hello, flush guest/1, rename flushed, flush guest/1,
				flush replica.promoted, rename replica, flush guest/1`,
		},
		step{name: "label", run: func(l *life) error { return SetCluster(l.dir, "c") }, changes: "rename made-by-hamgr, flush guest/1"},
		step{name: "move in place", run: func(l *life) error { return Move(l.dir, l.dir) }, changes: "flush guest"},
		step{
			name: "remove", run: (*life).remove,
			changes: "remove hello, flush guest/1, " + removed, optional: emptyDirectories,
		},
	)
}

// The second disk has been detached.
func TestFailedCallsOfASeed(t *testing.T) {
	prepare := func(l *life) error {
		err := errors.Join(l.create(nil), l.fill(0, 'a'), l.Reached(wire.Moment{Session: "a", Epoch: 1}), l.Close())
		l.layout = l.layout[:1]
		return err
	}
	sweep(t, prepare,
		step{
			name: "continue", run: func(l *life) error { return l.adopt(ContinueDisks(l.dir, l.at("3"), "b", l.layout)) },
			changes: "flush replica, flush guest/1, remove vdb.raw, flush guest/1, rename guest/3, flush guest",
		},
		step{name: "compare", run: func(l *life) error { _, err := l.Differ(sumsOf(filledBlocks('a', 0))); return err }},
		step{name: "reach", run: func(l *life) error { return l.Reached(wire.Moment{Session: "b", Epoch: 1}) }},
	)
}

func (l *life) takeSnapshot() (err error) {
	l.snapshot, err = l.Snapshot()
	return err
}

// readSnapshot fails the test if it gets other data than that of the first commit.
func (l *life) readSnapshot() error {
	got, err := l.snapshot.Read(new([Block]byte), 0, 0, bytes.NewReader(nil))
	if err == nil && !bytes.Equal(got, filledBlocks('a')) {
		l.t.Errorf("got %.8q from the snapshot, want the first commit", got)
	}
	return err
}

func TestFailedCallsOfReaders(t *testing.T) {
	sweep(t, (*life).protect,
		step{name: "snapshot", run: (*life).takeSnapshot},
		step{name: "overwrite", run: func(l *life) error {
			if err := l.fill(2, 'b'); err != nil {
				return err
			}
			return errors.Join(l.commit(2), l.readSnapshot())
		}},
		step{name: "view", run: func(l *life) error {
			v, err := l.View()
			if err == nil {
				v.Close()
			}
			return err
		}},
	)
}
