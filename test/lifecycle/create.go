package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/testbed"
)

// create makes a guest's disks, and defines and starts it.
func (c *cluster) create(ctx context.Context, g *guest) error {
	text, err := image.Guest{
		Name: g.name, MemoryMiB: uint(g.memory), Dir: "/opt/hamgr/guest", Disks: make([]image.Disk, len(g.disks)),
		MAC: fmt.Sprintf("52:54:00:78:00:%02x", g.number), IP: g.addr + "/24",
		ModernVirtio: g.number == 1, // Each campaign keeps one guest with virtio 1.0.
	}.XML()
	var domain libvirtxml.Domain
	if err := errors.Join(err, domain.Unmarshal(text)); err != nil {
		return err
	}
	domain.Devices.Serials[0].Source = &libvirtxml.DomainChardevSource{Pty: &libvirtxml.DomainChardevSourcePty{}}
	if g.uefi {
		const firmware = "/usr/share/OVMF/OVMF_"
		domain.OS.Loader = &libvirtxml.DomainLoader{Path: firmware + "CODE_4M.fd", Readonly: "yes", Type: "pflash"}
		domain.OS.NVRam = &libvirtxml.DomainNVRam{Template: firmware + "VARS_4M.fd"}
	}
	for i, kind := range g.disks {
		if err := c.createDisk(ctx, g, kind, &domain.Devices.Disks[i]); err != nil {
			return err
		}
	}
	if text, err = domain.Marshal(); err != nil {
		return err
	}
	return c.sh(ctx, g.host, "cat > /root/%s.xml <<'END'\n%s\nEND\nvirsh -q 'define /root/%[1]s.xml; start %[1]s'",
		g.name, text)
}

// createVolume makes the request that virt-install makes for a new image.
const createVolume = `echo "<volume><name>%s</name><capacity unit='MiB'>%d</capacity><allocation>0</allocation><target>
<format type='qcow2'/><features><lazy_refcounts/></features></target></volume>" >/root/volume.xml
virsh -q vol-create %s /root/volume.xml --prealloc-metadata`

// createDisk creates a disk of a kind on the guest's host, and points the definition of the disk at it.
func (c *cluster) createDisk(ctx context.Context, g *guest, kind diskKind, disk *libvirtxml.DomainDisk) error {
	name := g.name + "-" + disk.Target.Dev
	path := disk.Source.File.File
	if kind == plainFile || kind == backingChain {
		path = filepath.Join(testbed.PoolDir(filePool), filepath.Base(path))
		disk.Source.File.File = path
	}
	script := fmt.Sprintf("truncate -s %dM %s", diskMiB, path)
	switch kind {
	case backingChain:
		top := filepath.Join(filepath.Dir(path), name+".qcow2")
		script += fmt.Sprintf("; qemu-img create -q -f qcow2 -o lazy_refcounts=on -F raw -b %s %s", path, top)
		disk.Driver.Type, disk.Source.File.File = "qcow2", top
		g.userImages[g.host] = append(g.userImages[g.host], top)
	case thinFile:
		path, disk.Driver.Type = strings.TrimSuffix(path, ".raw")+".qcow2", "qcow2"
		disk.Source.File.File = path
		script = fmt.Sprintf("qemu-img create -q -f qcow2 -o lazy_refcounts=on %s %dM", path, kind.sizeMiB())
	case poolVolume:
		path, disk.Driver.Type = filepath.Join(testbed.PoolDir(volumePool), name), "qcow2"
		script = fmt.Sprintf(createVolume, name, diskMiB, volumePool)
		disk.Source.File, disk.Source.Volume = nil, &libvirtxml.DomainDiskSourceVolume{Pool: volumePool, Volume: name}
	case blockDevice:
		device, err := c.loopDevice(filepath.Join(c.bed.Out, name+".img"))
		if err != nil {
			return fmt.Errorf("create a block device: %w", err)
		}
		path = "/dev/" + name
		script = fmt.Sprintf("echo 'b %s 0660 root disk - %d:%d' > /etc/tmpfiles.d/%s.conf; "+
			"systemd-tmpfiles --create %[4]s.conf", path, unix.Major(device), unix.Minor(device), name)
		disk.Source.File, disk.Source.Block = nil, &libvirtxml.DomainDiskSourceBlock{Dev: path}
	}
	g.userImages[g.host] = append(g.userImages[g.host], path)
	return c.sh(ctx, g.host, "%s; sync -f /srv/*", script)
}

// loopDevice returns the number of an empty block device, which the kernel removes when this process exits.
func (c *cluster) loopDevice(file string) (uint64, error) {
	if err := os.WriteFile(file, make([]byte, diskMiB<<20), 0o600); err != nil {
		return 0, err
	}
	text, err := exec.Command("losetup", "--find", "--show", file).Output()
	if err != nil {
		return 0, fmt.Errorf("losetup: %w", err)
	}
	path := strings.TrimSpace(string(text))
	device, err := os.Open(path)
	c.files = append(c.files, device)
	var stat unix.Stat_t
	// Detaching an open device takes effect when it is last closed.
	err = errors.Join(err, unix.Stat(path, &stat), exec.Command("losetup", "--detach", path).Run())
	return stat.Rdev, err
}
