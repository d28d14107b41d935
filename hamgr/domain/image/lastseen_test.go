package image

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestHasLeft(t *testing.T) {
	diskDir := t.TempDir()
	link, data := diskDir+"/g1.u/3/vda.raw", newFile(t, t.TempDir()+"/g1.hamgr/vda.X.raw")
	must(t, os.MkdirAll(filepath.Dir(link), 0o700))
	must(t, os.Symlink(data, link))
	both := map[string]Image{"vda": {Path: cephA}, "vdb": {Path: diskDir + "/g1.u/3/vdb.raw"}}
	for name, c := range map[string]struct {
		record diskRecord
		want   bool
	}{
		"no record":            {diskRecord{}, false},
		"in use":               {diskRecord{Disks: onVDA(link), Run: "1", Generation: 4}, false},
		"in use in its pool":   {diskRecord{Disks: onVDA(data), Run: "1", Generation: 4}, false},
		"one disk has left":    {diskRecord{Disks: both, Run: "1", Generation: 4}, false},
		"all disks have left":  {diskRecord{Disks: onVDA(cephA), Run: "1", Generation: 4}, true},
		"before the copy":      {diskRecord{Disks: onVDA(cephA), Run: "1", Generation: 3}, false},
		"only in a definition": {diskRecord{Disks: onVDA(cephA), Generation: 4}, false},
	} {
		must(t, c.record.save(recordPathIn(diskDir, "g1")))
		if got, err := HasLeft(diskDir, "g1", 3, []string{link}); got != c.want || err != nil {
			t.Errorf("%s: got %v and %v, want %v", name, got, err, c.want)
		}
	}
}

func TestLastSeen(t *testing.T) {
	h := &virt.Host{}
	h.Images.Own = t.TempDir()
	disks := map[string]Image{"vda": {Path: "/images/web1.raw", Format: "raw"}}

	for replaced, want := range map[bool]map[string]Image{false: disks, true: nil} {
		check.Must(t, diskRecord{Disks: disks, Generation: 4, Replaced: replaced}.save(recordPath(h, "web1")))
		got, generation, err := LastSeen(t.Context(), h, "web1")
		if err != nil || generation != 4 || !maps.Equal(got, want) {
			t.Errorf("replaced %v: got %v in generation %d (%v), want %v in generation 4", replaced, got, generation, err, want)
		}
	}

	check.Must(t, os.Mkdir(recordPath(h, "db1"), 0o700))
	if got, _, err := LastSeen(t.Context(), h, "db1"); err == nil {
		t.Errorf("got %v from an unreadable record, want an error", got)
	}
}
