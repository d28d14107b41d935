package standby

import (
	"maps"
	"os"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/preflight"
)

func TestMatchRAMFiles(t *testing.T) {
	type blocks = map[string]preflight.RAMBlock
	files := []memfd{{"fd/7", 100, 0x2000}, {"fd/8", 100, 0x1000}}
	for _, c := range []struct {
		name    string
		files   []memfd
		blocks  blocks
		want    map[string]string
		wantErr string
	}{
		{name: "by address", files: files,
			blocks: blocks{"a": {Size: 100, Address: 0x1000}, "b": {Size: 100, Address: 0x2000}, "vga": {Size: 100, Address: 1}},
			want:   map[string]string{"a": "fd/8", "b": "fd/7"}},
		{name: "by size", files: []memfd{{"fd/7", 150, 0x2000}, {"fd/8", 50, 0x1000}},
			blocks: blocks{"a": {Size: 50}, "b": {Size: 150}}, want: map[string]string{"a": "fd/8", "b": "fd/7"}},
		{name: "ambiguous blocks", files: files[:1], blocks: blocks{"a": {Size: 100}, "b": {Size: 100}}, wantErr: "QEMU 8.0"},
		{name: "ambiguous files", files: files, blocks: blocks{"a": {Size: 100}}, wantErr: "QEMU 8.0"},
		{name: "a cell has no file", files: files, blocks: blocks{"a": {Size: 100, Address: 0x1000}}, wantErr: "only 100"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := matchRAMFiles(c.files, c.blocks, 200)
			if !maps.Equal(got, c.want) || err != nil && !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("got %v and error %v, want %v and error %q", got, err, c.want, c.wantErr)
			}
		})
	}
}

func TestMemfdsOf(t *testing.T) {
	const size = 8192
	fd, err := unix.MemfdCreate("memory-backend-memfd", 0)
	must(t, err)
	defer unix.Close(fd)
	must(t, unix.Ftruncate(fd, size))
	memory, err := unix.Mmap(fd, 0, size, unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	defer func() { must(t, unix.Munmap(memory)) }()
	want := uint64(uintptr(unsafe.Pointer(&memory[0])))
	got, err := memfdsOf(os.Getpid())
	if err != nil || len(got) != 1 || got[0].size != size || got[0].address != want {
		t.Errorf("got %+v and error %v, want one file of %d bytes at %d", got, err, size, want)
	}
}
