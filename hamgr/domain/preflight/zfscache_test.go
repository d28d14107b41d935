package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// fakeARC replaces ZFS's statistics. Each of the four lists of clean buffers gets a quarter of clean.
func fakeARC(t *testing.T, size, minimum, clean uint64) {
	old := arcStatsFile
	t.Cleanup(func() { arcStatsFile = old })
	arcStatsFile = filepath.Join(t.TempDir(), "arcstats")
	text := fmt.Sprintf("9 1 0x01 147 39984 5135062171 86400000000000\nname type data\nc_min 4 %d\nsize 4 %d\n", minimum, size)
	for _, list := range []string{"mru", "mfu", "mru_ghost", "mfu_ghost"} {
		text += fmt.Sprintf("%[1]s_evictable_data    4    %[2]d\n%[1]s_evictable_metadata 4 %[2]d\n", list, clean/4)
	}
	check.Must(t, os.WriteFile(arcStatsFile, []byte(text), 0o600))
}

func TestZFSCacheAboveItsMinimumIsReclaimable(t *testing.T) {
	for name, c := range map[string]struct{ size, minimum, clean, want uint64 }{
		"a clean cache":       {52, 4, 52, 48},
		"mostly in use":       {52, 4, 20, 20},
		"below its minimum":   {3, 4, 2, 0},
		"a fixed size of ARC": {52, 52, 48, 0},
	} {
		fakeARC(t, c.size<<30, c.minimum<<30, c.clean<<30)
		if got := reclaimableARC(); got != c.want<<30 {
			t.Errorf("%s: got %d MiB, want %d GiB", name, got>>20, c.want)
		}
	}
	check.Must(t, os.Remove(arcStatsFile))
	if got := reclaimableARC(); got != 0 {
		t.Errorf("got %d bytes without ZFS, want 0", got)
	}
}

func TestAvailableMemoryIncludesZFSCache(t *testing.T) {
	const cache = 1 << 50
	fakeARC(t, cache, 0, cache)
	if got, err := AvailableMemory(); err != nil || got <= cache {
		t.Errorf("got %d and %v, want the cache and the kernel's available memory", got, err)
	}
}

// Node 0 has 10 MiB that its meminfo does not explain, so the rest of the cache must be on node 1.
func TestZFSCacheCountsOnlyOnTheNUMANodesThatMustHoldIt(t *testing.T) {
	files := map[string]string{
		"devices/system/node/has_memory":    "0-1",
		"devices/system/node/node1/meminfo": "Node 1 MemTotal: 102400 kB\nNode 1 MemFree: 1024 kB",
	}
	fakeARC(t, 50<<20, 0, 50<<20)
	if got, _ := availableOnNodes(fakeSys(t, files), "1"); got != 1<<20 {
		t.Errorf("got %d MiB while the other node is unreadable, want 1", got>>20)
	}
	files["devices/system/node/node0/meminfo"] = "Node 0 MemTotal: 102400 kB\nNode 0 MemFree: 10240 kB\n" +
		"Node 0 Active: 51200 kB\nNode 0 Inactive: 30720 kB"
	for cache, want := range map[uint64]uint64{4: 1, 50: 41} {
		fakeARC(t, cache<<20, 0, cache<<20)
		if got, known := availableOnNodes(fakeSys(t, files), "1"); !known || got != want<<20 {
			t.Errorf("with a cache of %d MiB: got %d MiB, want %d", cache, got>>20, want)
		}
	}
}
