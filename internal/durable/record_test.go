package durable

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

func TestRecordSurvivesPowerCuts(t *testing.T) {
	v := volume.ForTest(t, volume.MinSize)
	r := Record[int](v.Dir() + "/new/directory/record")
	want := func(value int, exists bool) {
		t.Helper()
		check.Must(t, errors.Join(v.CutPower(), v.PowerOn()))
		if got, found, err := r.Load(); got != value || found != exists || err != nil {
			t.Errorf("got %d, %v, %v, want %d, %v, nil", got, found, err, value, exists)
		}
	}
	check.Must(t, r.Store(7))
	want(7, true)

	check.Must(t, errors.Join(volume.Evict(string(r)), v.FailIO()))
	if _, _, err := r.Load(); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v from a failing device, want EIO", err)
	}
	if err := r.Store(8); !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v from a failing device, want EIO", err)
	}
	want(7, true)

	check.Must(t, r.Remove())
	want(0, false)
}

func TestReplaces(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), ".web.new1.new*")
	check.Must(t, err)
	defer f.Close()
	for path, want := range map[string]string{f.Name(): "web.new1", "web.new1": "", ".hidden": ""} {
		if got, _ := Replaces(path); got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
}
