package testbed

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage/wire"
)

// moveAndCompareMemory moves g1 to its backup host while it is suspended, and compares all of its memory before and
// after. Every page on the new host has come through the initial sync and the delta-encoded checkpoints.
func moveAndCompareMemory(t *testing.T, b *Bed) {
	t.Helper()
	p := protectedNow(t, b)
	// Checkpoints of whole pages would be larger than the pages themselves.
	await(t, b, "checkpoints of g1 that are delta-encoded", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		if g == nil || g.Stats == nil {
			return false
		}
		return g.Stats.Epochs >= 20 && g.Stats.BytesSent < (g.Stats.Pages-g.Stats.ZeroPages)*wire.PageSize
	})
	until(t, b, func() error { // libvirt ignores the command if it arrives during a checkpoint.
		p = protectedNow(t, b)
		if p.Suspended {
			return nil
		}
		_, err := b.Host(p.Primary).Exec(t.Context(), "virsh", "-q", "suspend", "g1")
		return errors.Join(errors.New("g1 is not suspended"), err)
	})
	want := dumpMemory(t, b, p.Primary)
	order(t, b, b.awake(t), "failover", "g1", "--yes") // It gets no replica while it is suspended.
	moved := await(t, b, "g1 on another host", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary != p.Primary && g.Phase != core.Recovering
	}).Protections[0]
	got := dumpMemory(t, b, moved.Primary)
	onHost(t, b, moved.Primary, "virsh -q resume g1")

	if len(got) != len(want) {
		t.Fatalf("got %d bytes of memory, want %d", len(got), len(want))
	}
	allowed := 1 // An emulating QEMU occasionally misses a write to one page before the first checkpoint.
	if strings.Contains(saidOn(t, b, moved.Primary, "virsh dumpxml g1"), "<domain type='kvm'") {
		allowed = 0
		if at, ok := rewrittenWallClock(want, got); ok {
			t.Logf("KVM has rewritten the wall clock at %#x from %x to %x",
				at, want[at:at+wallClockSize], got[at:at+wallClockSize])
			copy(want[at:at+wallClockSize], got[at:])
		}
	}
	different := differentPages(want, got)
	t.Logf("%d of %d pages differ after %d checkpoints", len(different), len(want)/wire.PageSize, p.Stats.Epochs)
	if len(different) > allowed {
		t.Errorf("got %d different pages, want at most %d:\n%s",
			len(different), allowed, strings.Join(different[:min(len(different), 10)], "\n"))
	}
}

// differentPages describes the first difference in each page of two memories of the same size.
func differentPages(want, got []byte) []string {
	var list []string
	for page := 0; page < len(want); page += wire.PageSize {
		end := page + wire.PageSize
		if bytes.Equal(want[page:end], got[page:end]) {
			continue
		}
		at := page
		for want[at] == got[at] {
			at++
		}
		end = min(end, at+32)
		list = append(list, fmt.Sprintf("%#x: got %x, want %x", at, got[at:end], want[at:end]))
	}
	return list
}

// wallClockSize is the size of KVM's pvclock_wall_clock, which has three 32-bit fields: a version, and the seconds and
// nanoseconds of the guest's boot time.
const wallClockSize = 12

// rewrittenWallClock finds the record that KVM updates in a guest's memory whenever QEMU loads the guest's registers,
// also without hamgr. Each update adds 2 to the version.
func rewrittenWallClock(before, after []byte) (at int, found bool) {
	isRecent := func(field []byte) bool {
		return time.Since(time.Unix(int64(binary.LittleEndian.Uint32(field)), 0)).Abs() < 24*time.Hour
	}
	for ; at+wallClockSize <= len(before); at += 4 {
		added := binary.LittleEndian.Uint32(after[at:]) - binary.LittleEndian.Uint32(before[at:])
		if added > 0 && added%2 == 0 && isRecent(before[at+4:]) && isRecent(after[at+4:]) {
			return at, true
		}
	}
	return 0, false
}

// dumpMemory returns the physical memory of g1, which must be paused.
func dumpMemory(t *testing.T, b *Bed, host string) []byte {
	t.Helper()
	var kib int
	_, err := fmt.Sscan(saidOn(t, b, host, "virsh dominfo g1 | awk '/^Max memory/ {print $3}'"), &kib)
	must(t, err)
	// AppArmor lets QEMU write only to its own directory.
	const dump = `file=/var/lib/libvirt/qemu/domain-$(virsh -q domid g1)-g1/memory
virsh qemu-monitor-command g1 '{"execute": "pmemsave",
	"arguments": {"val": 0, "size": %d, "filename": "'$file'"}}'
cat $file > /var/log/lab/memory; rm -f $file`
	answer := saidOn(t, b, host, fmt.Sprintf(dump, kib<<10))
	file := filepath.Join(b.Out, "logs", host, "memory")
	defer os.Remove(file)
	memory, err := os.ReadFile(file)
	must(t, err)
	if len(memory) == 0 || len(memory) != kib<<10 {
		t.Fatalf("got %d bytes of memory from %s, want %d KiB: %s", len(memory), host, kib, strings.TrimSpace(answer))
	}
	return memory
}
