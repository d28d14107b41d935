package image

import (
	"maps"
	"os"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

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
