package qcow2

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// imageWithEntries has clusters of 16 KiB, and one level 2 table, which is the second of the disk.
func imageWithEntries(features uint64, words ...uint64) *bytes.Reader {
	const cluster = 16 << 10
	image := make([]byte, 3*cluster)
	copy(image, Header{ClusterBits: 14, Size: 1 << 26, Features: features, L1Offset: cluster, L1Entries: 2}.Bytes())
	be.PutUint64(image[cluster+8:], 2*cluster|copied)
	for i, word := range words {
		be.PutUint64(image[2*cluster+8*i:], word)
	}
	return bytes.NewReader(image)
}

func TestAllocation(t *testing.T) {
	const cluster, at = 16 << 10, 1 << 20
	for name, c := range map[string]struct {
		image  *bytes.Reader
		start  uint64
		stored []Stored // from start on
		places []uint64
	}{
		"plain": {
			imageWithEntries(0, at|copied, 0, at, readsAsZero, at|compressed), 32 << 20,
			[]Stored{{0, cluster, false}, {2 * cluster, cluster, false}, {3 * cluster, cluster, true}, {4 * cluster, cluster, false}},
			[]uint64{at, 0, 0, 0, 0},
		},
		"compressed among subclusters": {
			imageWithEntries(ExtendedL2, at|compressed, 0, at|compressed|copied, 0), 16 << 20,
			[]Stored{{0, cluster, false}, {cluster, cluster, false}}, []uint64{0, 0},
		},
		"subclusters": {
			imageWithEntries(ExtendedL2, at|copied, 0b0110, at|copied, 0, 0, 1<<63), 16 << 20,
			[]Stored{{512, 1024, false}, {3*cluster - 512, 512, true}}, []uint64{at, at, 0},
		},
	} {
		a, err := ReadAllocation(c.image)
		check.Must(t, err)
		var got []Stored
		for _, hole := range []bool{false, true} {
			check.Must(t, a.Walk(func(_, _ uint64) bool { return hole }, func(s Stored) error {
				s.Offset -= c.start
				got = append(got, s)
				return nil
			}))
		}
		if !slices.Equal(got, c.stored) {
			t.Errorf("%s: got %v, want %v", name, got, c.stored)
		}

		places := map[uint64]uint64{0: 0, 1 << 40: 0}
		for i, place := range c.places {
			places[c.start+uint64(i)*cluster+1] = place
		}
		for offset, want := range places {
			if got, err := a.Place(offset); got != want || err != nil {
				t.Errorf("%s: got %d and %v for offset %d, want %d", name, got, err, offset, want)
			}
		}
	}
}

func TestAllocationOfOtherFilesIsUnknown(t *testing.T) {
	for name, image := range map[string]*bytes.Reader{
		"empty": bytes.NewReader(nil), "raw": bytes.NewReader(make([]byte, 512)), "data file": imageWithEntries(externalData),
		"truncated": bytes.NewReader(Header{ClusterBits: 16, L1Offset: Cluster, L1Entries: 1}.Bytes()),
	} {
		if _, err := ReadAllocation(image); err == nil {
			t.Errorf("%s: got no error", name)
		}
	}
}

func TestAllocationNeedsAValidHeader(t *testing.T) {
	for name, c := range map[string]struct {
		change patch
		valid  bool
	}{
		"version 2 has no features": {patch{0: {versionless | 2}, atFeatures: {externalData}}, true},
		"another format":            {patch{0: {version}}, false},
		"tiny clusters":             {patch{16: {8}}, false},
		"huge clusters":             {patch{16: {22}}, false},
		"a huge level 1 table":      {patch{32: {maxTable/8 + 1}}, false},
	} {
		_, err := ReadAllocation(bytes.NewReader(c.change.apply(completeImage())))
		if (err == nil) != c.valid || errors.Is(err, io.EOF) {
			t.Errorf("%s: got %v, want a valid header: %t", name, err, c.valid)
		}
	}
	if _, err := ReadAllocation(failingImage{bytes.NewReader(completeImage()), 0}); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v, want the error of the read", err)
	}
}

func TestAllocationKeepsOnlyATableThatWasRead(t *testing.T) {
	image, reads := patch{atL1 + 8: {atKeys}}.apply(append(completeImage(), make([]byte, 1<<10)...)), 0
	a, err := ReadAllocation(watchedImage{image, func(offset int64) error {
		if reads++; offset == atKeys {
			return io.ErrClosedPipe
		}
		return nil
	}})
	check.Must(t, err)
	for i, step := range []struct {
		offset, place uint64
		reads         int
		err           error
	}{
		{0, atData, 1, nil}, {0, atData, 0, nil}, {farAway, 0, 0, nil}, {a.tableSpan(), 0, 1, io.ErrClosedPipe}, {0, atData, 1, nil},
	} {
		reads = 0
		if got, err := a.Place(step.offset); got != step.place || reads != step.reads || !errors.Is(err, step.err) {
			t.Errorf("step %d: got %d and %v after %d reads, want %+v", i, got, err, reads, step)
		}
	}

	noHole := func(_, _ uint64) bool { return false }
	if err := a.Walk(noHole, func(Stored) error { return nil }); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v, want the error of the read", err)
	}
	if err := a.Walk(noHole, func(Stored) error { return io.ErrShortWrite }); !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("got %v, want the caller's error", err)
	}
}
