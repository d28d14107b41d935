//go:build soak

package preflight

import (
	"slices"
	"testing"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/lab/labtest"
)

// TestPartialCheckCombinesQEMUAndThePhysicalCPU requires a feature that only QEMU's emulator has, together with one
// that only a physical CPU has.
func TestPartialCheckCombinesQEMUAndThePhysicalCPU(t *testing.T) {
	if !labtest.On(lab.Stock) {
		t.Setenv(labtest.Only, "^"+t.Name()+"$")
		labtest.Run(t, lab.Stock)
		return
	}
	const emulated, neither = "3dnow", "avx512er"
	h, err := virt.Open(t.Context(), "qemu:///system")
	check.Must(t, err)
	defer h.Close()
	d, err := guestxml.Parse(`<domain type='qemu'><os><type arch='x86_64' machine='pc'>hvm</type></os></domain>`)
	check.Must(t, err)
	accepts := func(mode string, features ...string) bool {
		cpu := libvirtxml.DomainCPU{Check: mode, Model: &libvirtxml.DomainCPUModel{Value: "kvm64"}}
		for _, name := range features {
			cpu.Features = append(cpu.Features, libvirtxml.DomainCPUFeature{Policy: "require", Name: name})
		}
		problem, err := virt.Query(t.Context(), h, "compare", func(c *libvirt.Connect) (string, error) {
			return compareCPU(c, d, cpu)
		})
		check.Must(t, err)
		return problem == ""
	}

	candidates := []string{"pcid", "tsc-deadline", "tsc_adjust", "osvw"}
	i := slices.IndexFunc(candidates, func(f string) bool { return !accepts("full", f) && accepts("partial", f) })
	if i < 0 {
		t.Fatalf("none of %v is a feature that only the physical CPU has", candidates)
	}
	physical := candidates[i]
	if !accepts("partial", emulated, physical) {
		t.Errorf("%s and %s are rejected together, although the host has each of them", emulated, physical)
	}
	if accepts("partial", emulated, physical, neither) {
		t.Errorf("%s is accepted, although the host lacks it", neither)
	}
}
