//go:build soak

package testbed

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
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
<cputune><vcpupin vcpu='1' cpuset='0-1'/></cputune>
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

// checkMemory has g1 compare what fillMemory has allocated with what it should contain.
func checkMemory(t *testing.T, b *Bed) {
	t.Helper()
	if m, err := b.Memory(t.Context(), "/checksum"); err != nil || m.Rewritten == 0 {
		t.Fatalf("got memory %+v and error %v, want intact memory that is being rewritten", m, err)
	}
}

func wantText(t *testing.T, what, got string, want ...string) {
	t.Helper()
	for _, part := range want {
		if !strings.Contains(got, part) {
			t.Errorf("%s: got %s, want %q in it", what, got, part)
		}
	}
}

// wantFailure runs a script that must fail, and returns its output.
func wantFailure(t *testing.T, b *Bed, host, script string) string {
	t.Helper()
	return saidOn(t, b, host, "! { "+script+"; } 2>&1")
}

// hostsWithKVM skips a test unless its guests can use KVM, which several RAM blocks require.
// It returns the kind of hosts.
func hostsWithKVM(t *testing.T) lab.Kind {
	t.Helper()
	kind := cmp.Or(lab.Kind(os.Getenv(hostsVariable)), lab.Stock)
	if kind != lab.KVM && Accel() != "kvm" {
		t.Skip("needs HAMGR_TEST_HOSTS=kvm or HAMGR_TEST_ACCEL=kvm")
	}
	return kind
}

// TestMemoryBlocks takes a guest with NUMA cells, huge pages and DIMMs through the life of a protection. A client keeps
// one connection open throughout.
func TestMemoryBlocks(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: hostsWithKVM(t), Config: slowHosts}, 3)
	giveHugePages(t, b, 64)
	g := b.g1(384)
	g.CPUs, g.Disks = 2, []image.Disk{{SizeMiB: 16}}
	startWith(t, b, g, mixedMemory, privateDIMM)
	fillMemory(t, b, 200) // more than any single block has

	t.Log("a host that lacks a pinned CPU or the huge pages is refused")
	const pool = "/sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages"
	for _, c := range []struct{ file, want string }{
		{"/sys/devices/system/cpu/online", "pinned to CPU 1"},
		{pool, "64 huge pages of 2048 KiB"},
	} {
		const inDaemon = `nsenter -m -t "$(systemctl show --value -p MainPID hamgr)" `
		onHost(t, b, "h2", "echo 0 > /run/zero && "+inDaemon+"mount --bind /run/zero "+c.file)
		wantText(t, "protect", wantFailure(t, b, "h1", "hamgr protect g1 --backup h2"), c.want)
		onHost(t, b, "h2", inDaemon+"umount "+c.file)
	}

	c := protect(t, b)
	p := protectedNow(t, b)
	if want := (core.HugePages{Size2M: 64}); p.HugePages != want {
		t.Errorf("got huge pages %+v in the protection, want %+v", p.HugePages, want)
	}
	giveProbe(t, b, "g1")
	t.Log(order(t, b, "h1", "rehearse", "g1", "--timeout", "5m"))
	t.Log(order(t, b, "h1", "backup", "g1", "/var/log/lab/backups"))

	t.Log("a DIMM cannot be added during replication, but with hamgr solo")
	must(t, os.WriteFile(filepath.Join(b.Out, "guest", "dimm.xml"), []byte(privateDIMM), 0o644))
	const attach = "virsh attach-device g1 /opt/hamgr/guest/dimm.xml --live"
	t.Log(wantFailure(t, b, p.Primary, attach))
	waitAnswers(t, c, 20)
	onHost(t, b, p.Primary, "hamgr solo g1 -- "+attach)
	p = protectedAfter(t, b, p.Generation)
	if want := uint64(512 << 20); p.Memory != want {
		t.Errorf("got %d bytes of memory in the protection, want %d", p.Memory, want)
	}

	t.Log("a planned move and a power-off")
	tell(t, b, p.Backup, "failover", "g1")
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

// TestMemoryBlocksPowerOff is the shortest path through TestMemoryBlocks, on hosts that have KVM on any machine.
func TestMemoryBlocksPowerOff(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.KVM}, 3)
	giveHugePages(t, b, 64)
	g := b.g1(384)
	g.CPUs = 2
	startWith(t, b, g, strings.Replace(mixedMemory, "cpuset='0-1'", "cpuset='0'", 1), privateDIMM)
	fillMemory(t, b, 16)
	c := protect(t, b)
	p := protectedNow(t, b)
	t.Logf("protected: %s -> %s", p.Primary, p.Backup)
	powerOff(t, b, p.Primary)
	runsOn(t, b, p.Backup)
	waitAnswers(t, c, 20)
	checkMemory(t, b)
	verdict(t, c)
	t.Log(saidOn(t, b, p.Backup, "virsh qemu-monitor-command g1 --hmp 'info kvm'"))
	blocks := saidOn(t, b, p.Backup, "virsh qemu-monitor-command g1 --hmp info ramblock | tr -s ' '")
	wantText(t, "RAM blocks", blocks, "ram-node0 4 KiB", "ram-node1 2 MiB", "memdimm0 4 KiB")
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

// TestMemoryBlocksWithOlderBackupHost: a host with the previous release is refused for a guest with NUMA cells, and
// still takes an ordinary guest.
func TestMemoryBlocksWithOlderBackupHost(t *testing.T) {
	release, err := Released(t.Context(), "07082d03")
	if err != nil {
		t.Skip(err)
	}
	b := own(t, Options{Hosts: 2, Kind: lab.Stock, Program: release.Program, Config: slowHosts}, 2)
	installNext(t, b)
	onHost(t, b, "h1", "systemctl restart hamgr")
	_, err = b.WaitStatus(t.Context(), "h1", time.Minute, "h1 upgraded", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		return upgraded(s, "h1")
	})
	must(t, err)
	g := b.g1(128)
	g.Cell = true
	startWith(t, b, g, "", "")
	wantText(t, "protect", wantFailure(t, b, "h1", "hamgr protect g1"), "h2", "upgrade hamgr")
	startWith(t, b, b.g1(128), "", "")
	c := protect(t, b)
	p := protectedNow(t, b)
	kill(t, b, p.Primary, qemuG1)
	protectedAfter(t, b, p.Generation)
	waitAnswers(t, c, 20)
	verdict(t, c)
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

// fillDebian brings the DIMM online, and writes random data into the memory of each cell. Movable memory is used first,
// so a part of the data is in the DIMM.
const fillDebian = `for m in /sys/devices/system/memory/memory*/state; do
  grep -q offline $m && echo online_movable > $m
done
for cpu in 0 1; do taskset -c $cpu head -c 16M /dev/urandom > /dev/shm/data$cpu; done
grep MemTotal /sys/devices/system/node/node*/meminfo`

// TestDebianGuestMemory: guests that virt-install has made with NUMA cells or huge pages survive a power-off with an
// open SSH session. With HAMGR_TEST_HOSTS=kvm they are guests of KVM, which takes much longer.
func TestDebianGuestMemory(t *testing.T) {
	for _, c := range []struct {
		name, options string
		hugePages     int
		blocks        []string
	}{
		{
			name: "cells and a DIMM",
			options: "--memory 384,hotplugmemorymax=2048,hotplugmemoryslots=4 " +
				"--cpu cell0.cpus=0,cell0.memory=196608,cell1.cpus=1,cell1.memory=196608 " +
				"--memdev dimm,target.size=128,target.node=1",
			blocks: []string{"ram-node0 4 KiB", "ram-node1 4 KiB", "memdimm0 4 KiB"},
		},
		{
			name:      "huge pages",
			options:   "--memory 512 --memorybacking hugepages=on",
			hugePages: 256,
			blocks:    []string{guestxml.MainRAM + " 2 MiB"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			kind := cmp.Or(lab.Kind(os.Getenv(hostsVariable)), lab.Stock)
			if len(c.blocks) > 1 {
				kind = hostsWithKVM(t)
			}
			b := own(t, Options{Hosts: 3, Kind: kind, Debian: true, Config: slowHosts}, 3)
			if c.hugePages > 0 {
				giveHugePages(t, b, c.hugePages)
			}
			onHost(t, b, "h1", "cp "+lab.DebianDisk+" /var/lib/libvirt/images/ && "+virtInstall+" --vcpus 2 "+c.options)
			t.Log(saidOn(t, b, "h1", "virsh dumpxml debian | head -1"))
			host := debianOutlivesHost(t, b)
			blocks := saidOn(t, b, host, "virsh qemu-monitor-command debian --hmp info ramblock | tr -s ' '")
			wantText(t, "RAM blocks", blocks, c.blocks...)
		})
	}
}

// debianOutlivesHost protects the Debian guest once it has booted, and powers its host off. It returns the new host.
func debianOutlivesHost(t *testing.T, b *Bed) string {
	t.Helper()
	ctx := t.Context()
	booted := b.waitSSH(ctx, "true")
	for try := time.Duration(1); booted != nil && try < 2*b.patience; try++ { // A busy machine needs longer.
		booted = b.waitSSH(ctx, "true")
	}
	must(t, booted)
	session, err := b.talk(ctx, slices.Concat(ssh[:1], []string{"-o", "ConnectTimeout=600"}, ssh[1:], []string{"sh"})...)
	must(t, err)
	ask := func(script string) string {
		t.Helper()
		answer, err := session.ask("{ " + script + "\n} 2>&1 | tr -s ' \\n' ' '; echo")
		must(t, err)
		return answer
	}
	t.Log("booted:", ask(fillDebian))
	const checksums = "cksum /dev/shm/data*"
	before := ask(checksums)

	tell(t, b, "h1", "protect", "debian", "--wait=false")
	p, err := b.debianProtected(ctx, "")
	must(t, err)
	t.Logf("protected: %s -> %s", p.Primary, p.Backup)
	ask("echo written while protected > /dev/shm/note")
	powerOff(t, b, p.Primary)
	wantText(t, "note", ask("cat /dev/shm/note"), "written while protected")
	if got := ask(checksums); got != before {
		t.Errorf("got checksums %q after the failover, want %q", got, before)
	}
	t.Log("the session has survived:", before)
	p, err = b.debianProtected(ctx, p.Primary)
	must(t, err)
	t.Logf("protected again: %s -> %s", p.Primary, p.Backup)
	must(t, session.close())
	return p.Primary
}
