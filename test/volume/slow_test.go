package volume

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func slowForTest(t *testing.T, speed Speed) *Volume {
	t.Helper()
	return forTest(t, "ext4", func() (*Volume, error) { return NewSlow(minSlowSize, speed) })
}

func TestSlowVolumeDelaysAndCountsReads(t *testing.T) {
	const latency = 50 * time.Millisecond
	v := slowForTest(t, Speed{})
	file := write(t, v.Dir()+"/file")
	check.Must(t, file.Sync())
	check.Must(t, Evict(file.Name()))
	before, err := v.BytesRead()
	check.Must(t, err)

	check.Must(t, v.SetSpeed(Speed{Latency: latency}))
	began := time.Now()
	if !intact(file.Name()) {
		t.Error("the file is damaged, want it intact")
	}
	if took := time.Since(began); took < latency {
		t.Errorf("reading took %v, want at least %v", took, latency)
	}
	after, err := v.BytesRead()
	check.Must(t, err)
	if got := after - before; got < int64(len(content)) {
		t.Errorf("the device has read %d bytes, want at least %d", got, len(content))
	}
}

func TestSlowVolumeLosesUnsyncedDataWithItsPower(t *testing.T) {
	v := slowForTest(t, HardDisk)
	synced := write(t, v.Dir()+"/synced")
	check.Must(t, synced.Sync())
	unsynced := write(t, v.Dir()+"/unsynced")
	check.Must(t, v.CutPower())
	synced.Close()
	unsynced.Close()
	check.Must(t, v.PowerOn())
	if !intact(synced.Name()) || intact(unsynced.Name()) {
		t.Errorf("intact: the synced file %t and the other %t, want only the synced file",
			intact(synced.Name()), intact(unsynced.Name()))
	}
}

func TestTrimReleasesMemory(t *testing.T) {
	v := slowForTest(t, Speed{})
	used := func() int64 {
		var stat unix.Stat_t
		check.Must(t, unix.Stat(pathOf(v.pool)+"/image", &stat))
		return stat.Blocks * sectorSize
	}
	file := write(t, v.Dir()+"/file")
	check.Must(t, file.Sync())
	check.Must(t, file.Close())
	check.Must(t, os.Remove(file.Name()))
	before := used()
	check.Must(t, v.Trim())
	if freed := before - used(); freed < int64(len(content)) {
		t.Errorf("trimming has freed %d bytes, want at least %d", freed, len(content))
	}
}
