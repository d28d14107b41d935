//go:build soak

package testbed

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/lab"
)

// TestHugePages protects a guest with a NUMA cell of huge pages in restart mode. After its host fails, it responds
// again from its backup host. With HAMGR_TEST_HOSTS=kvm, the guest uses KVM on hosts with their own kernels.
func TestHugePages(t *testing.T) {
	b := use(t)
	giveHugePages(t, b, 80)
	g := b.g1(128)
	g.Cell, g.HugePages = true, true
	r := startToTell(t, b, g)
	if used := saidOn(t, b, "h1", "grep HugePages_Free /proc/meminfo"); strings.Fields(used)[1] == fmt.Sprint(hugePages(b, 80)) {
		t.Fatalf("got %q, want the guest to use some of the huge pages", used)
	}
	tell(t, b, "h1", "protect", "g1", "--mode", "restart")
	r.tell(t)
	p := protectedNow(t, b)
	r.tell(t)
	r.losesHost(t, p)
	b.endDisks(t)
}

// hugePages returns how many pages of 2 MiB a kernel of the lab needs for a guest. Stock hosts share one kernel, which
// holds both the guest and its replica.
func hugePages(b *Bed, ofGuest int) int {
	if b.kind == lab.KVM {
		return ofGuest
	}
	return 2 * ofGuest
}

// giveHugePages reserves huge pages for one guest and its replica, until the test ends.
func giveHugePages(t *testing.T, b *Bed, ofGuest int) {
	t.Helper()
	const file = "/proc/sys/vm/nr_hugepages"
	if b.kind != lab.KVM {
		before, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(file, []byte(fmt.Sprint(hugePages(b, ofGuest))), 0)
		}
		must(t, err)
		t.Cleanup(func() { _ = os.WriteFile(file, before, 0) })
	}
	for _, name := range b.hosts {
		onHost(t, b, name, fmt.Sprintf(`mkdir -p /dev/hugepages && { mountpoint -q /dev/hugepages || mount -t hugetlbfs hugetlbfs /dev/hugepages; } &&
			{ test -w %[1]s && echo %[2]d > %[1]s || true; } && systemctl restart libvirtd`, file, hugePages(b, ofGuest)))
		t.Cleanup(func() {
			_, _ = b.Run(context.WithoutCancel(t.Context()), name, "virsh -q destroy g1; umount /dev/hugepages; systemctl restart libvirtd")
		})
	}
}
