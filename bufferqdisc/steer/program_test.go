package steer

import (
	"net/netip"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// TestOlderKernels: Linux before 6.3 takes no program that may read what it has not written to its stack. Newer ones are as strict with a process
// that may not look into the kernel (CAP_PERFMON). For Linux 7.3, what a helper has written does not count there.
func TestOlderKernels(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: BPF programs")
	}
	runtime.LockOSThread() // never unlocked: the thread ends without its rights
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var rights [2]unix.CapUserData
	must(t, unix.Capget(&header, &rights[0]))
	for _, c := range []int{unix.CAP_PERFMON, unix.CAP_SYS_ADMIN} {
		rights[c/32].Effective &^= 1 << (c % 32)
	}
	must(t, unix.Capset(&header, &rights[0]))
	for _, own := range [][]netip.Addr{nil, {netip.MustParseAddr(own), netip.MustParseAddr(own6)}} {
		for _, divided := range []bool{false, true} {
			for _, byClient := range []bool{false, true} {
				watch(t, func(s *attachment) { s.Own, s.Divided, s.ByClient = own, divided, byClient })
			}
		}
	}
}
