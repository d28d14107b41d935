package main

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// awaitPowerButton returns when the guest's host asks it to shut down, as virsh shutdown does. The kernel reports the
// button through generic netlink (drivers/acpi/event.c).
func awaitPowerButton() error {
	family, err := netlink.GenlFamilyGet("acpi_event")
	if err != nil {
		return fmt.Errorf("find the kernel's ACPI events: %w", err)
	}
	if len(family.Groups) == 0 {
		return errors.New("the kernel has no multicast group for ACPI events")
	}
	s, err := nl.Subscribe(unix.NETLINK_GENERIC, uint(family.Groups[0].ID))
	if err != nil {
		return fmt.Errorf("listen for the power button: %w", err)
	}
	defer s.Close()
	for {
		messages, _, err := s.Receive()
		if err != nil {
			return fmt.Errorf("listen for the power button: %w", err)
		}
		for _, m := range messages {
			if bytes.Contains(m.Data, []byte("button/power")) {
				return nil
			}
		}
	}
}

// powerOff does not return.
func powerOff() error {
	unix.Sync()
	return unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
}
