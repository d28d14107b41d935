package preflight

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

func TestPinningProblems(t *testing.T) {
	primary := fakeSys(t, map[string]string{onlineCPUs: "0-15"})
	backup := fakeSys(t, map[string]string{onlineCPUs: "0-7,12-15", onlineNodes: "0"})
	for _, c := range []struct{ name, xml, want string }{
		{"not pinned", "", ""},
		{"CPUs that both hosts have", "<cputune><vcpupin vcpu='0' cpuset='6-12,^8,^9,^10,^11'/></cputune>", ""},
		{"CPUs that neither host has", "<vcpu cpuset='12-255'>1</vcpu>", ""},
		{"a vCPU", "<cputune><vcpupin vcpu='0' cpuset='7-9'/></cputune>", "pinned to CPU 8,9, which"},
		{"the emulator", "<cputune><emulatorpin cpuset='10'/></cputune>", "pinned to CPU 10, which"},
		{"a node", "<numatune><memnode cellid='0' mode='preferred' nodeset='1'/></numatune>", "NUMA node 1, which"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d, err := guestxml.Parse("<domain>" + c.xml + "</domain>")
			if err != nil {
				t.Fatal(err)
			}
			got := pinningProblems(backup, d, pinnedCPUs(primary, d)).String()
			if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if got := pinningProblems(t.TempDir(), d, pinnedCPUs(primary, d)); len(got) > 0 {
				t.Errorf("got %q without sysfs, want no problems", got)
			}
		})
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
