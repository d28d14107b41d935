package driver

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestSaveLogsContinuesAfterAFailedHost(t *testing.T) {
	lab := fakeLab{hostErr: errUnreachable}
	lab.driver(1).SaveLogs(t.Context(), "g1")
	if want := []string{"exec h1 g1", "exec h2 g1"}; !slices.Equal(lab.calls, want) {
		t.Errorf("got calls %q, want %q", lab.calls, want)
	}
}

func TestDaemonLog(t *testing.T) {
	const want = "started\n"
	dir := t.TempDir()
	check.Must(t, os.Mkdir(filepath.Join(dir, "h1"), 0o755))
	check.Must(t, os.WriteFile(filepath.Join(dir, "h1", "hamgr.log"), []byte(want), 0o644))
	d := New(Lab{LogDir: dir})

	if got, err := d.DaemonLog("h1"); got != want || err != nil {
		t.Errorf("h1: got %q and error %v, want %q", got, err, want)
	}
	if _, err := d.DaemonLog("h2"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("h2: got error %v, want %v", err, fs.ErrNotExist)
	}
}
