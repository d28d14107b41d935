package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/testbed"
)

var guestIP, _, _ = strings.Cut(testbed.G1(0).IP, "/")

// defineGuest defines the guest with the release's virt-install and all of its default devices. The guest runs the
// lab's small system, whose responses can be checked. Its balloon has an option, so that hamgr tune keeps it.
func (s *scenario) defineGuest(ctx context.Context) error {
	g := testbed.G1(256)
	cmdline := image.CommandLine(image.NIC{IP: g.IP}) + " ledger.disks=vda"
	firmware := ""
	if s.updateFrom != "" { // An update of ovmf replaces a file that the guest uses.
		firmware = "firmware=efi,firmware.feature0.name=secure-boot,firmware.feature0.enabled=no,"
	}
	_, err := s.run(ctx, s.at, fmt.Sprintf(
		"virt-install --name g1 --osinfo debian11 --memory %d --vcpus 1 --disk size=0.25 --network bridge=br0,mac=%s "+
			"--boot '%[5]skernel=%[3]s/vmlinuz,initrd=%[3]s/initrd,kernel_args=\"%s\"' --memballoon "+
			"virtio,stats.period=10 --import --noautoconsole --noreboot",
		g.MemoryMiB, g.MAC, shared, cmdline, firmware))
	return err
}

// tune boots the guest from the tuned definition.
func (s *scenario) tune(ctx context.Context) error {
	text, err := s.run(ctx, s.at, "hamgr tune g1 --yes && virsh start g1")
	if err != nil {
		return err
	}
	if !strings.Contains(text, "serial controller") {
		return fmt.Errorf("hamgr tune has changed nothing: %s", text)
	}
	if err := s.awaitGuest(ctx); err != nil {
		return err
	}
	s.records = s.Record(guestIP)
	return s.written(ctx)
}

// awaitGuest waits until the guest has booted, and stops its random writes, because the records are enough load.
func (s *scenario) awaitGuest(ctx context.Context) error {
	if err := s.WaitPing(ctx, guestIP); err != nil {
		return err
	}
	_, err := s.Disk(ctx, "/disk?writes_per_s=0")
	return err
}

// written waits for new records, and compares the guest's disk with all that it has acknowledged.
func (s *scenario) written(ctx context.Context) error {
	if err := s.records.More(ctx, 5); err != nil {
		return err
	}
	_, err := s.records.Check(ctx)
	return err
}
