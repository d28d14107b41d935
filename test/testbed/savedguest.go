package testbed

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	poll "github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// An emulated guest boots for a quarter of a minute, but libvirt restores a saved one in two seconds. With
// Options.RestoreGuests, each definition therefore boots only once, and its memory and disks go to the lab's cache.

const (
	savedMaxMiB   = 256 // for the memory, and for each disk
	savedLifetime = 7 * 24 * time.Hour
	resumeLimit   = 10 * time.Minute
)

// saveScript stops the guest $1, and prints an archive of its memory and disks. Compression makes libvirt restore the
// memory through a pipe, because QEMU 11.1 rejects the descriptor of a plain file.
const saveScript = `disks=$(virsh -q domblklist "$1" | awk '{print $2}')
virsh -q save --image-format gzip "$1" "/tmp/$1.saved" >&2
tar --create --sparse --absolute-names "/tmp/$1.saved" $disks`

// restoreScript resumes the guest $1 from that archive. It keeps the UUID of the new definition, so that hamgr cannot
// mistake the guest for that of an earlier test.
const restoreScript = `tar --extract --overwrite --touch --absolute-names
offset=$(grep -abo -m 1 '<uuid>' "/tmp/$1.saved" | cut -d : -f 1)
printf '<uuid>%s' $(virsh domuuid "$1") | dd of="/tmp/$1.saved" bs=1 seek="$offset" conv=notrunc status=none
virsh -q restore "/tmp/$1.saved"
rm "/tmp/$1.saved"`

// StartSaved is like Start with Options.RestoreGuests, for one guest. That guest has finished booting, and does not
// write to its disks until it is asked to.
func (b *Bed) StartSaved(ctx context.Context, host string, g image.Guest) error {
	restoring := *b
	restoring.restoreGuests, restoring.saveIdle = true, true
	return restoring.Start(ctx, host, g)
}

// restores reports whether Start resumes the guest from the cache instead of booting it.
func (b *Bed) restores(g image.Guest) bool {
	if !b.restoreGuests || b.devKVM || b.ownKernels() {
		return false
	}
	// libvirt would give the new definition other MAC addresses than the saved guest has.
	randomMAC := g.MAC == "" || slices.ContainsFunc(g.NICs, func(n image.NIC) bool { return n.MAC == "" })
	ownPrograms := g.Echo || g.Bare || g.KernelPath != "" || g.InitrdPath != "" || g.Emulator != ""
	specialDisk := slices.ContainsFunc(g.Disks, func(d image.Disk) bool {
		return d.Source != nil || d.SizeMiB > savedMaxMiB || strings.HasPrefix(d.File, "/dev/")
	})
	return !randomMAC && !ownPrograms && !specialDisk && g.MemoryMiB <= savedMaxMiB
}

// resume restores a defined guest. If the cache lacks it, resume first boots and saves it, so that a test gets the same
// kind of guest in both cases.
func (b *Bed) resume(ctx context.Context, host string, g image.Guest) error {
	path, err := b.savedPath(g)
	if err != nil {
		return err
	}
	if err := removeExpired(filepath.Dir(path), time.Now()); err != nil {
		return err
	}
	archive, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := b.bootAndSave(ctx, host, g, path); err != nil {
			return err
		}
		archive, err = os.Open(path)
	}
	if err != nil {
		return err
	}
	defer archive.Close()

	restore := b.Host(host).Command(ctx, "sh", "-ec", restoreScript, "sh", g.Name)
	restore.Stdin = archive
	if text, err := restore.CombinedOutput(); err != nil {
		return fmt.Errorf("restore %s from %s: %w: %s", g.Name, path, err, text)
	}

	// The guest remembers the MAC address of another lab's client, until this one sends an ARP request.
	if _, err := b.Host("client").Exec(ctx, "ip", "neigh", "flush", "to", addressOf(g)); err != nil {
		return err
	}
	return b.WaitPing(ctx, addressOf(g))
}

// savedPath returns a path in the cache that changes with the guest's definition, disks and programs, and with QEMU.
func (b *Bed) savedPath(g image.Guest) (string, error) {
	hash := sha256.New()
	fmt.Fprintln(hash, saveScript, b.root, g.Disks)
	if b.saveIdle {
		fmt.Fprintln(hash, "idle")
	}
	for _, name := range []string{g.Name + ".xml", "vmlinuz", "initrd"} {
		data, err := os.ReadFile(filepath.Join(b.Out, "guest", name))
		if err != nil {
			return "", err
		}
		hash.Write(data)
	}

	cache, err := lab.CacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "guests")
	return filepath.Join(dir, fmt.Sprintf("%.12x.tar", hash.Sum(nil))), os.MkdirAll(dir, 0o755)
}

// bootAndSave creates the archive atomically, because other labs use the cache at the same time.
func (b *Bed) bootAndSave(ctx context.Context, host string, g image.Guest, path string) error {
	if err := b.boot(ctx, host, g); err != nil {
		return err
	}
	if b.saveIdle {
		if err := b.quiesce(ctx, g); err != nil {
			return fmt.Errorf("wait for the ledger of %s: %w", g.Name, err)
		}
	}

	archive, err := os.CreateTemp(filepath.Dir(path), "incomplete-")
	if err != nil {
		return err
	}
	defer os.Remove(archive.Name())
	defer archive.Close()

	var messages strings.Builder
	save := b.Host(host).Command(ctx, "sh", "-ec", saveScript, "sh", g.Name)
	save.Stdout, save.Stderr = archive, &messages
	if err := save.Run(); err != nil {
		return fmt.Errorf("save %s: %w: %s", g.Name, err, &messages)
	}
	return os.Rename(archive.Name(), path)
}

// quiesce waits for a guest's ledger, which starts long after its kernel answers pings, and stops its writes.
func (b *Bed) quiesce(ctx context.Context, g image.Guest) (err error) {
	path := "/state"
	if len(g.Disks) > 0 {
		path = "/disk?writes_per_s=0"
	}
	poll.Within(ctx, resumeLimit, time.Second, func() bool {
		err = b.ask(ctx, addressOf(g), path, new(any))
		return err == nil
	})
	return err
}

// removeExpired deletes old archives, because each change to the guest's program makes all of them useless.
func removeExpired(dir string, now time.Time) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		// Another lab may delete the file first, and a later run repeats a failed deletion.
		if info, err := entry.Info(); err == nil && now.Sub(info.ModTime()) > savedLifetime {
			os.Remove(filepath.Join(dir, entry.Name()))
		}
	}
	return nil
}
