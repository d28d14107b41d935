package mirror

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

func TestReadImagesReportsWhyQEMUExited(t *testing.T) {
	const reason = "Could not open backing file"
	emulator := filepath.Join(t.TempDir(), "qemu")
	check.Must(t, os.WriteFile(emulator, []byte("#!/bin/sh\necho '"+reason+"' >&2\nexit 1\n"), 0o700))
	_, _, err := ReadImages(t.Context(), time.Minute, emulator, []Image{{Name: "vda", Path: "/srv/vda", Format: "qcow2"}})
	if err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("got %v, want an error that contains %q", err, reason)
	}
}
