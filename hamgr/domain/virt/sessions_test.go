package virt

import (
	"os"
	"path/filepath"
	"testing"
)

// TestSessionOwner checks that a guest in a user's private session is found, whether it is running or only defined.
func TestSessionOwner(t *testing.T) {
	root := t.TempDir()
	for _, file := range []string{
		"run/user/4294967/libvirt/qemu/run/runs.xml", "home/ann/.config/libvirt/qemu/off.xml", "run/user/0/secret.xml",
	} {
		path := filepath.Join(root, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{
		"runs": "4294967", "off": "ann", "nobody": "", "": "", "../../../secret": "",
	} {
		if got := sessionOwner(root, name); got != want {
			t.Errorf("%q: got the owner %q, want %q", name, got, want)
		}
	}
}
