package main

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/test/testbed"
)

const (
	reprotectDiskMiB = 20 << 10
	reprotectImage   = "/var/lib/libvirt/images/g1-vda.raw"
)

// fillDisk writes data to the end of the disk of g1, which the guest does not use.
func fillDisk(ctx context.Context, bed *testbed.Bed, gib int) error {
	fill := fmt.Sprintf(`head -c 64M /dev/urandom >/tmp/noise && for i in $(seq %d); do cat /tmp/noise; done |
dd of=%s bs=1M seek=%d conv=notrunc iflag=fullblock oflag=direct status=none`,
		gib*16, reprotectImage, reprotectDiskMiB-gib<<10)
	if text, err := bed.Run(ctx, "h1", fill); err != nil {
		return fmt.Errorf("fill the disk: %w: %s", err, text)
	}
	return nil
}
