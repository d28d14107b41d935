package mirror

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

func TestBareQEMUHasNoMachine(t *testing.T) {
	emulator := filepath.Join(t.TempDir(), "qemu")
	check.Must(t, os.WriteFile(emulator, []byte("#!/bin/sh\necho \"$*\" >&2\nexit 1\n"), 0o700))
	if _, _, err := StartBare(t.Context(), nil, time.Minute, emulator); err == nil || !strings.Contains(err.Error(), "-machine none") {
		t.Errorf("got %v, want what a QEMU without a machine has printed", err)
	}
}
