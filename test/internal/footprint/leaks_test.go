package footprint

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

func TestLeaks(t *testing.T) {
	measure := func() Footprint {
		f, err := Of("/proc/self")
		check.Must(t, err)
		return f
	}
	measure() // The first file that is opened also creates the runtime's poller.
	before := measure()
	const size = 128 << 20
	fd, err := unix.MemfdCreate("replica", 0)
	check.Must(t, err)
	check.Must(t, unix.Ftruncate(fd, size))
	memory, err := unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	check.Must(t, err)
	err = measure().Leaks(before)
	for _, want := range []string{"MiB of memory", "mappings of /memfd:replica", "descriptors of /memfd:replica"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	check.Must(t, unix.Munmap(memory))
	check.Must(t, unix.Close(fd))
	if err := measure().Leaks(before); err != nil {
		t.Errorf("got %v after everything was released, want no leak", err)
	}
}
