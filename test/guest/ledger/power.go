package main

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// awaitPowerButton returns when the guest's host asks it to shut down, as virsh shutdown does. The kernel tells of the
// button by generic netlink (drivers/acpi/event.c).
func awaitPowerButton() error {
	family, err := netlink.GenlFamilyGet("acpi_event")
	if err != nil || len(family.Groups) == 0 {
		return fmt.Errorf("the kernel does not tell of its power button: %w", err)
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

// lingers reports whether the kernel's command line has ledger.linger. Such a guest shuts down like one that installs
// updates: it ends its services, and then takes as long as the test wants.
func lingers() bool {
	line, _ := os.ReadFile("/proc/cmdline")
	return slices.Contains(strings.Fields(string(line)), "ledger.linger")
}

// awaitRelease accepts connections on TCP port 7081, and returns when one of them sends a byte.
func awaitRelease() error {
	ln, err := net.Listen("tcp", ":7081")
	for err == nil {
		var c net.Conn
		if c, err = ln.Accept(); err == nil {
			n, _ := c.Read(make([]byte, 1))
			if c.Close(); n > 0 {
				return nil
			}
		}
	}
	return err
}

// powerOff does not return.
func powerOff() error {
	unix.Sync()
	return unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
}
