package domain

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"
)

// Needs is client.Needs, as this package makes and compares them.
type Needs = client.Needs

// Needs are those of a guest that runs here. Its disks on shared storage get overlays, unless they are to be copied.
func (h *Host) Needs(ctx context.Context, i Info, copyShared bool) (n Needs, err error) {
	if busy, err := h.jobs(ctx, i); err != nil || len(busy) > 0 { // such as a backup
		return n, cmp.Or(err, errors.New(strings.Join(busy, "; ")))
	}
	n = Needs{XML: i.XML, QEMUVersion: i.QEMUVersion}
	if n.Disks, err = h.Disks(ctx, i); err != nil {
		return n, err
	}
	for at, d := range n.Disks {
		if !copyShared {
			d = d.Overlaid()
		}
		if n.Disks[at] = d; d.Backing != nil {
			if err := stat(ctx, d.Backing); err != nil {
				return n, err
			}
		}
	}
	if n.Files, err = h.contents(ctx, i); err != nil {
		return n, err
	}
	n.Blocks = h.blocksOf(ctx, i.Name)
	if n.Around, err = h.hostSetup(ctx, i.Domain); err != nil {
		return n, err
	}
	if hasHostCPU(i.Domain) {
		n.HostCPU, err = h.cpu(ctx)
	}
	return n, err
}

// hasHostCPU says that a guest has the CPU of its host, whichever that is. Under emulation QEMU decides.
func hasHostCPU(d *libvirtxml.Domain) bool {
	return d.Type == "kvm" && d.CPU != nil && (d.CPU.Mode == "host-passthrough" || d.CPU.Mode == "maximum")
}

// Misfits are the reasons why this host cannot take a guest, each with what to do. Nothing is run that the
// guest's XML names: it comes from another host.
func (h *Host) Misfits(ctx context.Context, n Needs) ([]string, error) {
	d, err := guestxml.Parse(n.XML)
	if err != nil {
		return nil, err
	}
	list, err := look(ctx, h, "compare this host with what "+d.Name+" needs", func(c *libvirt.Connect) ([]string, error) {
		list, err := emulatorMisfits(c, d, n.QEMUVersion)
		if err == nil && len(list) == 0 && d.Type == "kvm" { // under emulation the CPU is QEMU's own
			list, err = cpuMisfits(c, d, n.HostCPU)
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
	lacking, err := bounded(ctx, "check the disks of "+d.Name, func() ([]string, error) {
		return slices.Concat(tpmMisfits(d), ownFilesMisfits(ownFiles), backingMisfits(n.Disks)), nil
	})
	if list = append(list, lacking...); err != nil {
		return list, err
	}
	differ, err := h.fileMisfits(ctx, d, n)
	return append(list, differ...), err
}

// emulatorMisfits asks libvirt for the program that the guest runs under. It may be another one than libvirt's own, such as kvm-spice, which is the
// same QEMU: the standby says which version that is.
func emulatorMisfits(c *libvirt.Connect, d *libvirtxml.Domain, version string) ([]string, error) {
	arch, machine, kind, wanted := guestxml.Machine(d).Arch, guestxml.Machine(d).Machine, d.Type, guestxml.Devices(d).Emulator
	own, err := emulator(c, "", arch, "", kind)
	switch {
	case hasCode(err, libvirt.ERR_INVALID_ARG) && kind == "kvm":
		return []string{"it lacks KVM, which the guest uses; load kvm_intel or kvm_amd, or enable virtualization in the firmware setup"}, nil
	case hasCode(err, libvirt.ERR_CONFIG_UNSUPPORTED):
		return []string{fmt.Sprintf("libvirt finds no QEMU for %s there; install the one that the guest uses", arch)}, nil
	case err != nil:
		return nil, err
	}
	if wanted == "" || wanted == own {
		number, err := c.GetVersion()
		if err != nil {
			return nil, fmt.Errorf("get the QEMU version from libvirt: %w", err)
		}
		if v := fmt.Sprintf("%d.%d.%d", number/1e6, number/1e3%1e3, number%1e3); version != "" && v != version {
			return []string{otherVersion(v, version)}, nil
		}
	}
	_, err = emulator(c, cmp.Or(wanted, own), arch, machine, kind)
	var why libvirt.Error
	switch {
	case hasCode(err, libvirt.ERR_INVALID_ARG):
		return []string{fmt.Sprintf("QEMU does not support the guest's machine type %s; install the same QEMU package on both hosts", machine)}, nil
	case wanted != own && errors.As(err, &why):
		return []string{fmt.Sprintf("the guest uses %s, which does not work there (%s); install it there, or set the guest's <emulator> to %s (virsh edit) and restart the guest",
			wanted, strings.TrimSpace(why.Message), own)}, nil
	}
	return nil, err
}

func otherVersion(here, guest string) string {
	return fmt.Sprintf("QEMU is version %s, but the guest runs on %s; install the same version on both hosts, and restart the guest if it predates the upgrade", here, guest)
}

// cpuMisfits says what the guest's CPU can do that this host's cannot. Info.XML of a guest that runs has written
// out what host-model stands for. With host-passthrough the CPU is the host's own.
func cpuMisfits(c *libvirt.Connect, d *libvirtxml.Domain, hostCPU string) ([]string, error) {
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

// cpu is what libvirt says of this host's CPU.
func (h *Host) cpu(ctx context.Context) (string, error) {
	return look(ctx, h, "get the host's CPU model", func(c *libvirt.Connect) (string, error) {
		caps, err := capabilities(c)
		if err != nil {
			return "", err
		}
		cpu, err := xml.Marshal(caps.Host.CPU)
		return string(cpu), err
	})
}

func capabilities(c *libvirt.Connect) (caps libvirtxml.Caps, err error) {
	text, err := c.GetCapabilities()
	if err == nil {
		err = caps.Unmarshal(text)
	}
	if err != nil {
		err = fmt.Errorf("libvirt's capabilities: %w", err)
	}
	return caps, err
}

// emulator is the program that libvirt runs for guests of a kind and a machine type, or path if it can run
// them. Errors: libvirt's ERR_INVALID_ARG if there is none.
func emulator(c *libvirt.Connect, path, arch, machine, kind string) (string, error) {
	text, err := c.GetDomainCapabilities(path, arch, machine, kind, 0)
	if err != nil {
		return "", fmt.Errorf("libvirt has no emulator for guests of type %s: %w", kind, err)
	}
	var caps libvirtxml.DomainCaps
	if err := caps.Unmarshal(text); err != nil {
		return "", fmt.Errorf("libvirt's capabilities: %w", err)
	}
	return caps.Path, nil
}

// QEMU takes a guest's state only where each block of memory has the size that it had. Those of firmware and of the boot programs of network cards
// are as large as their files, which come with packages of their own (ovmf, seabios, ipxe-qemu).

// memoryBlock is how large a block is, and may become.
type memoryBlock struct{ used, most uint64 }

// blockLine is one of QEMU's table: name, size of its pages, offset, size used, size at most.
var blockLine = regexp.MustCompile(`^\s*(\S+)\s+\d+ \S+\s+0x[0-9a-f]+ 0x([0-9a-f]+) 0x([0-9a-f]+)`)

// blocks asks QEMU for all of a domain's memory, by name. A QEMU that has another table for people has no blocks.
func (h *Host) blocks(ctx context.Context, name string) (map[string]memoryBlock, error) {
	var table struct {
		Text string `json:"human-readable-text"`
	}
	if err := h.Monitor(name).Execute(ctx, "x-query-ramblock", nil, &table); err != nil {
		return nil, err
	}
	return parseBlocks(table.Text), nil
}

func parseBlocks(table string) map[string]memoryBlock {
	all := map[string]memoryBlock{}
	for line := range strings.Lines(table) {
		if found := blockLine.FindStringSubmatch(line); found != nil {
			used, _ := strconv.ParseUint(found[2], 16, 64)
			most, _ := strconv.ParseUint(found[3], 16, 64)
			all[found[1]] = memoryBlock{used, most}
		}
	}
	return all
}

// Takes says why QEMU could not load a guest with these blocks into the standby. It does not say so before the guest is to run there.
func (s *Standby) Takes(ctx context.Context, guest []client.Block) error {
	here, err := s.host.blocks(ctx, s.Name)
	if err != nil || len(here) == 0 { // it is not known
		return nil
	}
	return compareBlocks(guest, here)
}

func compareBlocks(guest []client.Block, here map[string]memoryBlock) error {
	for _, b := range guest {
		is, ok := here[b.Name]
		if grows := is.used < is.most; ok && (b.Size == is.used || grows && b.Size <= is.most) {
			continue
		}
		return fmt.Errorf("QEMU allocates %d KiB for %s, but the guest has %d KiB; install the same QEMU and firmware packages (such as ovmf, seabios, ipxe-qemu) on both hosts, and restart the guest if it predates the upgrade", is.used>>10, b.Name, b.Size>>10)
	}
	return nil
}

// blocksOf are a running guest's, as its checkpoints have them.
func (h *Host) blocksOf(ctx context.Context, name string) (list []client.Block) {
	all, _ := h.blocks(ctx, name) // without them its first copy will tell
	for name, b := range all {
		list = append(list, client.Block{Name: name, Size: b.used})
	}
	slices.SortFunc(list, func(a, b client.Block) int { return strings.Compare(a.Name, b.Name) })
	return list
}
