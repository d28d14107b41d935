package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/internal/sockets"
)

// TestListenForLists checks that the socket of a killed process is replaced, but no other file.
func TestListenForLists(t *testing.T) {
	dir := t.TempDir()
	file, socket := filepath.Join(dir, "dhcpd.leases"), filepath.Join(dir, "socket")
	must(t, os.WriteFile(file, []byte("its user's"), 0o600))
	if ln, err := sockets.ListenUnix(file); err == nil {
		ln.Close()
		t.Error("it listens in the place of a file")
	}
	if text, err := os.ReadFile(file); err != nil || string(text) != "its user's" {
		t.Errorf("the file has %q, %v", text, err)
	}
	for range 2 {
		ln, err := sockets.ListenUnix(socket)
		must(t, err)
		defer ln.Close()
	}
}
