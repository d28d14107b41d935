package sparse

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestAnyAsksOnlyOnceForEachAnswer(t *testing.T) {
	var asked []uint64
	nextData := Any(func(from uint64) (start, end uint64, err error) {
		asked = append(asked, from)
		return from + 10, from + 20, nil
	}, func(from uint64) (start, end uint64, err error) {
		if from > 4 {
			return None, None, nil
		}
		return 4, 4, nil
	})
	for _, step := range [][2]uint64{{0, 4}, {4, 4}, {5, 10}, {19, 19}, {20, 30}} {
		if got, err := nextData(step[0]); got != step[1] || err != nil {
			t.Errorf("from %d: got %d and error %v, want %d", step[0], got, err, step[1])
		}
	}
	if want := []uint64{0, 20}; !slices.Equal(asked, want) {
		t.Errorf("got questions from %v, want %v", asked, want)
	}
}

func TestFailedSearchInAFileFindsData(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "image"))
	check.Must(t, err)
	_, err = f.WriteAt([]byte{1}, 9<<30)
	check.Must(t, err)
	for from, want := range map[uint64]uint64{0: 7, 7: 7, 8: None} {
		if got := InFile(f, 2<<30, 1<<30, from); got != want {
			t.Errorf("from %d: got %d, want %d", from, got, want)
		}
	}
	check.Must(t, f.Close())
	if got := InFile(f, 2<<30, 1<<30, 3); got != 3 {
		t.Errorf("got %d for a closed file, want 3", got)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte{}, uint64(5))
	f.Add(Encode(3), uint64(5))
	f.Add(Encode(None), uint64(5))
	f.Fuzz(func(t *testing.T, answer []byte, from uint64) {
		start, end := Decode(answer, from)
		if start < from || end < start || start > from && !slices.Equal(Encode(start), answer) {
			t.Errorf("got %d to %d from %d for the answer %x", start, end, from, answer)
		}
	})
}
