package archive

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/test/check"
)

// tracker stands in for a backup host with bitmaps. They cover only the guest's first disk.
type tracker struct {
	*guest
	t       *testing.T
	dir     string
	bitmaps map[string][]uint64
}

func newTracker(t *testing.T) *tracker {
	return &tracker{guest: newGuest(), t: t, dir: t.TempDir(), bitmaps: map[string][]uint64{}}
}

func (g *tracker) write(block int, value byte) {
	g.fill(block, value)
	for name := range g.bitmaps {
		g.bitmaps[name] = append(g.bitmaps[name], uint64(block))
	}
}

func (g *tracker) source() Source {
	s := g.guest.source()
	s.Node, s.Bitmap, s.EarlierBitmaps = "h2", s.Time.String(), slices.Collect(maps.Keys(g.bitmaps))
	g.bitmaps[s.Bitmap] = nil
	s.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
		data, err := g.read(q)
		for i := range q.Sums {
			if q.Since != "" && !slices.Contains(g.bitmaps[q.Since], q.First+i) {
				copy(data[i*sumSize:], apiv1.UnchangedSum)
			}
		}
		return data, err
	}
	return s
}

func (g *tracker) backUp(from Source, limit int) Backup {
	g.t.Helper()
	b, err := nightly(g.t.Context(), g.dir, from, limit)
	check.Must(g.t, err)
	return b
}

func wantRead(t *testing.T, b Backup, bytes uint64, reason string) {
	t.Helper()
	if b.Read != bytes || !strings.Contains(b.ReadAll, reason) || (reason == "") != (b.ReadAll == "") {
		t.Errorf("%s: got %d bytes read (%q), want %d (%q)", b.Name(), b.Read, b.ReadAll, bytes, reason)
	}
}

func TestOnlyWrittenBlocksAreRead(t *testing.T) {
	g := newTracker(t)
	for _, block := range []int{1, 3, 5, 7, 8} {
		g.write(block, 1)
	}
	wantRead(t, g.backUp(g.source(), MaxChain), 4*blockSize+512, "")
	wantRead(t, g.backUp(g.source(), MaxChain), 4*blockSize+512, "") // This round covers the whole disk.
	g.write(2, 2)
	g.write(3, 0)
	g.write(5, 1)
	b := g.backUp(g.source(), MaxChain)
	wantRead(t, b, 2*blockSize, "")
	if wantRestored(t, b, g.disks[0]); b.Stored() != blockSize {
		t.Errorf("got %d stored bytes, want one block", b.Stored())
	}

	g.disks[0] = append(g.disks[0], make([]byte, 512)...) // A disk of another size is copied in full.
	from := g.source()
	read := from.Read
	from.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
		if q.Allocation {
			return nil, unix.EIO
		}
		return read(q)
	}
	wantRestored(t, g.backUp(from, MaxChain), g.disks[0])
}

func TestFullBackupGivesUpThePreviousBitmap(t *testing.T) {
	g, previous := newTracker(t), ""
	for range 2 {
		from, used := g.source(), ""
		read := from.Read
		from.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
			if q.Sums == 1 && !q.Allocation {
				used += "since " + q.Since
			}
			return read(q)
		}
		b := g.backUp(from, 1)
		if b.Since != "" || used != previous {
			t.Errorf("got a backup since %q with the requests %q, want a full one with %q", b.Since, used, previous)
		}
		previous = "since " + b.Bitmap
	}
}

func TestAllBlocksAreComparedWithoutTheBitmap(t *testing.T) {
	for reason, change := range map[string]func(*Source){
		"has not tracked the writes since web 1-": func(s *Source) { s.EarlierBitmaps = []string{"another"} },
		"older hamgr":      func(s *Source) { s.Bitmap, s.EarlierBitmaps = "", nil },
		"the guest is off": func(s *Source) { s.Bitmap, s.EarlierBitmaps, s.Consistency = "", nil, apiv1.WasOff },
	} {
		g := newTracker(t)
		g.write(1, 1)
		g.backUp(g.source(), MaxChain)
		g.fill(2, 2)
		from := g.source()
		change(&from)
		b := g.backUp(from, MaxChain)
		wantRead(t, b, 2*blockSize, strings.ReplaceAll(reason, g.name, safeName(g.name)))
		if wantRestored(t, b, g.disks[0]); b.Round != 0 || b.Mismatch != (Mismatch{}) {
			t.Errorf("%s: got the round %d and %+v, want neither", reason, b.Round, b.Mismatch)
		}
	}
}

// TestRoundsCoverTheDiskAcrossChains uses a disk with one more stripe than there are rounds, whose steps begin in the
// middle of the stripes.
func TestRoundsCoverTheDiskAcrossChains(t *testing.T) {
	const firstUsed, blocks, chain = 100, (spotRounds + 1) * spotStripe, 4
	g := newTracker(t)
	var mu sync.Mutex
	compared := make([]int, blocks)
	for night, withBitmap := 0, 0; withBitmap < spotRounds; night++ {
		from := g.source()
		from.Disks[0].Size = blocks * blockSize
		from.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
			mu.Lock()
			defer mu.Unlock()
			switch {
			case q.NextData:
				return []byte{7: firstUsed}, nil
			case q.Allocation:
				return make([]byte, q.Sums), nil
			case q.Since != "":
				return bytes.Repeat(unchanged[:], int(q.Sums)), nil
			}
			for i := range q.Sums {
				compared[q.First+i]++
			}
			return make([]byte, q.Sums*sumSize), nil
		}
		if b := g.backUp(from, chain); b.Since != "" {
			withBitmap++
		} else if night%chain != 0 {
			t.Fatalf("got a full backup in night %d", night)
		}
	}
	if i := slices.IndexFunc(compared[firstUsed:], func(n int) bool { return n != 1 }); i >= 0 {
		t.Errorf("block %d was compared %d times, want once", firstUsed+i, compared[firstUsed+i])
	}
}

func TestRoundFollowsTheDirectoryOrElseTheParent(t *testing.T) {
	g := newTracker(t)
	g.backUp(g.source(), MaxChain)
	parent := chainOf(t, g.backUp(g.source(), MaxChain))
	other := t.TempDir()
	for _, want := range []uint64{2, 3} {
		if b, err := Write(t.Context(), other, g.source(), options(parent)); err != nil || b.Round != want {
			t.Errorf("got the round %d (%v), want %d", b.Round, err, want)
		}
	}
}

func TestWrongBitmapIsNoticedAndRemembered(t *testing.T) {
	g := newTracker(t)
	g.disks = append(g.disks, make([]byte, 4*blockSize))
	full := g.backUp(g.source(), MaxChain)
	g.write(0, 1)
	g.disks[1][2*blockSize] = 1

	var reports []Mismatch
	o, began := options(chainOf(t, full)), time.Now()
	o.Mismatched = func(m Mismatch) { reports = append(reports, m) }
	b, err := Write(t.Context(), g.dir, g.source(), o)
	check.Must(t, err)
	wantRead(t, b, 2*blockSize, "was wrong")
	if got, err := restored(t, b); err != nil || !slices.EqualFunc(got, g.disks, bytes.Equal) {
		t.Errorf("got %v or other data, want the guest's disks", err)
	}
	wantEntries(t, g.dir, 2)
	cause := "block 2 of disk vdb in the replica on h2 has changed without a write since the backup " + full.Name()
	if len(reports) != 1 || reports[0].Cause != cause || b.Mismatch.Cause != cause || b.Mismatch.Time.Before(began) {
		t.Fatalf("got the reports %+v and %+v in the manifest, want %q in both", reports, b.Mismatch, cause)
	}

	found := b.Mismatch.Time
	next := func(uuid string, verified time.Time) Backup {
		from, o := g.source(), options(nil)
		from.UUID, from.XML, o.Verified = uuid, strings.ReplaceAll(from.XML, testUUID, uuid), verified
		b, err := Write(t.Context(), g.dir, from, o)
		check.Must(t, err)
		return b
	}
	if b := next(testUUID, found.Add(-time.Second)); b.Mismatch.Cause != cause {
		t.Errorf("got %+v after an earlier verification, want the mismatch", b.Mismatch)
	}
	g.disks[1][3*blockSize] = 1
	if b := g.backUp(g.source(), MaxChain); !strings.HasPrefix(b.Mismatch.Cause, "block 3") {
		t.Errorf("got %+v, want the new mismatch", b.Mismatch)
	}
	for uuid, verified := range map[string]time.Time{testUUID: time.Now(), "7" + testUUID[1:]: {}} {
		b := next(uuid, verified)
		if check.Must(t, b.remove()); b.Mismatch != (Mismatch{}) {
			t.Errorf("%s, verified at %v: got %+v, want no mismatch", uuid, verified, b.Mismatch)
		}
	}
}

func TestExportUsesTheBitmap(t *testing.T) {
	g := newTracker(t)
	var parent *Chain
	export := func() (b Backup, dirty []uint64) {
		b, err := Export(t.Context(), g.dir, g.source(), options(parent), func(disks []nbd.Export) error {
			for block := range uint64(9) {
				flags, err := disks[0].Contexts[nbd.Bitmap+SinceBitmap](block)
				if check.Must(t, err); flags == nbd.Dirty {
					dirty = append(dirty, block)
				}
			}
			return nil
		})
		check.Must(t, err)
		parent = chainOf(t, b)
		return b, dirty
	}
	g.write(1, 1)
	export()
	g.fill(2, 1)
	if b, dirty := export(); b.Mismatch.Cause == "" || !slices.Equal(dirty, []uint64{2}) {
		t.Errorf("got %+v and the dirty blocks %v, want a mismatch and block 2", b.Mismatch, dirty)
	}
	export()
	g.write(3, 1)
	b, dirty := export()
	if wantRead(t, b, blockSize, ""); !slices.Equal(dirty, []uint64{3}) {
		t.Errorf("got the dirty blocks %v, want block 3", dirty)
	}
}

func TestFailedRequestIsNoMismatch(t *testing.T) {
	for _, withBitmap := range []bool{false, true} {
		t.Run(fmt.Sprint(withBitmap), func(t *testing.T) {
			g := newTracker(t)
			o := options(chainOf(t, g.backUp(g.source(), MaxChain)))
			o.Mismatched = func(m Mismatch) { t.Errorf("got %+v, want no mismatch", m) }
			from := g.source()
			read := from.Read
			from.Read = func(q apiv1.SnapshotRead) ([]byte, error) {
				if q.Sums > 0 && (q.Since != "") == withBitmap {
					return nil, unix.EIO
				}
				return read(q)
			}
			if _, err := Write(t.Context(), g.dir, from, o); !errors.Is(err, unix.EIO) {
				t.Errorf("got %v, want %v", err, unix.EIO)
			}
		})
	}
}

func TestOnlyABitmapNeedsTheParentsChecksums(t *testing.T) {
	empty, err := os.Create(t.TempDir() + "/vda.sums")
	check.Must(t, err)
	defer empty.Close()
	for bitmap, want := range map[string]error{"": nil, "earlier": ErrDamaged} {
		p := &partial{from: newTracker(t).source(), bitmap: bitmap}
		if _, err := p.filtered(&sums{empty}).readSums(0, 0, 1); !errors.Is(err, want) {
			t.Errorf("bitmap %q: got %v, want %v", bitmap, err, want)
		}
	}
}
