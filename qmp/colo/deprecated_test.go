package colo

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/test/check"
)

// TestRealWithoutDeprecatedCommands takes checkpoints from a QEMU that rejects everything it has deprecated. It fails
// as soon as QEMU deprecates a command that a session needs, which is at least two releases before QEMU removes it.
func TestRealWithoutDeprecatedCommands(t *testing.T) {
	path, accel := emulator(t)
	strict := filepath.Join(t.TempDir(), "qemu")
	script := fmt.Sprintf("#!/bin/sh\nexec %s -compat deprecated-input=reject \"$@\"\n", shell.Arg(path))
	check.Must(t, os.WriteFile(strict, []byte(script), 0o755))
	r, err := Probe(t.Context(), strict, accel == "kvm")
	if err != nil || !r.OK {
		t.Errorf("got %+v and error %v, want a QEMU that supports checkpoints", r, err)
	}
}
