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
