package poolmarker

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
)

func TestMarkerIsNotReadThroughAPlantedLink(t *testing.T) {
	check.NeedRoot(t)
	other, dir := t.TempDir(), t.TempDir()
	link := filepath.Join(dir, Name)
	check.Must(t, errors.Join(Marker{ID: NewID()}.Store(other), os.Symlink(filepath.Join(other, Name), link)))
	check.Must(t, os.Lchown(link, 65534, 65534))
	if _, _, err := Load(dir); !errors.Is(err, safepath.ErrPlanted) {
		t.Errorf("got %v, want ErrPlanted", err)
	}
}

func TestOversizedMarkerIsRefused(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, Name)
	check.Must(t, errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, maxSize+1)))
	if _, _, err := Load(dir); !strings.Contains(fmt.Sprint(err), "larger than the limit") {
		t.Errorf("got %v, want an error about its size", err)
	}
}
