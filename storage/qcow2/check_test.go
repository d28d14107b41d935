package qcow2

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/qemuimg"
)

func checkBytes(t *testing.T, image []byte) error {
	return Check(t.Context(), bytes.NewReader(image), int64(len(image)))
}

// usedImage returns an image of a kind after some writes, and its content.
func usedImage(t *testing.T, script string) (path string, image []byte) {
	const writes = "; qemu-io -c 'write -q 2M 300k' -c 'write -q 9M 4k' -c 'write -q -z 2M 128k' -c 'discard -q 512k 128k' disk.qcow2"
	path = qemuimg.Create(t, t.TempDir(), script+writes)
	image, err := os.ReadFile(path)
	check.Must(t, err)
	return path, image
}

// usedCounts returns the positions of the bytes in the first refcount block that are not zero.
func usedCounts(image []byte) (positions []uint64) {
	block := be.Uint64(image[be.Uint64(image[48:]):])
	for i, b := range image[block:][:1<<be.Uint32(image[20:])] {
		if b != 0 {
			positions = append(positions, block+uint64(i))
		}
	}
	return positions
}

func TestCheckAgreesWithQEMU(t *testing.T) {
	for name, script := range qemuimg.Kinds {
		t.Run(name, func(t *testing.T) {
			path, sound := usedImage(t, script)
			check.Must(t, checkBytes(t, sound))

			random, counts := rand.New(rand.NewPCG(1, 2)), usedCounts(sound)
			l1 := be.Uint64(sound[40:])
			for be.Uint64(sound[l1:]) == 0 {
				l1 += 8
			}
			l2 := be.Uint64(sound[l1:]) & offsetMask
			for round := range 12 {
				image := bytes.Clone(sound)
				switch at := counts[random.IntN(len(counts))]; round {
				case 0, 1, 2:
					image[at]--
				case 3, 4, 5: // That is only a leak, unless it contradicts a flag.
					image[at]++
				case 6:
					image[l1] ^= 0x80
				case 7:
					image[l2] ^= 0x80
				case 8:
					image[l2+2] ^= 1 // The cluster lies far beyond the end.
				case 9:
					image[l2+7] ^= 2
				case 10:
					image[l1+7] ^= 2
				case 11:
					be.PutUint64(image[l2:], be.Uint64(image[l1:])) // Data would overwrite its own table.
				}
				check.Must(t, os.WriteFile(path, image, 0o600))
				if got, want := checkBytes(t, image), qemuimg.Errors(t, path); errors.Is(got, ErrCorrupt) != (want != "") {
					t.Errorf("change %d: got %v, but qemu-img check says %q", round, got, want)
				}
			}
		})
	}
}

// Each cluster that QEMU counts must be claimed, or a count that is too low would pass.
func TestCheckNoticesEachMissingCount(t *testing.T) {
	images := map[string][]byte{}
	for _, name := range []string{"with a bitmap", "with snapshots", "compressed", "subclusters", "version 2"} {
		_, images[name] = usedImage(t, qemuimg.Kinds[name])
	}
	_, images["with a data file"] = usedImage(t, "qemu-img create -q -f qcow2 -o data_file=data disk.qcow2 16M")
	// qemu-img fails to create such an image on a busy machine, because it times its derivation of the key.
	encrypted := tinyImage()
	be.PutUint64(encrypted[headerSize:], cryptoExtension<<32|16)
	be.PutUint64(encrypted[headerSize+8:], 4*tinyCluster)
	be.PutUint64(encrypted[headerSize+16:], tinyCluster)
	clear(encrypted[3*tinyCluster:])
	images["encrypted"] = encrypted

	for name, image := range images {
		check.Must(t, checkBytes(t, image))
		for _, at := range usedCounts(image) {
			before := image[at]
			if image[at] &= before - 1; !errors.Is(checkBytes(t, image), ErrCorrupt) {
				t.Errorf("%s: got no error without the count at %#x", name, at)
			}
			image[at] = before
		}
	}
}

func TestCheckOfAnUnusualHeader(t *testing.T) {
	_, sound := usedImage(t, qemuimg.Kinds["plain"])
	for name, c := range map[string]struct {
		at      int
		value   byte
		corrupt bool
	}{
		"no qcow2 image":     {0, 'X', true},
		"marked as corrupt":  {79, markedCorrupt, true},
		"tiny clusters":      {23, 8, true},
		"very wide counts":   {99, 7, true},
		"a misplaced table":  {47, 8, true},
		"endless snapshots":  {60, 1, true},
		"an earlier version": {7, 1, true},
		"a later version":    {7, 4, false},
		"an unknown feature": {78, 1, false},
	} {
		image := bytes.Clone(sound)
		if image[c.at] = c.value; !c.corrupt {
			clear(image[headerSize:])
		}
		if err := checkBytes(t, image); errors.Is(err, ErrCorrupt) != c.corrupt {
			t.Errorf("%s: got %v, want corruption: %t", name, err, c.corrupt)
		}
	}
}

// failingImage fails the reads at one offset.
type failingImage struct {
	io.ReaderAt
	offset uint64
}

func (f failingImage) ReadAt(b []byte, offset int64) (int, error) {
	if uint64(offset) == f.offset {
		return 0, io.ErrClosedPipe
	}
	return f.ReaderAt.ReadAt(b, offset)
}

func TestUnreadableImageIsNotCalledCorrupt(t *testing.T) {
	_, image := usedImage(t, qemuimg.Kinds["with snapshots"])
	l1, counts := be.Uint64(image[40:]), be.Uint64(image[48:])
	for _, offset := range []uint64{0, l1, be.Uint64(image[l1:]) & offsetMask, counts, be.Uint64(image[counts:]), be.Uint64(image[64:])} {
		if err := Check(t.Context(), failingImage{bytes.NewReader(image), offset}, int64(len(image))); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("%#x: got %v, want the error of the read", offset, err)
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Check(ctx, bytes.NewReader(image), int64(len(image))); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want an interruption", err)
	}
}

const tinyCluster = 512

// tinyImage has a header, a refcount table and its block, and an L1 and an L2 table.
func tinyImage() []byte {
	const cluster = tinyCluster
	image := make([]byte, 5*cluster)
	copy(image, Header{
		ClusterBits: 9, Size: cluster, L1Offset: 3 * cluster, L1Entries: 1, RefcountTableOffset: cluster, RefcountTableClusters: 1,
	}.Bytes())
	be.PutUint64(image[cluster:], 2*cluster)
	copy(image[2*cluster:], bytes.Repeat([]byte{0, 1}, 5))
	be.PutUint64(image[3*cluster:], copied|4*cluster)
	return image
}

func FuzzCheck(f *testing.F) {
	f.Add(tinyImage())
	f.Fuzz(func(t *testing.T, image []byte) {
		if err := checkBytes(t, image); err != nil && !errors.Is(err, ErrCorrupt) {
			t.Errorf("got %v for an image in memory, want a verdict", err)
		}
	})
}

// The parts of completeImage, each in a cluster of 1 KiB.
const (
	atHeader = iota << 10
	atCountTable
	atCounts
	atL1
	atData
	atSnapshots
	atSnapshotL1
	atKeys
	atBitmaps
	atBitmapTable
	atBits
	atMoreBits
	atOtherBitmapTable
	atL2
)

// These are offsets in the header.
const atFeatures, atAutoclear, atOrder = 72, 88, 96

// versionless is the first word of an image, without its version.
const versionless = 0x514649fb << 32

// farAway is an offset beyond the end of every file.
const farAway = 1 << 40

// patch has the 64-bit words to write at offsets of an image.
type patch map[int][]uint64

func (p patch) apply(image []byte) []byte {
	for at, words := range p {
		for i, word := range words {
			be.PutUint64(image[at+8*i:], word)
		}
	}
	return image
}

// completeImage is sound, and has every kind of table. The file ends within its last cluster.
func completeImage() []byte {
	image := make([]byte, atL2+32)
	copy(image, Header{ClusterBits: 10, Size: 1 << 18, L1Offset: atL1, L1Entries: 2, RefcountTableOffset: atCountTable}.Bytes())
	copy(image[atCounts:], bytes.Repeat([]byte{0, 1}, atL2>>10+1))
	return patch{
		56:          {1<<32 | 1, atSnapshots}, // one cluster in the refcount table, and one snapshot
		atAutoclear: {1},
		headerSize: {
			7<<32 | 24, farAway, farAway, farAway, // an unknown extension
			cryptoExtension<<32 | 16, atKeys, 1 << 10,
			bitmapsExtension<<32 | 24, 2 << 32, 64, atBitmaps,
			0, // the end of the extensions
			cryptoExtension<<32 | 16, farAway, 1,
		},
		atCountTable:  {atCounts},
		atL1:          {copied | atL2},
		atL2:          {copied | atData},
		atSnapshots:   {atSnapshotL1, 1 << 32},
		atBitmaps:     {atBitmapTable, 3 << 32, 1 << 32, 'a' << 56, atOtherBitmapTable, 1 << 32, 1 << 32, 'b' << 56},
		atBitmapTable: {atBits, 0, atMoreBits},
	}.apply(image)
}

// wantVerdict expects corruption for a reason, or a sound image if that is empty.
func wantVerdict(t *testing.T, err error, reason string) {
	t.Helper()
	if reason == "" && err != nil || reason != "" && (!errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), reason)) {
		t.Errorf("got %v, want %q", err, reason)
	}
}

func TestCheckNamesTheFault(t *testing.T) {
	const oneBitCounts = headerSize // The order in the upper half of the word is 0.
	const shared, invalid = "0x1000 has more references", "is invalid"
	for name, c := range map[string]struct {
		change patch
		reason string
	}{
		"nothing":                   {},
		"version 1":                 {patch{0: {versionless | 1}}, "header is invalid"},
		"version 2 has no features": {patch{0: {versionless | 2}, atFeatures: {markedCorrupt}, atOrder: {7 << 32}}, ""},
		"tiny clusters":             {patch{16: {8}}, "header is invalid"},
		"huge clusters":             {patch{16: {22}}, "header is invalid"},
		"very wide counts":          {patch{atOrder: {7<<32 | headerSize}}, "header is invalid"},

		"no space for extensions":   {patch{atOrder: {refcountOrder<<32 | 1<<10}}, ""},
		"an endless extension":      {patch{headerSize: {cryptoExtension<<32 | 1<<10}}, ""},
		"a short crypto extension":  {patch{headerSize: {cryptoExtension<<32 | 8}}, ""},
		"a short bitmaps extension": {patch{headerSize: {bitmapsExtension<<32 | 16}}, ""},
		"endless keys":              {patch{headerSize + 48: {farAway}}, "0x1c00, beyond its end"},
		"a lost bitmap":             {patch{atBitmaps: {farAway}}, "beyond its end"},
		"a lost bitmap is void":     {patch{atBitmaps: {farAway}, atAutoclear: {0}}, ""},

		"a lost refcount table":      {patch{48: {farAway}}, "does not fit"},
		"no refcount block":          {patch{atCountTable: {0}}, "0x400 has more references"},
		"a misplaced refcount block": {patch{atCountTable: {atCounts + 8}}, "table at 0x808 is not aligned"},
		"too many refcount blocks":   {patch{atCountTable: slices.Repeat([]uint64{atCounts}, 16)}, "more blocks"},
		"a misplaced L1 table":       {patch{40: {atL1 + 8}}, "table at 0xc08 is not aligned"},
		"reserved bits in L1":        {patch{atL1 + 8: {2}}, "reserved bits"},
		"too many snapshots":         {patch{56: {1<<32 | 1<<16 + 1}}, "lists 65537 snapshots"},
		"an unused snapshot table":   {patch{56: {1 << 32, farAway}}, ""},
		"a very long snapshot":       {patch{atSnapshots + 32: {1 << 10}}, "0x1800 has more references"},

		"lost data":                   {patch{atL2: {copied | farAway}}, "beyond its end"},
		"misplaced data":              {patch{atL2: {copied | atData + 512}}, "cluster at 0x1200 is not aligned"},
		"a missing flag":              {patch{atL2: {atData}}, "contradict"},
		"reserved bits in L2":         {patch{atL2 + 8: {2}}, invalid},
		"shared data":                 {patch{atL2 + 8: {copied | atData}}, shared},
		"narrow counts":               {patch{atOrder: {oneBitCounts}, atCounts: {0xffff << 48}}, ""},
		"shared data, narrow counts":  {patch{atOrder: {oneBitCounts}, atCounts: {0xffff << 48}, atL2 + 8: {copied | atData}}, shared},
		"data in another file":        {patch{atFeatures: {externalData}, atL2: {copied | farAway}}, ""},
		"subclusters":                 {patch{atFeatures: {ExtendedL2}, atL2 + 8: {1<<32 | 2}}, ""},
		"both data and zeroes":        {patch{atFeatures: {ExtendedL2}, atL2 + 8: {2<<32 | 2}}, invalid},
		"subclusters without cluster": {patch{atFeatures: {ExtendedL2}, atL2: {0, 2}}, "no cluster"},

		"compressed":                   {patch{atL2: {compressed | atData + 600}}, ""},
		"compressed, into a neighbour": {patch{atL2: {compressed | 1<<60 | atData + 600}}, "0x1400 has more references"},
		"compressed and writable":      {patch{atL2: {compressed | copied | atData}}, invalid},
		"compressed subclusters":       {patch{atFeatures: {ExtendedL2}, atL2: {compressed | atData, 1}}, invalid},
		"compressed in another file":   {patch{atFeatures: {externalData}, atL2: {compressed | atData}}, invalid},
	} {
		t.Run(name, func(t *testing.T) { wantVerdict(t, checkBytes(t, c.change.apply(completeImage())), c.reason) })
	}
}

func TestCheckNamesEachClusterWithoutACount(t *testing.T) {
	for at := atHeader; at <= atL2; at += 1 << 10 {
		image := completeImage()
		be.PutUint16(image[atCounts+2*(at>>10):], 0)
		wantVerdict(t, checkBytes(t, image), fmt.Sprintf("%#x has more references", at))
	}
}

func TestCheckDoesNotLoadAHugeTable(t *testing.T) {
	image := patch{56: {2 * maxCheckedTable >> 10 << 32}}.apply(completeImage())
	wantVerdict(t, Check(t.Context(), bytes.NewReader(image), farAway), "at 0x400 does not fit")
}

func TestWideCountIsDecrementedAcrossItsBytes(t *testing.T) {
	c, block := checker{order: refcountOrder}, []byte{0, 7, 1, 0}
	if c.decrement(block, 1); c.count(block, 0) != 7 || c.count(block, 1) != 255 {
		t.Errorf("got the counts %x, want 7 and 255", block)
	}
}

// watchedImage calls after at the end of each read. An error from that replaces the read's result.
type watchedImage struct {
	image []byte
	after func(offset int64) error
}

func (w watchedImage) ReadAt(b []byte, offset int64) (int, error) {
	n, err := bytes.NewReader(w.image).ReadAt(b, offset)
	return n, cmp.Or(w.after(offset), err)
}

func TestCheckEndsAtAFailedReadOrAnInterruption(t *testing.T) {
	image := completeImage()
	for _, want := range []error{io.ErrClosedPipe, context.Canceled} {
		for last := 1; ; last++ {
			ctx, cancel := context.WithCancel(t.Context())
			reads := 0
			err := Check(ctx, watchedImage{image, func(int64) error {
				if reads++; reads != last {
					return nil
				}
				if errors.Is(want, context.Canceled) {
					cancel()
					return nil
				}
				return want
			}}, int64(len(image)))
			if cancel(); reads < last {
				check.Must(t, err)
				break
			}
			if !errors.Is(err, want) || reads != last {
				t.Errorf("got %v after %d reads, want %v after %d", err, reads, want, last)
			}
		}
	}
}

func TestCheckLimitsItsReadsFromFailingStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		image := patch{atCountTable: slices.Repeat([]uint64{atCounts}, 4*checkReads)}.apply(completeImage())
		var reads atomic.Int32
		err := Check(t.Context(), watchedImage{image, func(offset int64) error {
			if offset != atCounts {
				return nil
			}
			reads.Add(1)
			time.Sleep(time.Second)
			return io.ErrClosedPipe
		}}, int64(len(image)))
		if n := reads.Load(); !errors.Is(err, io.ErrClosedPipe) || n < checkReads || n > checkReads+1 {
			t.Errorf("got %v after %d reads, want the error of the first %d", err, n, checkReads)
		}
	})
}

func TestIsDirty(t *testing.T) {
	for features, want := range map[uint64]bool{0: false, ExtendedL2: false, dirtyFeature: true, dirtyFeature | markedCorrupt: false} {
		if got, err := IsDirty(bytes.NewReader(Header{Features: features}.Bytes())); got != want || err != nil {
			t.Errorf("features %#x: got %t and %v, want %t", features, got, err, want)
		}
	}

	failure := io.ErrClosedPipe
	failsOnce := watchedImage{Header{}.Bytes(), func(int64) (err error) {
		err, failure = failure, nil
		return err
	}}
	if _, err := IsDirty(failsOnce); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v, want the error of the read", err)
	}
}
