package preflight

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// TestMemoryToStart checks that a guest needs free pages of its own size, on the NUMA nodes that it is bound to.
func TestMemoryToStart(t *testing.T) {
	sys := fakeSys(t, map[string]string{
		"kernel/mm/hugepages/hugepages-2048kB/free_hugepages":                    "600",
		"kernel/mm/hugepages/hugepages-2048kB/resv_hugepages":                    "88",
		"devices/system/node/node0/hugepages/hugepages-2048kB/free_hugepages":    "500",
		"devices/system/node/node1/hugepages/hugepages-2048kB/free_hugepages":    "100",
		"kernel/mm/hugepages/hugepages-1048576kB/free_hugepages":                 "1",
		"devices/system/node/node1/hugepages/hugepages-1048576kB/free_hugepages": "1",
	})
	const (
		huge  = "<memoryBacking><hugepages/></memoryBacking>"
		cells = "<cpu><numa><cell id='0' cpus='0' memory='512' unit='MiB'/><cell id='1' cpus='1' memory='512' unit='MiB'/></numa></cpu>"
	)

	for _, c := range []struct{ what, xml, want string }{
		{"ordinary memory", "", ""},
		{"too much of it", "<memory unit='MiB'>2049</memory>", "booting it needs 2049 MiB of memory, but only 2048 MiB are free"},
		{"huge pages", huge + "<memory unit='GiB'>1</memory>", ""},
		{"one too many", huge + "<memory unit='KiB'>1048577</memory>", "booting it needs 513 huge pages of 2048 KiB, but only 512 are free"},
		{"large ones", "<memory unit='GiB'>2</memory><memoryBacking><hugepages><page size='1' unit='GiB'/></hugepages></memoryBacking>", "booting it needs 2 huge pages of 1048576 KiB, but only 1 are free"},
		{"cells on any node", huge + cells, ""},
		{"a cell on a node that has too few", huge + cells + "<numatune><memnode cellid='0' mode='strict' nodeset='0'/><memnode cellid='1' mode='strict' nodeset='1'/></numatune>",
			"booting it needs 256 huge pages of 2048 KiB on NUMA node 1, but only 100 are free"},
		{"a cell that only prefers it", huge + cells + "<numatune><memnode cellid='1' mode='preferred' nodeset='1'/></numatune>", ""},
		{"cells with pages of their own", cells + "<memoryBacking><hugepages><page size='2' unit='MiB' nodeset='0'/><page size='1' unit='GiB' nodeset='1'/></hugepages></memoryBacking>", ""},
		{"all on one node", huge + "<memory unit='MiB'>256</memory><numatune><memory mode='strict' nodeset='0-1,^0'/></numatune>", "booting it needs 128 huge pages of 2048 KiB on NUMA node 0-1,^0, but only 100 are free"},
	} {
		d, err := guestxml.Parse("<domain type='kvm'><name>g1</name>" + c.xml + "</domain>")
		if err != nil {
			t.Fatal(c.what, err)
		}
		needs := guestxml.MemoryByKind(d, 2<<20)
		if got := memoryMisfits(sys, needs, 2<<30).String(); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}

func TestPoolProblems(t *testing.T) {
	sys := fakeSys(t, map[string]string{
		"devices/system/node/has_memory":                               "0-1",
		"devices/system/node/node0/meminfo":                            "Node 0 MemFree: 1024 kB",
		"devices/system/node/node1/meminfo":                            "Node 1 MemFree: 1024 kB\nNode 1 Inactive(file):  2048 kB",
		"kernel/mm/hugepages/hugepages-2048kB/free_hugepages":          "1",
		"kernel/mm/hugepages/hugepages-2048kB/nr_overcommit_hugepages": "3",
		"kernel/mm/hugepages/hugepages-2048kB/surplus_hugepages":       "1",
	})
	for _, c := range []struct {
		name string
		kind guestxml.MemoryKind
		mib  uint64
		want string
	}{
		{"the page cache counts", guestxml.MemoryKind{Nodes: "1"}, 3, ""},
		{"a full node", guestxml.MemoryKind{Nodes: "1"}, 4, "needs 4 MiB of memory on NUMA node 1, but only 3 MiB"},
		{"all nodes", guestxml.MemoryKind{Nodes: "0-1"}, 100, ""},
		{"pages on demand count", guestxml.MemoryKind{PageSize: 2 << 20}, 6, ""},
		{"too many pages", guestxml.MemoryKind{PageSize: 2 << 20}, 8, "needs 4 huge pages of 2048 KiB, but only 3"},
	} {
		got := poolProblems(sys, "needs", memoryNeeds{c.kind: c.mib << 20}).String()
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
