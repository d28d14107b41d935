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
	err = measure().Leaks(before, 2)
	for _, want := range []string{"MiB of memory", "mappings of /memfd:replica", "descriptors of /memfd:replica"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	check.Must(t, unix.Munmap(memory))
	check.Must(t, unix.Close(fd))
	if err := measure().Leaks(before, 2); err != nil {
		t.Errorf("got %v after everything was released, want no leak", err)
	}
}

// Raft's connections must not hide a leaked socket of another kind.
func TestSocketsAreCountedByProtocol(t *testing.T) {
	for name, c := range map[string]struct {
		kind, count int
		want        string
	}{
		"full pools":     {unix.SOCK_STREAM, 14, ""},
		"one more":       {unix.SOCK_STREAM, 15, "TCP sockets"},
		"other protocol": {unix.SOCK_DGRAM, 1, "UDP sockets"},
	} {
		t.Run(name, func(t *testing.T) {
			before, err := Of("/proc/self")
			check.Must(t, err)
			for range c.count {
				fd, err := unix.Socket(unix.AF_INET, c.kind, 0)
				check.Must(t, err)
				t.Cleanup(func() { unix.Close(fd) })
			}
			after, err := Of("/proc/self")
			check.Must(t, err)

			got := ""
			if err := after.Leaks(before, 2); err != nil {
				got, _, _ = strings.Cut(err.Error(), ":")
			}
			if got != c.want {
				t.Errorf("got the leak %q, want %q", got, c.want)
			}
		})
	}
}
