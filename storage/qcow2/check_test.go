package qcow2

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"testing"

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
