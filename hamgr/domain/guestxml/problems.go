package guestxml

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// Problems are the reasons why a guest cannot be protected that are in its definition. What this program does not know is none of them: it goes to
// the backup as it is, and QEMU says what it cannot migrate.
func Problems(d *libvirtxml.Domain) []string {
	return problems(d, typeProblems, machineProblems, memoryProblems, cpuProblems, DiskProblems, nicProblems, deviceProblems)
}

func problems(d *libvirtxml.Domain, checks ...func(*libvirtxml.Domain) []string) (list []string) {
	if d == nil {
		return nil
	}
	for _, check := range checks {
		list = append(list, check(d)...)
	}
	return list
}

// problem is a reason not to protect a guest, where it is so, with what to do.
type problem struct {
	is   bool
	text string
}

func found(all ...problem) (list []string) {
	for _, p := range all {
		if p.is {
			list = append(list, p.text)
		}
	}
	return list
}

// VSockProblems are no Problems: guests with a vsock that an older version protects stay protected.
func VSockProblems(d *libvirtxml.Domain) []string {
	return found(problem{Devices(d).VSock != nil, "it has a vsock device, whose output hamgr cannot buffer; remove <vsock>"})
}

// Unheld says through which of its devices the guest speaks to the network past its interfaces. Sockets of its host, as the guest agent
// has, do not count: their other ends are the host's own, and end with it.
func Unheld(d *libvirtxml.Domain) (list []string) {
	for _, p := range Ports(d) {
		if p.Name != "" && (p.To.TCP != nil || p.To.UDP != nil) {
			list = append(list, "output to its "+p.Name+" is not buffered, so a failover can roll back what was already sent: connect the port to a pty or a file if this matters")
		}
	}
	return slices.Compact(list)
}

func typeProblems(d *libvirtxml.Domain) []string {
	return found(problem{!slices.Contains([]string{"kvm", "qemu", ""}, d.Type), fmt.Sprintf("its domain type is %s; hamgr supports kvm and qemu", d.Type)})
}

func machineProblems(d *libvirtxml.Domain) []string {
	m := Machine(d)
	return found(
		problem{!slices.Contains([]string{"x86_64", "i686", ""}, m.Arch),
			fmt.Sprintf("its architecture is %s; hamgr supports x86_64", m.Arch)},
		problem{strings.HasPrefix(m.Machine, "microvm"), "its machine type is microvm; use pc or q35"},
		problem{d.LaunchSecurity != nil, "its memory is encrypted, so it cannot be replicated; remove <launchSecurity>"},
	)
}

// memoryProblems refuses the memory devices other than DIMMs. virtio-mem needs its own migration protocol, and the
// others keep their contents outside of QEMU.
func memoryProblems(d *libvirtxml.Domain) (list []string) {
	for _, m := range Devices(d).Memorydevs {
		if m.Model != "dimm" {
			list = append(list, "it has a memory device of model "+m.Model+
				", which cannot be checkpointed; replace it with <memory model='dimm'> or a disk")
		}
	}
	return slices.Compact(list)
}

func cpuProblems(d *libvirtxml.Domain) []string {
	if d.CPU == nil {
		return nil
	}
	invariant := slices.ContainsFunc(d.CPU.Features, func(f libvirtxml.DomainCPUFeature) bool {
		return f.Name == "invtsc" && f.Policy != "disable" && f.Policy != "forbid"
	})
	fixed := d.Clock != nil && slices.ContainsFunc(d.Clock.Timer, func(t libvirtxml.DomainTimer) bool { return t.Name == "tsc" && t.Frequency != 0 })
	return found(
		problem{d.CPU.Migratable == "off", "its CPU is not migratable; remove migratable='off'"},
		problem{invariant && !fixed, "its CPU has invtsc, which does not survive a move to another host; disable the feature, or set a frequency for the tsc timer"},
	)
}

// DiskProblems are about writable disks. What is read-only is the same on both hosts, or the standby does not start.
func DiskProblems(d *libvirtxml.Domain) (list []string) {
	for _, disk := range Devices(d).Disks {
		if s := disk.Source; s != nil && disk.Target != nil && (s.VHostUser != nil || s.VHostVDPA != nil) {
			list = append(list, "disk "+disk.Target.Dev+" is served by another process (vhost-user or vDPA), whose state cannot be checkpointed; detach it")
		}
	}
	for _, disk := range WritableDisks(d) {
		if why := notReplicable(disk); why != "" {
			list = append(list, "disk "+disk.Target.Dev+" "+why)
		}
	}
	return list
}

// notReplicable is the reason why hamgr cannot replicate a writable disk; empty: it can.
func notReplicable(disk *libvirtxml.DomainDisk) string {
	switch s := disk.Source; {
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
	case s.File == nil && s.Network == nil && s.Block == nil && s.Volume == nil && s.VHostUser == nil && s.VHostVDPA == nil:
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
		switch {
		case n.Source != nil && n.Source.Hostdev != nil:
			list = append(list, name+" is a host device (hostdev, SR-IOV), whose packets hamgr cannot buffer; attach it to a bridge")
		case n.Source != nil && n.Source.VHostUser != nil:
			list = append(list, name+" is vhost-user, so another process handles its packets and memory; attach it to a bridge")
		case n.Source != nil && n.Source.Direct != nil:
			list = append(list, name+" is direct (macvtap), whose packets hamgr cannot buffer; attach it to a bridge")
		case !HasTap(n):
			list = append(list, name+" has no tap device of its own; attach it to a bridge")
		case n.Bandwidth != nil && n.Bandwidth.Outbound != nil:
			list = append(list, name+" has an outbound bandwidth limit, which conflicts with hamgr's output buffer; "+
				"remove the limit (virsh domiftune with --outbound 0), and shape the traffic elsewhere")
		case n.Target != nil && n.Target.Managed == "no":
			list = append(list, name+" uses a tap that libvirt does not manage (managed='no'); let libvirt create it")
		}
	}
	return list
}

func deviceProblems(d *libvirtxml.Domain) []string {
	v := Devices(d)
	return found(
		problem{len(v.Hostdevs) > 0, "it uses host devices (hostdev), whose state cannot be checkpointed; detach them"},
		problem{len(v.Filesystems) > 0, "it shares directories with the host (filesystem), which cannot be checkpointed; detach them"},
		problem{len(v.Shmems) > 0, "it shares memory with other processes (shmem), which cannot be rolled back; detach it"},
		problem{slices.ContainsFunc(v.Videos, func(card libvirtxml.DomainVideo) bool {
			return card.Model.Accel != nil && card.Model.Accel.Accel3D == "yes"
		}),
			"its graphics card uses the host's GPU, whose state cannot be checkpointed; remove accel3d='yes' from <acceleration>"},
		problem{slices.ContainsFunc(v.TPMs, isHosts), "its TPM is not emulated, so its state cannot be checkpointed; use <backend type='emulator'/>"},
		problem{slices.ContainsFunc(v.Inputs, func(in libvirtxml.DomainInput) bool {
			return in.Source != nil && (in.Source.Passthrough != nil || in.Source.EVDev != nil)
		}), "it uses an input device of the host; detach it"},
		// A channel for USB redirection over SPICE is in most desktop guests, and is idle until somebody uses it; one to a fixed peer is not.
		problem{slices.ContainsFunc(v.RedirDevs, func(r libvirtxml.DomainRedirDev) bool { return r.Source != nil && r.Source.SpiceVMC == nil }),
			"it has a USB device redirected over the network; detach redirdev"},
	)
}

// isHosts: an emulated TPM's state is in QEMU's checkpoints, and in files. That of another one is not.
func isHosts(t libvirtxml.DomainTPM) bool { return t.Backend != nil && t.Backend.Emulator == nil }

// TPMDir is where libvirt has the state of its guests' TPMs.
const TPMDir = "/var/lib/libvirt/swtpm"

// VariablesFile is where libvirt has a firmware's variables; "": nowhere, or in no file.
func VariablesFile(d *libvirtxml.Domain) string {
	if d == nil || d.OS == nil || d.OS.NVRam == nil {
		return ""
	}
	if s := d.OS.NVRam.Source; s != nil {
		if s.File == nil {
			return ""
		}
		return s.File.File
	}
	return strings.TrimSpace(d.OS.NVRam.NVRam)
}

// TPMFile is where swtpm keeps what a guest's TPM does not forget; "": there is none.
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

// EmulatedTPM is the one that libvirt runs for the guest; nil: it has none.
func EmulatedTPM(d *libvirtxml.Domain) *libvirtxml.DomainTPMBackendEmulator {
	for _, t := range Devices(d).TPMs {
		if t.Backend != nil && t.Backend.Emulator != nil {
			return t.Backend.Emulator
		}
	}
	return nil
}

// besideProblems are about what a guest keeps outside of its disks, of which only what is in libvirt's own places is copied, or says past its network
// interfaces.
func besideProblems(d *libvirtxml.Domain) []string {
	var o libvirtxml.DomainOS
	if d.OS != nil {
		o = *d.OS
	}
	v := Devices(d)
	return found(
		problem{o.NVRam != nil && VariablesFile(d) == "", "its UEFI variables are not stored in a file, so this mode cannot replicate them; store them in a file (<nvram>)"},
		problem{o.NVRam == nil && o.Loader != nil && o.Loader.Type == "pflash" && o.Loader.Readonly != "yes" && o.Loader.Stateless != "yes",
			"its UEFI firmware writes to its own image, which this mode does not replicate; use <loader readonly='yes'> with <nvram>"},
		problem{slices.ContainsFunc(v.TPMs, isHosts), "its TPM is not emulated, so its state cannot be replicated; use <backend type='emulator'/>"},
		problem{len(v.Filesystems) > 0, "it shares directories with the host (filesystem), which are not replicated; detach them"},
		problem{len(v.Shmems) > 0, "it shares memory with other processes (shmem), and hamgr cannot buffer what it writes there; detach it"},
	)
}

// BootProblems are the reasons why a domain cannot be booted elsewhere from copies of its disks, or says something to others that
// hamgr cannot hold until these are there.
func BootProblems(d *libvirtxml.Domain) []string {
	return problems(d, typeProblems, DiskProblems, nicProblems, besideProblems, customTPMProblems, VSockProblems, func(d *libvirtxml.Domain) []string {
		return found(problem{len(WritableDisks(d)) == 0,
			"it has no writable disk, so there is nothing to replicate in this mode; protect it in another mode"})
	})
}

// CardProblems are about network cards of the host that the guest has as any device.
func CardProblems(d *libvirtxml.Domain, classOf func(address string) string) (list []string) {
	for _, address := range PCIDevices(d) {
		if strings.HasPrefix(classOf(address), "0x02") {
			list = append(list, "host device "+address+" is a network card, whose packets hamgr cannot buffer; attach the guest to a bridge")
		}
	}
	return list
}
