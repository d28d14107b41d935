package steer

import (
	"net/netip"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// TestOlderKernels imitates the strict verifier of Linux before 6.3, which rejects programs that may read uninitialised
// stack memory. Newer kernels are as strict with a process that lacks CAP_PERFMON. In Linux 7.3, memory that a helper
// has written then does not count as initialised.
func TestOlderKernels(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root: BPF programs")
	}
	runtime.LockOSThread() // never unlocked, so the thread exits with its reduced capabilities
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
