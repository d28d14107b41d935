package main

import (
	"net"
	"os"
	"slices"
	"strings"
)

// lingers reports whether the kernel's command line has ledger.linger. Such a guest shuts down like one that installs
// updates: it ends its services, and then takes as long as the test wants.
func lingers() bool {
	line, _ := os.ReadFile("/proc/cmdline") // Without it, the guest shuts down normally.
	return slices.Contains(strings.Fields(string(line)), "ledger.linger")
}

// awaitRelease accepts connections on TCP port 7081, and returns when one of them sends a byte.
func awaitRelease() error {
	ln, err := net.Listen("tcp", ":7081")
	if err != nil {
		return err
	}
	for {
		c, err := ln.Accept()
		if err != nil {
			return err
		}
		n, _ := c.Read(make([]byte, 1)) // A connection without data only checks that the guest lingers.
		c.Close()
		if n > 0 {
			return nil
		}
	}
}
