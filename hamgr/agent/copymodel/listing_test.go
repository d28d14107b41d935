package copymodel

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
)

// listing is the copies on the host under test.
type listing map[*guest][]listedCopy

func (w *world) list() listing {
	w.settle()
	all := listing{}
	for _, g := range w.guests {
		all[g] = w.daemon.copies(g)
		for i, c := range all[g] {
			for _, path := range c.Info.Files {
				var stat unix.Stat_t
				if err := unix.Stat(path, &stat); !errors.Is(err, fs.ErrNotExist) || w.placeOf(path) != pool {
					must(err)
				}
				all[g][i].bytes[w.placeOf(path)] += stat.Blocks * 512
				all[g][i].changed = max(all[g][i].changed, stat.Ctim.Nano())
			}
		}
	}
	return all
}

// bootable returns the guest's latest copy that is listed as bootable.
func (l listing) bootable(g *guest) (listedCopy, bool) {
	for _, c := range slices.Backward(l[g]) {
		if c.Bootable() {
			return c, true
		}
	}
	return listedCopy{}, false
}

// bytes returns the size of all copies on a file system.
func (l listing) bytes(p place) (total int64) {
	for _, copies := range l {
		for _, c := range copies {
			total += c.bytes[p]
		}
	}
	return total
}

func (c listedCopy) size() int64 { return c.bytes[diskDir] + c.bytes[pool] }

func (c listedCopy) String() string {
	text := fmt.Sprintf("%s/%d (%s %s at %v, %d KiB",
		c.Domain, c.DirGeneration, c.State, c.Role, c.Info.Commit, c.size()>>10)
	return strings.TrimSpace(text+" "+c.Problem) + ")"
}

// walk visits each file and directory of a file system.
func (w *world) walk(p place, visit func(path string, stat unix.Stat_t)) error {
	root := w.fileSystem(p).Dir() + "/"
	return filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		var stat unix.Stat_t
		if err = errors.Join(err, unix.Lstat(path, &stat)); err == nil && path != root {
			visit(path, stat)
		}
		return err
	})
}

// read returns what a guest would see if it were booted from a copy. It does not change the copy.
func (w *world) read(c listedCopy) (content, error) {
	var targets []string
	for _, disk := range c.Info.Hello.Disks {
		targets = append(targets, disk.Target)
	}

	if restoresTables := c.State == core.CopyUnclean && len(c.Info.Bases) > 0; !c.isStaged() && !restoresTables {
		return readImages(c.Dir, targets)
	}
	dir := filepath.Join(w.scratch.Dir(), "duplicate")
	must(os.Mkdir(dir, 0o700))
	defer os.RemoveAll(dir)

	entries, err := os.ReadDir(c.Dir)
	must(err)
	for _, entry := range entries {
		if !entry.IsDir() {
			err := copySparse(filepath.Join(c.Dir, entry.Name()), filepath.Join(dir, entry.Name()))
			if !errors.Is(err, fs.ErrNotExist) { // A link can be older than its file.
				must(err)
			}
		}
	}

	if err := c.prepareBoot(dir); err != nil {
		return nil, err
	}
	synctest.Wait()
	return readImages(dir, targets)
}

func readImages(dir string, targets []string) (got content, err error) {
	got = content{}
	for _, target := range targets {
		if got[target], err = readImage(storage.ImageIn(dir, target)); err != nil {
			return nil, err
		}
	}
	return got, nil
}

// imageBuffer is larger than any image. Allocating one for each read would take much of the test's time.
var imageBuffer = make([]byte, 4<<20)

func readImage(path string) ([]byte, error) {
	file, err := openImage(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if storage.IsOwnOverlay(path) {
		return readOverlay(file)
	}
	n, err := unix.Read(int(file.Fd()), imageBuffer)
	if err != nil {
		return nil, err
	}
	return condense(imageBuffer[:n])
}
