package preflight

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/internal/asuser/squash"
)

func TestPrivateMediumOnAShareWithRootSquash(t *testing.T) {
	squash.Run(t, func(share string) {
		got, err := new(checksumCache).describe(File{}, squash.File(t, share+"/cd.iso", []byte("data")), true)
		if got.Size != 4 || err != nil {
			t.Errorf("got %+v and %v, want a file of 4 bytes", got, err)
		}
	})
}

// TestSameFile compares a local file with another host's description of it.
func TestSameFile(t *testing.T) {
	const large = checksumPieces*checksumPieceSize + 12345
	write := func(name, text string, at int64) string {
		path := filepath.Join(t.TempDir(), name)
		f, err := os.Create(path)
		if err == nil {
			_, err = f.WriteAt([]byte(text), at)
		}
		must(t, errors.Join(err, f.Close()))
		return path
	}
	there := func(path string) File {
		var others checksumCache
		f, err := others.describe(File{Path: path}, path, true)
		must(t, err)
		return f
	}
	var s checksumCache
	small := write("seed.iso", "user-data", 0)

	for _, c := range []struct {
		name  string
		there File
		here  string
		same  bool
	}{
		{"the same file, on shared storage", File{Size: 9, Inode: there(small).Inode, Modified: there(small).Modified, Sum: "not read"}, small, true},
		{"a copy", there(write("seed.iso", "user-data", 0)), small, true},
		{"another size", there(write("seed.iso", "user-data2", 0)), small, false},
		{"another text", there(write("seed.iso", "user-date", 0)), small, false},
		{"a large one", there(write("dvd.iso", "end", large)), write("dvd.iso", "end", large), true},
		{"a large one with another end", there(write("dvd.iso", "end", large)), write("dvd.iso", "and", large), false},
		{"of an older host, which says nothing", File{Path: small}, small, true},
		{"not read in time there", File{Size: 9, Inode: 1, Modified: 1}, small, true},
	} {
		if same, err := s.same(c.there, c.here); same != c.same || err != nil {
			t.Errorf("%s: got same = %v (%v), want %v", c.name, same, err, c.same)
		}
	}

	if _, err := s.same(File{}, small+".none"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for a missing file, want fs.ErrNotExist", err)
	}
}
