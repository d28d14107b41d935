package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/internal/qemuversion"
)

// emulatorMisfits asks libvirt for the program that the guest runs under. It may be another one than libvirt's own, such as kvm-spice, which is the
// same QEMU: the standby says which version that is.
func emulatorMisfits(c *libvirt.Connect, d *libvirtxml.Domain, version string) ([]string, error) {
	arch, machine, kind, wanted := guestxml.Machine(d).Arch, guestxml.Machine(d).Machine, d.Type, guestxml.Devices(d).Emulator
	own, err := virt.FindEmulator(c, "", arch, "", kind)
	switch {
	case virt.HasCode(err, libvirt.ERR_INVALID_ARG) && kind == "kvm":
		return []string{"it lacks KVM, which the guest uses; load kvm_intel or kvm_amd, or enable virtualization in the firmware setup"}, nil
	case virt.HasCode(err, libvirt.ERR_CONFIG_UNSUPPORTED):
		return []string{fmt.Sprintf("libvirt finds no QEMU for %s there; install the one that the guest uses", arch)}, nil
	case err != nil:
		return nil, err
	}
	if wanted == "" || wanted == own {
		number, err := c.GetVersion()
		if err != nil {
			return nil, fmt.Errorf("get the QEMU version from libvirt: %w", err)
		}
		if err := qemuversion.Check(qemuversion.Format(number), version); err != nil {
			return []string{err.Error()}, nil
		}
	}
	_, err = virt.FindEmulator(c, cmp.Or(wanted, own), arch, machine, kind)
	var why libvirt.Error
	switch {
	case virt.HasCode(err, libvirt.ERR_INVALID_ARG):
		return []string{fmt.Sprintf("QEMU does not support the guest's machine type %s; install the same QEMU package on both hosts", machine)}, nil
	case wanted != own && errors.As(err, &why):
		return []string{fmt.Sprintf("the guest uses %s, which does not work there (%s); install it there, or set the guest's <emulator> to %s (virsh edit) and restart the guest",
			wanted, strings.TrimSpace(why.Message), own)}, nil
	}
	return nil, err
}

// RunsOn is what a guest runs on, as far as a host that it moves to has to know.
type RunsOn struct {
	QEMUVersion string `json:"qemu_version"`
	HostCPU     string `json:"host_cpu,omitempty"` // libvirt's XML of its host's CPU, if the guest has the same
}

// Platform is that of a guest which runs here.
func Platform(ctx context.Context, h *virt.Host, i virt.Info) (on RunsOn, err error) {
	if on.QEMUVersion = i.QEMUVersion; hasHostCPU(i.Domain) {
		on.HostCPU, err = HostCPU(ctx, h)
	}
	return on, err
}

// CheckLiveMigration: QEMU goes on with a guest of an older QEMU, and not of a newer one. It may not notice that the CPU is another one, but the guest would.
func CheckLiveMigration(ctx context.Context, h *virt.Host, text string, on RunsOn) (string, error) {
	d, err := guestxml.Parse(text)
	if err != nil {
		return "", err
	}
	return virt.Query(ctx, h, "compare this host with that of "+d.Name, func(c *libvirt.Connect) (string, error) {
		list, err := emulatorMisfits(c, d, "")
		if err == nil && d.Type == "kvm" {
			var more []string
			more, err = CheckCPU(c, d, on.HostCPU)
			list = append(list, more...)
		}
		if err != nil {
			return "", err
		}
		here, err := c.GetVersion()
		if qemuversion.Newer(on.QEMUVersion, qemuversion.Format(here)) {
			list = append(list, fmt.Sprintf("its QEMU is older than version %s, which the guest runs on", on.QEMUVersion))
		}
		return strings.Join(list, "; "), err
	})
}
