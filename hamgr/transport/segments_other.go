//go:build !linux

package transport

import "syscall"

// smallSegments does nothing on this platform. Only nodes need it, and they run on Linux.
func smallSegments(_, _ string, _ syscall.RawConn) error { return nil }
