package standby

import (
	"strings"
	"testing"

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
