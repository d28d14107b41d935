package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/internal/poolmarker"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestSafetyUnmountedPoolCostsNoCopy(t *testing.T) {
	p := newPooled(t, mib)
	check.Must(t, p.commit(2, 0, mib, 'b'))
	mount := p.unmount()
	if err := p.Check(); !errors.Is(err, ErrBroken) {
		t.Errorf("got %v, want a replica that cannot be used", err)
	}
	check.Must(t, p.Close())
	p.wantState(Unknown)
	if err := RemoveImage(p.Path(0)); !errors.Is(err, errUnmounted) {
		t.Errorf("got %v, want the link to stay", err)
	}
	mount()
	p.wantState(Consistent)
	check.Must(t, errors.Join(p.pool.CutPower(), p.pool.PowerOn()))
	if got := content(t, p.Path(0))[0]; got != 'b' {
		t.Errorf("got %q, want the last commit on the device", got)
	}
}

func TestMissingImageInAMarkedPool(t *testing.T) {
	const id = "AAAAAAAA"
	for name, c := range map[string]struct {
		marker          string
		removeDirectory bool
		want            State
	}{
		"the same pool":       {marker: `{"id":"AAAAAAAA"}`, want: Failed},
		"without a directory": {marker: `{"id":"AAAAAAAA"}`, removeDirectory: true, want: Unknown},
		"another pool":        {marker: `{"id":"BBBBBBBB"}`, want: Unknown},
		"a damaged marker":    {marker: `{`, want: Unknown},
		"its replacement":     {marker: `{"id":"BBBBBBBB","replaced":["AAAAAAAA"]}`, removeDirectory: true, want: Failed},
	} {
		t.Run(name, func(t *testing.T) {
			pool, dir, disks := t.TempDir(), t.TempDir()+"/1", []wire.Disk{{Target: "vda", Size: mib}}
			check.Must(t, poolmarker.Marker{ID: id}.Store(pool))
			d, err := CreateDisksIn(dir, "a", disks, Pools{"vda": pool + "/guest" + PoolSuffix})
			check.Must(t, err)
			d.Expect(1, 0)
			check.Must(t, errors.Join(d.WriteHello(wire.Hello{Session: "a", Disks: disks}), d.Commit(1), d.Close()))
			data := DataOf(d.Path(0))

			check.Must(t, os.WriteFile(filepath.Join(pool, poolmarker.Name), []byte(c.marker), 0o600))
			if info := Inspect(dir); info.State != Consistent {
				t.Errorf("got %s (%v) while the image exists, want %s", info.State, info.Err, Consistent)
			}
			check.Must(t, os.Remove(data))
			if c.removeDirectory {
				check.Must(t, os.Remove(filepath.Dir(data)))
			}
			info := Inspect(dir)
			if info.State != c.want || IsUnmounted(info.Err) != (c.want == Unknown && c.marker != "{") {
				t.Errorf("got %s (%v), want %s", info.State, info.Err, c.want)
			}
			if err := RemoveImage(d.Path(0)); (err == nil) != (c.want == Failed) {
				t.Errorf("got %v, want only the link of a failed copy to be removed", err)
			}
		})
	}
}

func TestMissingImageInNoPoolIsGone(t *testing.T) {
	if err := checkMounted(t.TempDir() + "/deleted/vda.raw"); err != nil {
		t.Errorf("got %v, want no error", err)
	}
}
