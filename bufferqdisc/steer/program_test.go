package steer

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"runtime"
	"testing"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	hosts "github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/lab/labtest"
)

func TestMain(m *testing.M) {
	hosts.Init()
	os.Exit(m.Run())
}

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
	loadEveryVariant(t, func(_ programs, err error) {
		if errors.Is(err, unix.E2BIG) && !labtest.On(hosts.UML) {
			t.Log("the verifier gave up without finding a fault; TestOlderKernelsInLab completes the check")
			return
		}
		must(t, err)
	})
}

// TestOlderKernelsInLab repeats the check on the lab's kernel, which must complete it. Without CAP_PERFMON, the verifier
// also follows speculative paths, and that of Linux 6.18 reaches its limit there. The daemon has the capability.
func TestOlderKernelsInLab(t *testing.T) {
	t.Setenv(labtest.Only, "^TestOlderKernels$")
	labtest.Run(t, hosts.UML)
}

func TestProgramsAreFarFromTheVerifiersLimit(t *testing.T) {
	const limit = 1_000_000
	check.NeedRoot(t)
	loadEveryVariant(t, func(p programs, err error) {
		must(t, err)
		for _, program := range []*ebpf.Program{p.ToGuest, p.FromGuest} {
			info, err := program.Info()
			must(t, err)
			if count, _ := info.VerifiedInstructions(); count > limit/4 { // Linux before 5.16 reports no count.
				t.Errorf("the verifier has checked %d instructions of %s, and its limit is %d", count, info.Name, limit)
			}
		}
	})
}

func loadEveryVariant(t *testing.T, loaded func(programs, error)) {
	m, err := newMaps(8192)
	must(t, err)
	defer m.close()
	a := attachment{
		Guest: Guest{Host: 9}, NIC: NIC{MAC: mac(0), Members: []net.HardwareAddr{mac(0), mac(1), mac(2)}},
		maps: m, tap: 7, bridge: bridgeIndex,
	}
	for _, a.Own = range [][]netip.Addr{nil, {netip.MustParseAddr(own), netip.MustParseAddr(own6)}} {
		for _, a.Divided = range []bool{false, true} {
			for _, a.ByClient = range []bool{false, true} {
				p, err := load(a)
				loaded(p, err)
				p.Close()
			}
		}
	}
}
