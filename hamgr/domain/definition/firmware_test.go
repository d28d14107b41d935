package definition

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/storage/wire"
)

// TestInstallFirmwareFiles checks that a booted guest gets its replicated UEFI variables, in the format that its
// definition names, and its TPM state. Older state on this host is replaced.
func TestInstallFirmwareFiles(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	write := func(path string, data []byte) {
		t.Helper()
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, data, 0o600))
	}
	has := func(path, want string) {
		t.Helper()
		if got, err := os.ReadFile(path); err != nil || !bytes.Contains(got, []byte(want)) {
			t.Errorf("%s: got %.40q (%v), want %q", path, got, err, want)
		}
	}
	for _, c := range []struct{ format, variables string }{
		{"", `<nvram template='/x/template'>` + in("qemu/g1_VARS.fd") + `</nvram>`},
		{"QFI\xfb", `<nvram template='/x/template' format='qcow2'>` + in("g1.qcow2") + `</nvram>`},
		{"", `<nvram type='file'><source file='` + in("g1.fd") + `'/></nvram>`},
	} {
		d, err := guestxml.Parse("<domain type='kvm'><name>g1</name><uuid>6f1e0a4c-98f6-40c2-bc7a-8ceeb54e746e</uuid><os><type>hvm</type>" + c.variables +
			"</os><devices><tpm><backend type='emulator' version='2.0'/></tpm></devices></domain>")
		must(t, err)
		variables, state := guestxml.VariablesFile(d), guestxml.TPMFile(in("swtpm"), d)
		write(variables, []byte("former"))
		write(state, []byte("former"))
		write(filepath.Join(filepath.Dir(state), "tpm2-00.volatilestate"), []byte("former"))
		write(state+".before-upgrade", []byte("its user's"))

		write(in("nvram.raw"), []byte("boots from the disk"))
		writes, err := wire.FileWrites(0, 2, []byte("a secret"))
		must(t, err)
		write(in("tpm.raw"), writes[0].Data)
		must(t, installNVRAM(d, in("nvram.raw")))
		must(t, installTPM(state, in("tpm.raw")))
		has(variables, "boots from the disk")
		has(variables, c.format)
		has(state, "a secret")
		has(state+".before-upgrade", "its user's")
		if left, err := os.ReadDir(filepath.Dir(state)); err != nil || len(left) != 2 {
			t.Errorf("got the files %v (%v) in the TPM's directory, want two", left, err)
		}
		if !strings.HasSuffix(state, "/6f1e0a4c-98f6-40c2-bc7a-8ceeb54e746e/tpm2/tpm2-00.permall") {
			t.Errorf("got the path %s for the TPM state, want libvirt's default", state)
		}
		write(in("tpm.raw"), writes[0].Data[:20])
		if err := installTPM(state, in("tpm.raw")); err == nil {
			t.Error("got no error for a truncated TPM state, want one")
		}
		has(state, "a secret")
	}
}
