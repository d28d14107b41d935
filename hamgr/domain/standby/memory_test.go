package standby

import (
	"maps"
	"os"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

const numaGuest = `<domain type="kvm"><name>g1</name>` +
	`<memoryBacking><hugepages><page size="1" unit="G" nodeset="0"/></hugepages><locked/></memoryBacking>` +
	`<cpu><numa><cell id="0" cpus="0" memory="1048576" memAccess="private"/></numa></cpu><devices>` +
	`<memory model="dimm"><address type="dimm" slot="0"/></memory>` +
	`<memory model="dimm" access="private"><source><pagesize>2048</pagesize></source>` +
	`<address type="dimm" slot="1"/></memory></devices></domain>`

// A standby has the guest's page sizes in shared files, and the user's definition can be recovered from it, also after
// a second failover.
func TestStandbyMemory(t *testing.T) {
	text := numaGuest
	for range 2 {
		d, next, err := render(standbyTree(t.Context(), Spec{XML: text}, "token"))
		must(t, err)
		text = next
		b := d.MemoryBacking
		if b.MemorySource.Type != "memfd" || b.MemoryLocked == nil || b.MemoryHugePages.Hugepages[0].Size != 1 {
			t.Errorf("got %s, want locked huge pages in a memfd", text)
		}
		if b.MemoryAllocation != nil {
			t.Errorf("got %s, want no allocation mode, which libvirt rejects for huge pages", text)
		}
		if d.CPU.Numa.Cell[0].MemAccess != "" || d.Devices.Memorydevs[1].Access != "" {
			t.Errorf("got %s, want no private mappings", text)
		}
	}
	got, err := virt.UserXML(text)
	if err != nil || got != numaGuest {
		t.Errorf("got definition %s and error %v, want %s", got, err, numaGuest)
	}
}

func TestTrialTakesNoHugePages(t *testing.T) {
	d, text, err := render(standbyTree(t.Context(), Spec{XML: numaGuest, trial: true}, "token"))
	must(t, err)
	b := d.MemoryBacking
	if b.MemoryHugePages != nil || b.MemoryLocked != nil || d.Devices.Memorydevs[1].Source.PageSize != nil {
		t.Errorf("got %s, want ordinary pages that are not locked", text)
	}
}

func TestRehearsalIsNotBoundToNodes(t *testing.T) {
	bound := strings.NewReplacer(
		"<cpu>", `<numatune><memory mode="strict" nodeset="1"/></numatune><cpu>`,
		"</pagesize>", "</pagesize><nodemask>1</nodemask>",
	).Replace(numaGuest)
	tree, err := rehearsalTree(t.Context(), nil, RehearsalSpec{Spec: Spec{XML: bound}}, "token")
	must(t, err)
	for _, e := range append(tree.FindElements("//numatune"), tree.FindElements("//nodemask")...) {
		t.Errorf("got <%s> in the rehearsal, want none", e.Tag)
	}
}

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
