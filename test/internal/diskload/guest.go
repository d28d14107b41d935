// Package diskload loads a guest's disks at native speed, and checks what has reached their images.
//
// The guest in guest/guest.c has no operating system, so it makes over 100,000 requests a second even under emulation.
// A Client gives it one Load at a time, over the network. The block and the contents of each request follow from its
// number, and every reply of the guest says how many requests have succeeded. Result.Check can therefore prove that an
// image contains every write that the client has heard of, also after a power failure.
//
// Bed.StartLoadGuest in test/testbed starts such a guest in a lab. The package starts one goroutine for each Run.
package diskload

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"os/exec"
	"strings"

	"libvirt.org/go/libvirtxml"
)

//go:embed guest/guest.c
var source []byte

// UsedMiB is the memory that the guest needs. It never touches any more.
const UsedMiB = 64

// Build compiles the guest's program into a file. It needs gcc.
func Build(ctx context.Context, path string) error {
	cmd := exec.CommandContext(ctx, "gcc", "-m32", "-march=i586", "-O2", "-Wall", "-ffreestanding", "-fno-pic",
		"-fno-stack-protector", "-fno-strict-aliasing", "-fno-asynchronous-unwind-tables", "-fcf-protection=none",
		"-fno-tree-loop-distribute-patterns", "-nostdlib", "-static",
		// An emulator is slow to write to a page that also holds code.
		"-Wl,--build-id=none,-N,-Ttext=0x100000,-Tbss=0x110000,--no-warn-rwx-segments",
		"-o", path, "-x", "c", "-")
	cmd.Stdin = bytes.NewReader(source)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("compile the load guest: %w: %s", err, out)
	}
	return nil
}

// Guest describes a load guest.
type Guest struct {
	Name      string
	Number    byte     // the last octet of its MAC and IP addresses
	Disks     []string // up to 16 images or block devices on its host, which become vda, vdb and so on
	Format    string   // of those images; raw by default
	MemoryMiB uint     // UsedMiB by default

	// Edit can change the definition, for example to add an I/O limit or another cache mode.
	Edit func(*libvirtxml.Domain)
}

// Address returns the address and UDP port at which the guest takes commands.
func (g Guest) Address() string { return fmt.Sprintf("10.78.0.%d:7080", g.Number) }

// Target returns the name of a disk in the guest's definition.
func Target(disk int) string { return fmt.Sprintf("vd%c", 'a'+disk) }

// XML returns the guest's definition, with libvirt's domain type and the path of the result of Build on the hosts. Its
// disks bypass the host's page cache, and its devices have virtio 0.9, as after hamgr tune.
func (g Guest) XML(domainType, program string) (string, error) {
	d := libvirtxml.Domain{
		Type: domainType, Name: g.Name,
		Memory: &libvirtxml.DomainMemory{Value: cmp.Or(g.MemoryMiB, UsedMiB), Unit: "MiB"},
		OS: &libvirtxml.DomainOS{
			Type: &libvirtxml.DomainOSType{Arch: "x86_64", Machine: "pc", Type: "hvm"}, Kernel: program,
		},
		Devices: &libvirtxml.DomainDeviceList{
			Controllers: []libvirtxml.DomainController{{Type: "usb", Model: "none"}},
			Interfaces: []libvirtxml.DomainInterface{{
				MAC:    &libvirtxml.DomainInterfaceMAC{Address: fmt.Sprintf("52:54:00:78:02:%02x", g.Number)},
				Source: &libvirtxml.DomainInterfaceSource{Bridge: &libvirtxml.DomainInterfaceSourceBridge{Bridge: "br0"}},
				Model:  &libvirtxml.DomainInterfaceModel{Type: "virtio"},
				Driver: &libvirtxml.DomainInterfaceDriver{Name: "qemu"},
			}},
			MemBalloon: &libvirtxml.DomainMemBalloon{Model: "none"},
		},
		QEMUCommandline: &libvirtxml.DomainQEMUCommandline{Args: []libvirtxml.DomainQEMUCommandlineArg{
			{Value: "-global"}, {Value: "virtio-net-pci.disable-modern=on"},
			{Value: "-global"}, {Value: "virtio-blk-pci.disable-modern=on"},
		}},
	}
	for i, path := range g.Disks {
		source := libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: path}}
		if strings.HasPrefix(path, "/dev/") {
			source = libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: path}}
		}
		d.Devices.Disks = append(d.Devices.Disks, libvirtxml.DomainDisk{
			Device: "disk", Source: &source, Target: &libvirtxml.DomainDiskTarget{Dev: Target(i), Bus: "virtio"},
			Driver: &libvirtxml.DomainDiskDriver{
				Name: "qemu", Type: cmp.Or(g.Format, "raw"), Cache: "none", IO: "native", Discard: "unmap",
			},
		})
	}
	if g.Edit != nil {
		g.Edit(&d)
	}
	return d.Marshal()
}
