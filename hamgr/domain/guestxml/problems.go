package guestxml

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// Problems returns the reasons in a guest's definition why it cannot be checkpointed, each with a remedy. Elements that
// this program does not know are not refused: the standby gets them unchanged, and QEMU reports what it cannot migrate.
func Problems(d *libvirtxml.Domain) []string {
	if d == nil {
		return nil
	}
	return slices.Concat(typeProblems(d), machineProblems(d), memoryProblems(d), cpuProblems(d),
		DiskProblems(d), nicProblems(d), deviceProblems(d))
}

// BootProblems returns the reasons why a guest cannot be protected in mode restart. Either it cannot boot on another
// host from copies of its disks, or it has output that hamgr cannot buffer.
func BootProblems(d *libvirtxml.Domain) []string {
	if d == nil {
		return nil
	}
	diskless := found(problem{len(WritableDisks(d)) == 0,
		"it has no writable disk, so there is nothing to replicate in this mode; protect it in another mode"})
	return slices.Concat(typeProblems(d), DiskProblems(d), nicProblems(d), externalStateProblems(d),
		customTPMProblems(d), diskless)
}

// problem is a condition that prevents protection, and the message to report if it applies.
type problem struct {
	applies bool
	text    string
}

// found returns the messages of the problems that apply.
func found(all ...problem) (list []string) {
	for _, p := range all {
		if p.applies {
			list = append(list, p.text)
		}
	}
	return list
}

// VSockProblems refuses a vsock device. It is not part of Problems, so that guests with a vsock that were protected by
// an earlier release stay protected. Mode restart accepts the device: its peers are on the guest's host, and a reboot
// ends all connections to them.
func VSockProblems(d *libvirtxml.Domain) []string {
	return found(problem{Devices(d).VSock != nil,
		"it has a vsock device, whose output hamgr cannot buffer; " +
			"remove <vsock> (hamgr tune does, unless it has a fixed address), or use --mode restart"})
}

// Unheld returns a warning for each kind of port that sends output to the network without passing a tap device. Local
// sockets, such as the guest agent's, are harmless, because their peers fail together with the host.
func Unheld(d *libvirtxml.Domain) (list []string) {
	for _, p := range Ports(d) {
		if p.Name != "" && (p.To.TCP != nil || p.To.UDP != nil) {
			list = append(list, "output to its "+p.Name+" is not buffered, so a failover can roll back "+
				"what was already sent: connect the port to a pty or a file if this matters")
		}
	}
	return slices.Compact(list)
}

func typeProblems(d *libvirtxml.Domain) []string {
	return found(problem{!slices.Contains([]string{"kvm", "qemu", ""}, d.Type),
		fmt.Sprintf("its domain type is %s; hamgr supports kvm and qemu", d.Type)})
}

func machineProblems(d *libvirtxml.Domain) []string {
	m := Machine(d)
	return found(
		problem{!slices.Contains([]string{"x86_64", "i686", ""}, m.Arch),
			fmt.Sprintf("its architecture is %s; hamgr supports x86_64", m.Arch)},
		problem{strings.HasPrefix(m.Machine, "microvm"), "its machine type is microvm; use pc or q35"},
		problem{d.LaunchSecurity != nil,
			"its memory is encrypted, so it cannot be replicated; remove <launchSecurity>"},
	)
}

// memoryProblems refuses the memory devices other than DIMMs. virtio-mem needs its own migration protocol, and the
// others keep their contents outside of QEMU.
//
// It also refuses an emulated guest with several RAM blocks. After each checkpoint, QEMU must reset the emulated CPUs'
// TLBs to see further writes, but physical_memory_sync_dirty_bitmap resets only the entries of the first block. The
// replica would miss writes to the other blocks. KVM does not use these TLBs.
func memoryProblems(d *libvirtxml.Domain) (list []string) {
	if d.Type == "qemu" && len(Cells(d))+len(Devices(d).Memorydevs) > 1 {
		list = append(list, "it is emulated and has several NUMA cells or DIMMs, "+
			"in which QEMU's checkpoints miss writes; run it with KVM")
	}
	for _, m := range Devices(d).Memorydevs {
		if m.Model != "dimm" {
			list = append(list, "it has a memory device of model "+m.Model+
				", which cannot be checkpointed; replace it with <memory model='dimm'> or a disk")
		}
	}
	return slices.Compact(list)
}

func cpuProblems(d *libvirtxml.Domain) []string {
	cpu := valueOrZero(d.CPU)
	invariantTSC := slices.ContainsFunc(cpu.Features, func(f libvirtxml.DomainCPUFeature) bool {
		return f.Name == "invtsc" && f.Policy != "disable" && f.Policy != "forbid"
	})
	return found(
		problem{cpu.Migratable == "off", "its CPU is not migratable; remove migratable='off'"},
		problem{invariantTSC && !hasTSCFrequency(d),
			"its CPU has invtsc, which does not survive a move to another host; " +
				"disable the feature, or set a frequency for the tsc timer"},
	)
}

func hasTSCFrequency(d *libvirtxml.Domain) bool {
	return slices.ContainsFunc(valueOrZero(d.Clock).Timer, func(t libvirtxml.DomainTimer) bool {
		return t.Name == "tsc" && t.Frequency != 0
	})
}

// DiskProblems returns the reasons why a guest's disks cannot be replicated. Read-only disks need no replica: they must
// exist on the backup host, or else the standby does not start.
func DiskProblems(d *libvirtxml.Domain) (list []string) {
	for _, disk := range Devices(d).Disks {
		if disk.Target != nil && isVhostDisk(valueOrZero(disk.Source)) {
			list = append(list, "disk "+disk.Target.Dev+
				" is served by another process (vhost-user or vDPA), whose state cannot be checkpointed; detach it")
		}
	}
	for _, disk := range WritableDisks(d) {
		if why := whyNotReplicable(disk); why != "" {
			list = append(list, "disk "+disk.Target.Dev+" "+why)
		}
	}
	return list
}

func isVhostDisk(s libvirtxml.DomainDiskSource) bool { return s.VHostUser != nil || s.VHostVDPA != nil }

// whyNotReplicable returns the reason why hamgr cannot replicate a writable disk, or "" if it can.
func whyNotReplicable(disk *libvirtxml.DomainDisk) string {
	s := disk.Source
	isImage := s.File != nil || s.Network != nil || s.Block != nil || s.Volume != nil
	switch {
	case disk.Shareable != nil:
		return "is shared with other guests (shareable), whose writes cannot be checkpointed; detach it"
	case disk.Device == "lun":
		return "passes SCSI commands to a device (lun), which hamgr cannot replicate; use device='disk'"
	case disk.Device == "floppy":
		return "is a writable floppy disk; eject it or make it read-only"
	case disk.Transient != nil:
		return "is transient, but its replica would not be; remove <transient/>"
	case disk.Encryption != nil || s.Encryption != nil:
		return "is encrypted by QEMU, but its replica would not be; encrypt it inside the guest instead"
	case slices.ContainsFunc(Chain(disk), func(s *libvirtxml.DomainDiskSource) bool { return s.Encryption != nil }):
		return "has a backing image that is encrypted by QEMU, but its replica would not be; " +
			"encrypt it inside the guest instead"
	case !isImage && !isVhostDisk(*s): // DiskProblems has a better message for vhost.
		return "is not a file, a block device or a network image; move it to one of these"
	}
	return ""
}

func nicProblems(d *libvirtxml.Domain) (list []string) {
	for _, n := range Devices(d).Interfaces {
		name := "an interface"
		if n.MAC != nil {
			name = "interface " + n.MAC.Address
		}
		if why := whyNotBufferable(n); why != "" {
			list = append(list, name+" "+why)
		}
	}
	return list
}

// whyNotBufferable returns the reason why hamgr cannot buffer the output of an interface, or "" if it can.
func whyNotBufferable(n libvirtxml.DomainInterface) string {
	switch source := valueOrZero(n.Source); {
	case source.Hostdev != nil:
		return "is a host device (hostdev, SR-IOV), whose packets hamgr cannot buffer; attach it to a bridge"
	case source.VHostUser != nil:
		return "is vhost-user, so another process handles its packets and memory; attach it to a bridge"
	case source.Direct != nil:
		return "is direct (macvtap), whose packets hamgr cannot buffer; attach it to a bridge"
	case !HasTap(n):
		return "has no tap device of its own; attach it to a bridge"
	case valueOrZero(n.Bandwidth).Outbound != nil:
		return "has an outbound bandwidth limit, which conflicts with hamgr's output buffer; " +
			"remove the limit (virsh domiftune with --outbound 0), and shape the traffic elsewhere"
	case valueOrZero(n.Target).Managed == "no":
		return "uses a tap that libvirt does not manage (managed='no'); let libvirt create it"
	}
	return ""
}

// CardProblems refuses the passed-through PCI devices that are network cards. classOf returns the PCI class of a device
// of the host, such as 0x020000.
func CardProblems(d *libvirtxml.Domain, classOf func(address string) string) (list []string) {
	for _, address := range PCIDevices(d) {
		if strings.HasPrefix(classOf(address), "0x02") {
			list = append(list, "host device "+address+
				" is a network card, whose packets hamgr cannot buffer; attach the guest to a bridge")
		}
	}
	return list
}

func deviceProblems(d *libvirtxml.Domain) []string {
	v := Devices(d)
	return found(
		problem{len(v.Hostdevs) > 0, "it uses host devices (hostdev), whose state cannot be checkpointed; detach them"},
		problem{len(v.Filesystems) > 0,
			"it shares directories with the host (filesystem), which cannot be checkpointed; detach them"},
		problem{len(v.Shmems) > 0,
			"it shares memory with other processes (shmem), which cannot be rolled back; detach it"},
		problem{slices.ContainsFunc(v.Videos, usesHostGPU), "its graphics card uses the host's GPU, " +
			"whose state cannot be checkpointed; remove accel3d='yes' from <acceleration>"},
		problem{slices.ContainsFunc(v.TPMs, isExternalTPM),
			"its TPM is not emulated, so its state cannot be checkpointed; use <backend type='emulator'/>"},
		problem{slices.ContainsFunc(v.Inputs, isHostInput), "it uses an input device of the host; detach it"},
		problem{slices.ContainsFunc(v.RedirDevs, hasFixedPeer),
			"it has a USB device redirected over the network; detach redirdev"},
	)
}

func usesHostGPU(card libvirtxml.DomainVideo) bool {
	return valueOrZero(card.Model.Accel).Accel3D == "yes"
}

// isExternalTPM reports whether a TPM keeps its state where neither checkpoints nor libvirt's files contain it.
func isExternalTPM(t libvirtxml.DomainTPM) bool { return t.Backend != nil && t.Backend.Emulator == nil }

func isHostInput(in libvirtxml.DomainInput) bool {
	return in.Source != nil && (in.Source.Passthrough != nil || in.Source.EVDev != nil)
}

// hasFixedPeer reports whether a USB redirection uses anything but SPICE. Most desktop guests have channels for SPICE,
// which are idle until a user redirects a device.
func hasFixedPeer(r libvirtxml.DomainRedirDev) bool {
	return r.Source != nil && r.Source.SpiceVMC == nil
}

// writableFirmware finds a firmware that keeps its variables in the same flash memory as its code. No mode tracks that.
func writableFirmware(d *libvirtxml.Domain) problem {
	os := valueOrZero(d.OS)
	loader := valueOrZero(os.Loader)
	return problem{os.NVRam == nil && loader.Type == "pflash" && loader.Readonly != "yes" && loader.Stateless != "yes",
		"its UEFI firmware writes to its own image, which hamgr cannot replicate; " +
			"use <loader readonly='yes'> with <nvram>"}
}

// externalStateProblems finds state outside of the guest's disks that mode restart does not replicate. It replicates
// only the UEFI variables in a file and the state of an emulated TPM.
func externalStateProblems(d *libvirtxml.Domain) []string {
	os, v := valueOrZero(d.OS), Devices(d)
	return found(
		problem{os.NVRam != nil && VariablesFile(d) == "", "its UEFI variables are not stored in a file, " +
			"so this mode cannot replicate them; store them in a file (<nvram>)"},
		writableFirmware(d),
		problem{slices.ContainsFunc(v.TPMs, isExternalTPM),
			"its TPM is not emulated, so its state cannot be replicated; use <backend type='emulator'/>"},
		problem{len(v.Filesystems) > 0,
			"it shares directories with the host (filesystem), which are not replicated; detach them"},
		problem{len(v.Shmems) > 0,
			"it shares memory with other processes (shmem), and hamgr cannot buffer what it writes there; detach it"},
	)
}

// TPMDir is the directory in which libvirt stores the state of emulated TPMs.
const TPMDir = "/var/lib/libvirt/swtpm"

// VariablesFile returns the path of a guest's UEFI variables, or "" if they are not stored in a file.
func VariablesFile(d *libvirtxml.Domain) string {
	if d == nil {
		return ""
	}
	nvram := valueOrZero(valueOrZero(d.OS).NVRam)
	if nvram.Source != nil {
		return valueOrZero(nvram.Source.File).File
	}
	return strings.TrimSpace(nvram.NVRam)
}

// TPMFile returns the path below dir of the permanent state of a guest's TPM, or "" if it has no emulated TPM.
func TPMFile(dir string, d *libvirtxml.Domain) string {
	t := EmulatedTPM(d)
	switch {
	case t == nil:
		return ""
	case t.Version == "1.2":
		return filepath.Join(dir, d.UUID, "tpm1.2", "tpm-00.permall")
	}
	return filepath.Join(dir, d.UUID, "tpm2", "tpm2-00.permall")
}

// EmulatedTPM returns the TPM for which libvirt runs swtpm, or nil.
func EmulatedTPM(d *libvirtxml.Domain) *libvirtxml.DomainTPMBackendEmulator {
	for _, t := range Devices(d).TPMs {
		if emulator := valueOrZero(t.Backend).Emulator; emulator != nil {
			return emulator
		}
	}
	return nil
}
