package archive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

func replaceText(t *testing.T, path, old, text string) {
	t.Helper()
	data, err := os.ReadFile(path)
	check.Must(t, err)
	if !bytes.Contains(data, []byte(old)) {
		t.Fatalf("%s does not contain %q", path, old)
	}
	check.Must(t, os.WriteFile(path, bytes.ReplaceAll(data, []byte(old), []byte(text)), 0o600))
}

// restoreError returns why a restore of the newest backup fails.
func restoreError(t *testing.T, dir, name string) error {
	t.Helper()
	b, err := Last(dir, name, false)
	if err == nil {
		_, _, err = b.Guest(true)
	}
	if err == nil {
		_, err = restored(t, b)
	}
	return err
}

// TestDamage checks that a verification and a restore report each kind of damage, and that the next backup recovers.
func TestDamage(t *testing.T) {
	remove := func(path string) { check.Must(t, os.RemoveAll(path)) }
	for _, c := range []struct {
		name   string
		damage func(base, top Backup)
		want   string
	}{
		{"bad sector in the base", func(b, _ Backup) { patch(t, b.path("vda.qcow2"), blockSize+9, []byte("?")) }, "block 1"},
		{"zeroed checksums", func(_, b Backup) { patch(t, b.path("vda.sums"), 0, make([]byte, 64)) }, "vda.sums"},
		{"zeroed table", func(_, b Backup) { patch(t, b.path("vda.qcow2"), 2*blockSize, make([]byte, 64)) }, "vda.qcow2"},
		{"truncated image",
			func(b, _ Backup) { check.Must(t, os.Truncate(b.path("vda.qcow2"), blockSize)) }, "beyond the end"},
		{"deleted base", func(b, _ Backup) { remove(b.Dir) }, "needs the earlier backup"},
		{"missing TPM state", func(_, b Backup) { remove(b.path(tpmFile)) }, "tpm"},
		{"truncated variables", func(_, b Backup) { check.Must(t, os.Truncate(b.path(nvramFile), 3)) }, "nvram"},
		{"edited definition",
			func(_, b Backup) { replaceText(t, b.path(originalFile), "</domain>", "<x/></domain>") }, "original.xml"},
		{"variables are a link", func(a, b Backup) {
			remove(b.path(nvramFile))
			check.Must(t, os.Symlink(a.path(nvramFile), b.path(nvramFile)))
		}, "not a regular file"},
		{"image is a pipe", func(_, b Backup) {
			remove(b.path("vda.qcow2"))
			check.Must(t, unix.Mkfifo(b.path("vda.qcow2"), 0o600))
		}, "not a regular file"},
	} {
		dir, g := t.TempDir(), newGuest()
		g.firmware = &apiv1.Firmware{Variables: []byte("variables"), TPM: []byte("keys")}
		base, top := g.night(t, dir, 1), g.night(t, dir, 2)
		c.damage(base, top)
		err := new(Verifier).Verify(t.Context(), top)
		if wantError(t, c.name+": verify", err, c.want); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: got %v, want ErrDamaged", c.name, err)
		}
		wantError(t, c.name+": restore", restoreError(t, dir, g.name), c.want)
		if next := g.night(t, dir, 3); next.Since != "" {
			t.Errorf("%s: got a backup on top of %s, want a full one", c.name, next.Since)
		}
	}
}

func TestNextBackupFindsABadSector(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	base := g.night(t, dir, 1)
	g.night(t, dir, 2)
	patch(t, base.path("vda.qcow2"), blockSize, []byte("?"))
	wantRestored(t, g.night(t, dir), g.disks[0])
}

func TestNewestManifestIsUnreadable(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	g.night(t, dir, 1)
	replaceText(t, g.night(t, dir, 2).path(manifestFile), `"stored_bytes": 65536`, `"stored_bytes": 65537`)
	wantError(t, "restore", restoreError(t, dir, g.name), "does not match its checksum")
	wantRestored(t, g.night(t, dir), g.disks[0])
	check.Must(t, restoreError(t, dir, g.name))
}

// unpackLegacy extracts one directory of the backups that release 07082d03 has written. Their disk has four blocks and
// one sector. Before backup n, counted from 1, block n%5 was filled with the byte n.
func unpackLegacy(t *testing.T, name string) string {
	t.Helper()
	f, err := os.Open("testdata/written-by-07082d03.tar.gz")
	check.Must(t, err)
	defer f.Close()
	unzipped, err := gzip.NewReader(f)
	check.Must(t, err)

	root, r := t.TempDir(), tar.NewReader(unzipped)
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return filepath.Join(root, name)
		}
		check.Must(t, err)
		switch path := filepath.Join(root, h.Name); {
		case !strings.HasPrefix(h.Name, name+"/"):
		case h.Typeflag == tar.TypeDir:
			check.Must(t, os.Mkdir(path, 0o700))
		case h.Typeflag == tar.TypeSymlink:
			check.Must(t, os.Symlink(h.Linkname, path))
		default:
			data, err := io.ReadAll(r)
			check.Must(t, errors.Join(err, os.WriteFile(path, data, 0o600), os.Chtimes(path, time.Time{}, h.ModTime)))
		}
	}
}

// TestLegacyChains restores a chain that is too long for QEMU, and one whose backups name "latest" as their parent.
func TestLegacyChains(t *testing.T) {
	for _, c := range []struct {
		dir, guest string
		count      int
	}{{"overlong", strings.Repeat("n", 60), 55}, {"linked", "db1", 4}} {
		dir, g := unpackLegacy(t, c.dir), &guest{name: c.guest, disks: [][]byte{make([]byte, 4*blockSize+512)}}
		l, err := List(dir, c.guest)
		if err != nil || len(l.Backups) != c.count {
			t.Fatalf("%s: got %d backups (%v), want %d", c.dir, len(l.Backups), err, c.count)
		}
		var verifier Verifier
		for i, b := range l.Backups {
			g.fill((i+1)%5, byte(i+1))
			g.at = b.Time
			if i < 2 || i >= c.count-4 { // the backups in between are read as parents
				check.Must(t, verifier.Verify(t.Context(), b))
				wantRestored(t, b, g.disks[0])
			}
		}
		if next := g.night(t, dir); next.Since != "" {
			t.Errorf("%s: got a backup on top of %s, want a new chain that QEMU can open", c.dir, next.Since)
		}
	}
}

func TestLegacyBackupIsExtended(t *testing.T) {
	dir := unpackLegacy(t, "firmware")
	g := &guest{name: "vault", disks: [][]byte{make([]byte, 4*blockSize+512)}}
	g.at = time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	g.fill(1, 1)
	next := g.night(t, dir, 2)
	if next.Stored() != blockSize {
		t.Errorf("got %d stored bytes, want one block", next.Stored())
	}
	wantRestored(t, next, g.disks[0])
}

// TestLegacyDamage covers backups whose small files have no checksums.
func TestLegacyDamage(t *testing.T) {
	withBacking := append([]byte("QFI\xfb\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x01\x00"), make([]byte, 8192)...)
	for want, damage := range map[string]func(Backup){
		"block 1":               func(b Backup) { patch(t, b.path("vda.sums"), 0, make([]byte, 64)) },
		"tpm: no such file":     func(b Backup) { check.Must(t, os.Remove(b.path(tpmFile))) },
		"truncated to 3 bytes":  func(b Backup) { check.Must(t, os.Truncate(b.path(nvramFile), 3)) },
		"refers to other files": func(b Backup) { check.Must(t, os.WriteFile(b.path(nvramFile), withBacking, 0o600)) },
		`the guest "db1"`:       func(b Backup) { replaceText(t, b.path(originalFile), "<name>vault", "<name>db1") },
	} {
		dir := unpackLegacy(t, "firmware")
		check.Must(t, restoreError(t, dir, "vault"))
		b, err := Last(dir, "vault", false)
		check.Must(t, err)
		damage(b)
		wantError(t, "verify", new(Verifier).Verify(t.Context(), b), want)
		wantError(t, "restore", restoreError(t, dir, "vault"), want)
	}
}
