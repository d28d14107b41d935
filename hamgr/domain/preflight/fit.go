package preflight

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// secretMisfits: the state of a TPM may be encrypted, with a secret that libvirt has to have on each host.
func secretMisfits(c *libvirt.Connect, d *libvirtxml.Domain) ([]string, error) {
	t := guestxml.EmulatedTPM(d)
	if t == nil || t.Encryption == nil {
		return nil, nil
	}
	s, err := c.LookupSecretByUUIDString(t.Encryption.Secret)
	if err == nil {
		_, err = s.GetValue(0) // it may have none since the host has booted
		s.Free()
	}
	if !virt.HasCode(err, libvirt.ERR_NO_SECRET) && !virt.HasCode(err, libvirt.ERR_NO_SUPPORT) { // a private one tells nobody what it is
		return nil, nil
	}
	return []string{fmt.Sprintf("its libvirt lacks the secret %s, which encrypts the guest's TPM; define it there with the same value (virsh secret-define, virsh secret-set-value)",
		t.Encryption.Secret)}, nil
}

// Needs is apiv1.Needs, as this package makes and compares them.
type Needs = apiv1.Needs

// NeedsOf are those of a guest that runs here. Its disks on shared storage get overlays, unless they are to be copied.
func NeedsOf(ctx context.Context, h *virt.Host, i virt.Info, copyShared bool) (n Needs, err error) {
	if busy, err := jobs(ctx, h, i); err != nil || len(busy) > 0 { // such as a backup
		return n, cmp.Or(err, errors.New(strings.Join(busy, "; ")))
	}
	n = Needs{XML: i.XML, QEMUVersion: i.QEMUVersion, AwaitsTrial: true}
	if n.Disks, err = image.Disks(ctx, h, i); err != nil {
		return n, err
	}
	for at, d := range n.Disks {
		if !copyShared {
			d = d.Overlaid()
		}
		if n.Disks[at] = d; d.Backing != nil {
			if err := image.FillInode(ctx, d.Backing); err != nil {
				return n, err
			}
		}
	}
	if n.Files, err = contents(ctx, h, i); err != nil {
		return n, err
	}
	n.Blocks = RAMBlocks(ctx, h, i.Name)
	describeMemory(&n, i.Domain)
	if n.Around, err = hostSetup(ctx, h, i.Domain); err != nil {
		return n, err
	}
	if hasHostCPU(i.Domain) {
		n.HostCPU, err = HostCPU(ctx, h)
	}
	return n, err
}

// hasHostCPU says that a guest has the CPU of its host, whichever that is. Under emulation QEMU decides.
func hasHostCPU(d *libvirtxml.Domain) bool {
	return d.Type == "kvm" && d.CPU != nil && (d.CPU.Mode == "host-passthrough" || d.CPU.Mode == "maximum")
}

// CheckHost are the reasons why this host cannot take a guest, each with what to do. Nothing is run that the
// guest's XML names: it comes from another host.
func CheckHost(ctx context.Context, h *virt.Host, n Needs) ([]string, error) {
	d, err := guestxml.Parse(n.XML)
	if err != nil {
		return nil, err
	}
	list, err := virt.Query(ctx, h, "compare this host with what "+d.Name+" needs", func(c *libvirt.Connect) ([]string, error) {
		list, err := emulatorMisfits(c, d, n.QEMUVersion)
		if err == nil && len(list) == 0 && d.Type == "kvm" { // under emulation the CPU is QEMU's own
			list, err = CheckCPU(c, d, n.HostCPU)
		}
		for _, misfits := range []func(*libvirt.Connect, *libvirtxml.Domain) ([]string, error){attachMisfits, neighbourMisfits, secretMisfits} {
			var found []string
			if err == nil {
				found, err = misfits(c, d)
			}
			list = append(list, found...)
		}
		return list, err
	})
	if err != nil {
		return list, err
	}
	lacking, err := virt.Bounded(ctx, "check the disks of "+d.Name, func() ([]string, error) {
		return slices.Concat(tpmMisfits(d), ownFilesMisfits(ownFiles), backingMisfits(n.Disks),
			pinningProblems(virt.Sysfs, d, n.PinnedCPUs)), nil
	})
	if list = append(list, lacking...); err != nil {
		return list, err
	}
	differ, err := fileMisfits(ctx, h, d, n)
	return append(list, differ...), err
}

// CheckCPU says what the guest's CPU can do that this host's cannot. Info.XML of a guest that runs has written
// out what host-model stands for. With host-passthrough the CPU is the host's own.
func CheckCPU(c *libvirt.Connect, d *libvirtxml.Domain, hostCPU string) ([]string, error) {
	if d.CPU == nil || d.OS == nil || d.OS.Type == nil {
		return nil, nil
	}
	if hasHostCPU(d) {
		if hostCPU == "" { // the guest is to be started anew
			return nil, nil
		}
		same, err := c.CompareCPU(hostCPU, 0)
		if err == nil && same != libvirt.CPU_COMPARE_IDENTICAL {
			return []string{fmt.Sprintf("the guest uses its host's CPU model (%s), and this host has a different one; choose a CPU model that all hosts support", d.CPU.Mode)}, nil
		}
		return nil, err
	}
	text, err := xml.Marshal(d.CPU)
	if err != nil {
		return nil, err
	}
	_, err = c.CompareHypervisorCPU("", d.OS.Type.Arch, d.OS.Type.Machine, d.Type, string(text), libvirt.CONNECT_COMPARE_CPU_FAIL_INCOMPATIBLE)
	if why, ok := errors.AsType[libvirt.Error](err); ok && why.Code == libvirt.ERR_CPU_INCOMPATIBLE {
		return []string{fmt.Sprintf("its CPU lacks features that the guest uses (%s); choose a CPU model that all hosts support", why.Message)}, nil
	}
	return nil, err
}

// tpmMisfits: libvirt starts a program for each emulated TPM.
func tpmMisfits(d *libvirtxml.Domain) []string {
	if len(guestxml.Devices(d).TPMs) == 0 {
		return nil
	}
	for _, program := range []string{"swtpm", "swtpm_setup"} {
		if _, err := exec.LookPath(program); err != nil {
			return []string{program + " is missing, but the guest's TPM needs it; install the packages swtpm and swtpm-tools"}
		}
	}
	return nil
}

// HostCPU is what libvirt says of this host's CPU.
func HostCPU(ctx context.Context, h *virt.Host) (string, error) {
	return virt.Query(ctx, h, "get the host's CPU model", func(c *libvirt.Connect) (string, error) {
		caps, err := virt.Capabilities(c)
		if err != nil {
			return "", err
		}
		cpu, err := xml.Marshal(caps.Host.CPU)
		return string(cpu), err
	})
}
