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
