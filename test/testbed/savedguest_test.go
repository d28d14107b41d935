package testbed

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

func TestSavedGuestsAreSmallAndOrdinary(t *testing.T) {
	for name, change := range map[string]func(*Bed, *image.Guest){
		"not requested": func(b *Bed, _ *image.Guest) { b.restoreGuests = false },
		"real KVM":      func(b *Bed, _ *image.Guest) { b.devKVM = true },
		"own kernel":    func(b *Bed, _ *image.Guest) { b.kind = lab.UML },
		"random MAC":    func(_ *Bed, g *image.Guest) { g.NICs = []image.NIC{{}} },
		"other QEMU":    func(_ *Bed, g *image.Guest) { g.Emulator = "/opt/qemu" },
		"much memory":   func(_ *Bed, g *image.Guest) { g.MemoryMiB = 1024 },
		"large disk":    func(_ *Bed, g *image.Guest) { g.Disks[0].SizeMiB = 1024 },
		"block device":  func(_ *Bed, g *image.Guest) { g.Disks[0].File = "/dev/loop0" },
	} {
		t.Run(name, func(t *testing.T) {
			b, g := &Bed{restoreGuests: true}, G1(128)
			g.Disks = []image.Disk{{}}
			if !b.restores(g) {
				t.Fatal("got a boot before the change, want a restore")
			}
			change(b, &g)
			if b.restores(g) {
				t.Error("got a restore after the change, want a boot")
			}
		})
	}
}

func TestSavedGuestIsNotReusedAfterAChange(t *testing.T) {
	t.Setenv("HAMGR_LAB_CACHE", t.TempDir())
	b, g := &Bed{Out: t.TempDir()}, G1(128)
	must(t, os.Mkdir(filepath.Join(b.Out, "guest"), 0o755))
	write := func(name, text string) {
		must(t, os.WriteFile(filepath.Join(b.Out, "guest", name), []byte(text), 0o644))
	}
	for _, name := range []string{"g1.xml", "vmlinuz", "initrd"} {
		if _, err := b.savedPath(g); err == nil {
			t.Errorf("got a path without %s, want an error", name)
		}
		write(name, "old")
	}

	for name, change := range map[string]func(){
		"nothing":    func() {},
		"definition": func() { write("g1.xml", "new") },
		"kernel":     func() { write("vmlinuz", "new") },
		"program":    func() { write("initrd", "new") },
		"hosts":      func() { b.root = "other" },
		"disks":      func() { g.Disks = []image.Disk{{SizeMiB: 1}} },
	} {
		before, err := b.savedPath(g)
		must(t, err)
		change()
		after, err := b.savedPath(g)
		must(t, err)
		if got, want := after == before, name == "nothing"; got != want {
			t.Errorf("after a change of %s: got the same path: %v, want %v", name, got, want)
		}
	}
}

func TestSavedGuestExpires(t *testing.T) {
	path := filepath.Join(t.TempDir(), "guest.tar")
	must(t, os.WriteFile(path, nil, 0o644))
	for _, age := range []time.Duration{savedLifetime / 2, 2 * savedLifetime} {
		must(t, removeExpired(filepath.Dir(path), time.Now().Add(age)))
		if _, err := os.Stat(path); os.IsNotExist(err) != (age > savedLifetime) {
			t.Errorf("at the age of %v: got %v, want the archive to last for %v", age, err, savedLifetime)
		}
	}
}
