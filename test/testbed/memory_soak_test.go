//go:build soak

package testbed

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// mixedMemory are the elements for two cells of equal size, of which one has huge pages, and for a DIMM. A cell and the
// DIMM ask for private mappings, which a standby cannot use.
const (
	mixedMemory = `<maxMemory slots='4' unit='GiB'>2</maxMemory>
<memoryBacking><hugepages><page size='2' unit='MiB' nodeset='1'/></hugepages></memoryBacking>
<numatune><memnode cellid='0' mode='strict' nodeset='0'/></numatune>
<cputune><vcpupin vcpu='1' cpuset='0'/></cputune>
<cpu><numa>
  <cell id='0' cpus='0' memory='128' unit='MiB' memAccess='private'/><cell id='1' cpus='1' memory='128' unit='MiB'/>
</numa></cpu>`
	privateDIMM = `<memory model='dimm' access='private'>` +
		`<target><size unit='MiB'>128</size><node>0</node></target></memory>`
)

// startWith starts g on h1, with more elements and devices in its definition.
func startWith(t *testing.T, b *Bed, g image.Guest, elements, devices string) {
	t.Helper()
	b.endGuest(t)
	g.Dir = "/opt/hamgr/guest"
	text, err := g.XML()
	must(t, err)
	text = strings.NewReplacer(
		"<devices>", elements+"<devices>"+devices,
		"</cmdline>", " memhp_default_state=online_movable</cmdline>",
	).Replace(text)
	must(t, os.WriteFile(filepath.Join(b.Out, "guest", "g1.xml"), []byte(text), 0o644))
	must(t, b.makeDisks(t.Context(), "h1", g))
	onHost(t, b, "h1", "virsh -q define /opt/hamgr/guest/g1.xml && virsh -q start g1")
	must(t, b.WaitPing(t.Context(), guestAddr))
	until(t, b, func() error { // The guest's kernel answers pings before its server listens.
		_, err := b.Memory(t.Context(), "/checksum")
		return err
	})
}

// fillMemory has g1 allocate memory, and keep rewriting a part of it.
func fillMemory(t *testing.T, b *Bed, mib int) {
	t.Helper()
	for _, path := range []string{fmt.Sprint("/alloc?mb=", mib), "/dirty?pages_per_s=200&mb=8"} {
		_, err := b.Memory(t.Context(), path)
		must(t, err)
	}
}

// describeGuest prints the details that distinguish a hung guest from a broken network.
const describeGuest = `exec 2>&1; hamgr status g1; tail -n 60 /var/log/lab/g1-console.log; tc -s qdisc; bridge fdb
for what in 'registers -a' 'lapic 0' 'lapic 1'; do virsh qemu-monitor-command g1 --hmp info $what | grep -v MM; done
true`

// checkMemory has g1 compare what fillMemory has allocated with what it should contain.
func checkMemory(t *testing.T, b *Bed) {
	t.Helper()
	if m, err := b.Memory(t.Context(), "/checksum"); err != nil || m.Rewritten == 0 {
		t.Log(saidOn(t, b, protectedNow(t, b).Primary, describeGuest))
		t.Fatalf("got memory %+v and error %v, want intact memory that is being rewritten", m, err)
	}
}

// TestMemoryBlocks takes a guest with NUMA cells, huge pages and DIMMs through the life of a protection. A client keeps
// one connection open throughout.
func TestMemoryBlocks(t *testing.T) {
	kind := lab.KVM // Several RAM blocks require KVM.
	if Accel() == "kvm" {
		kind = lab.Stock
	}
	b := own(t, Options{Hosts: 3, Kind: kind, Config: slowHosts}, 3)
	giveHugePages(t, b, 64)
	g := b.g1(384)
	g.CPUs, g.Disks = 2, []image.Disk{{SizeMiB: 16}}
	startWith(t, b, g, mixedMemory, privateDIMM)
	fillMemory(t, b, 200) // more than any single block has

	c := protect(t, b)
	p := protectedNow(t, b)
	if want := (core.HugePages{Size2M: 64}); p.HugePages != want {
		t.Errorf("got huge pages %+v in the protection, want %+v", p.HugePages, want)
	}
	giveProbe(t, b, "g1")
	t.Log(order(t, b, "h1", "rehearse", "g1", "--timeout", "5m"))
	t.Log(order(t, b, "h1", "backup", "g1", "/var/log/lab/backups"))

	t.Log("a DIMM cannot be added during replication, but with hamgr solo")
	// libvirt would back any DIMM in the private cell with a file, which the confined QEMU may not create here.
	const dimm = `<memory model='dimm'><source><pagesize unit='KiB'>4</pagesize></source>` +
		`<target><size unit='MiB'>128</size><node>1</node></target></memory>`
	must(t, os.WriteFile(filepath.Join(b.Out, "guest", "dimm.xml"), []byte(dimm), 0o644))
	const attach = "virsh attach-device g1 /opt/hamgr/guest/dimm.xml --live"
	t.Log(wantFailure(t, b, p.Primary, attach))
	waitAnswers(t, c, 20)
	onHost(t, b, p.Primary, "hamgr solo g1 -- "+attach)
	p = protectedAfter(t, b, p.Generation)
	if want := uint64(512 << 20); p.Memory != want {
		t.Errorf("got %d bytes of memory in the protection, want %d", p.Memory, want)
	}

	t.Log("a planned move and a power-off")
	tell(t, b, p.Backup, "failover", "g1", "--yes")
	p = protectedAfter(t, b, p.Generation)
	checkMemory(t, b)
	powerOff(t, b, p.Primary)
	waitAnswers(t, c, 20)
	p = protectedAfter(t, b, p.Generation)
	checkMemory(t, b)
	verdict(t, c)

	blocks := saidOn(t, b, p.Primary, "virsh qemu-monitor-command g1 --hmp info ramblock | tr -s ' '")
	wantText(t, "RAM blocks", blocks, "ram-node0 4 KiB", "ram-node1 2 MiB", "memdimm0 4 KiB", "memdimm1 4 KiB")
	definition := saidOn(t, b, p.Primary, "virsh dumpxml --inactive g1")
	wantText(t, "definition", definition, "memAccess='private'", "access='private'", "<hugepages>")
	if strings.Contains(definition, "memfd") || strings.Contains(definition, "shared") {
		t.Errorf("got definition %s, want one without the standby's memory", definition)
	}
}

// TestHugeMainMemory fails over a guest with huge pages and no NUMA cells, which keeps its memory and its page size.
// Before that, a backup host that lacks the huge pages or a pinned CPU is refused.
func TestHugeMainMemory(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	giveHugePages(t, b, 80)
	g := b.g1(128)
	g.HugePages = true
	startWith(t, b, g, "<cputune><vcpupin vcpu='0' cpuset='0-1'/></cputune>", "")
	fillMemory(t, b, 24)
	for file, want := range map[string]string{
		"/sys/devices/system/cpu/online":                           "pinned to CPU 1",
		"/sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages": "64 huge pages of 2048 KiB",
	} {
		const inDaemon = `nsenter -m -t "$(systemctl show --value -p MainPID hamgr)" `
		onHost(t, b, "h2", "echo 0 > /run/zero && "+inDaemon+"mount --bind /run/zero "+file)
		wantText(t, "protect", wantFailure(t, b, "h1", "hamgr protect g1 --backup h2"), want)
		onHost(t, b, "h2", inDaemon+"umount "+file)
	}

	c := protect(t, b)
	p := protectedNow(t, b)
	powerOff(t, b, p.Primary)
	p = protectedAfter(t, b, p.Generation)
	waitAnswers(t, c, 20)
	checkMemory(t, b)
	verdict(t, c)
	blocks := saidOn(t, b, p.Primary, "virsh qemu-monitor-command g1 --hmp info ramblock | tr -s ' '")
	wantText(t, "RAM blocks", blocks, guestxml.MainRAM+" 2 MiB")
}

// TestLockedMemory fails over a guest with locked memory in mode checkpoint. Its hosts have their own kernels, because
// a container may not be allowed to raise its limit of locked memory.
func TestLockedMemory(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.UML}, 3)
	startWith(t, b, b.g1(128), "<memoryBacking><locked/></memoryBacking>", "")
	fillMemory(t, b, 24)
	tell(t, b, "h1", "protect", "g1", "--mode", "checkpoint")
	p := protectedNow(t, b)
	powerOff(t, b, p.Primary)
	p = protectedAfter(t, b, p.Generation)
	checkMemory(t, b)
	const sum = `awk '/^[0-9a-f]+-/ { ram = /memfd/ } ram && /^Locked:/ { n += $2 } END { print n }' /proc/%s/smaps`
	if got := saidOn(t, b, p.Primary, fmt.Sprintf(sum, qemu(t, b, p.Primary))); strings.TrimSpace(got) != "131072" {
		t.Errorf("got %s KiB of locked guest memory, want 131072", got)
	}
}

// TestLargeGuest fails over a guest with 8 vCPUs and 8 GiB in one cell, or as many GiB as HAMGR_TEST_GIB says. The
// backup host is pinned, so that the machine has to hold only one replica.
func TestLargeGuest(t *testing.T) {
	gib, err := strconv.Atoi(cmp.Or(os.Getenv("HAMGR_TEST_GIB"), "8"))
	must(t, err)
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	g := b.g1(uint(gib) << 10)
	g.CPUs = 8
	const cell = `<cpu><numa><cell id='0' cpus='0-7' memory='%d' unit='GiB'/></numa></cpu>`
	startWith(t, b, g, fmt.Sprintf(cell, gib), "")
	fillMemory(t, b, 64)
	began := time.Now()
	c := protect(t, b, "--backup", "h2", "--wait=false")
	_, err = b.WaitStatus(t.Context(), "h3", 10*time.Minute, "g1 protected", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Phase == core.Protected
	})
	must(t, err)
	t.Logf("protected after %v", time.Since(began).Round(time.Second))
	waitAnswers(t, c, 200)
	t.Log(order(t, b, "h1", "status", "g1"))
	powerOff(t, b, "h1")
	runsOn(t, b, "h2")
	waitAnswers(t, c, 20)
	checkMemory(t, b)
	verdict(t, c)
	t.Log(order(t, b, "h2", "events", "g1"))
}
