package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/storage/wire"
)

// Users keep their own files beside a guest's disks: a backup, the disk of a clone, a snapshot's overlay. Their names
// do not tell them from hamgr's. Each directory therefore has a list of the files that hamgr created, and hamgr removes
// or moves only those.

// manifestName is that list, with one name per line. It stays until the directory is otherwise empty.
const manifestName = "made-by-hamgr"

var (
	// newerMetadata are the metadata files that older versions recognize only if they are listed.
	newerMetadata = []string{promotedMark, failedName}
	// metadataNames always belong to hamgr.
	metadataNames = append([]string{replicaMark, flushedName, helloName}, newerMetadata...)
	// legacyImageName matches the images of versions that kept no list.
	legacyImageName = regexp.MustCompile(`^((fd|hd|sd|vd|xvd|ubd)[a-z]+\.(raw|qcow2)|(nvram|tpm)\.raw)$`)
)

// Record durably adds files to a directory's list. Call it before creating them.
func Record(dir string, names ...string) error {
	listed, _, err := readManifest(dir)
	if err != nil {
		return err
	}
	return writeManifest(dir, withNames(listed, names))
}

func withNames(entries, names []string) []string {
	listed := func(name string) bool { return slices.Contains(entries, name) }
	return append(entries, slices.DeleteFunc(slices.Clone(names), listed)...)
}

func writeManifest(dir string, entries []string) error {
	return durable.Replace(filepath.Join(dir, manifestName), []byte(strings.Join(entries, "\n")+"\n"))
}

func readManifest(dir string) (names []string, found bool, err error) {
	text, err := os.ReadFile(filepath.Join(dir, manifestName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' }), true, err
}

// upgradeManifest completes the list of a directory that an older version created.
func upgradeManifest(dir string) error {
	return editManifest(dir, func(entries []string) []string { return withNames(entries, newerMetadata) })
}

// contents are the paths in a directory, except for the list itself.
type contents struct {
	made, others []string
	listed       bool     // the directory has a list
	entries      []string // of the list, or the legacy images if there is none
}

// readContents returns empty contents for a directory that does not exist.
func readContents(dir string) (c contents, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	} else if err != nil {
		return c, err
	}
	if c.entries, c.listed, err = readManifest(dir); err != nil {
		return contents{}, err
	}
	if !c.listed {
		c.entries = legacyImages(entries)
	}
	for _, entry := range entries {
		if entry.Name() == manifestName {
			continue
		}
		name, temporary := durable.Replaces(entry.Name())
		if !temporary {
			name = entry.Name()
		}
		name = strings.TrimSuffix(name, stagingSuffix)
		path := filepath.Join(dir, entry.Name())
		if name == manifestName || slices.Contains(metadataNames, name) || slices.Contains(c.entries, name) {
			c.made = append(c.made, path)
		} else {
			c.others = append(c.others, path)
		}
	}
	return c, nil
}

// legacyImages returns the images that a version without lists created. Such a version used one format for each disk.
func legacyImages(entries []fs.DirEntry) (names []string) {
	for _, entry := range entries {
		disk, overlay := strings.CutSuffix(entry.Name(), ".qcow2")
		hasRaw := overlay && slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == disk+".raw" })
		if legacyImageName.MatchString(entry.Name()) && !hasRaw {
			names = append(names, entry.Name())
		}
	}
	return names
}

// Files returns the paths of the files that hamgr created in a directory, except for the list itself.
func Files(dir string) ([]string, error) {
	c, err := readContents(dir)
	return c.made, err
}

// Made is like Files, but returns nothing after an error. Do not decide on a deletion with it.
func Made(dir string) []string {
	files, _ := Files(dir)
	return files
}

// Dependent returns a user's image in dir that is backed by one of hamgr's files there, or "" if there is none.
func Dependent(dir string) (string, error) {
	c, err := readContents(dir)
	if err != nil {
		return "", err
	}
	for _, path := range c.others {
		chain, err := BackingChain(path)
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(chain, func(backing string) bool { return slices.Contains(c.made, backing) }) {
			return path, nil
		}
	}
	return "", nil
}

// Remove removes the files that hamgr created in a directory, and the directory too if it is empty then. It returns the
// other files. If it is interrupted, the rest is an unfinished replica.
func Remove(dir string) (stays []string, err error) {
	c, err := readContents(dir)
	if err != nil {
		return nil, err
	}
	if !c.listed && len(c.others) > 0 && len(c.made) > 0 { // without a list, the other files could pass for hamgr's
		if err := writeManifest(dir, c.entries); err != nil {
			return c.others, err
		}
	}
	if len(c.made) > 0 {
		mark := filepath.Join(dir, replicaMark) // It goes last, because images without it would pass for a primary copy.
		if err := removeFiles(dir, c.made, mark); err != nil {
			return c.others, err
		}
		if err := durable.Remove(mark); err != nil {
			return c.others, err
		}
	}
	if len(c.others) == 0 {
		if err := removeIfExists(filepath.Join(dir, manifestName)); err != nil {
			return nil, err
		}
		_ = os.Remove(dir) // fails if a user has just put a file there
	}
	return c.others, nil
}

// removeFiles turns the copy in dir into an unfinished one, and durably removes all paths except those to keep.
func removeFiles(dir string, paths []string, keep ...string) error {
	if err := withdrawClaims(dir); err != nil {
		return err
	}
	for _, path := range slices.DeleteFunc(paths, func(path string) bool { return slices.Contains(keep, path) }) {
		if err := RemoveImage(path); err != nil {
			return err
		}
	}
	return durable.SyncDir(dir)
}

func removeIfExists(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// RemoveEmpty removes a directory that contains nothing, or only the list.
func RemoveEmpty(dir string) {
	if c, err := readContents(dir); err == nil && len(c.made)+len(c.others) == 0 {
		_ = os.Remove(filepath.Join(dir, manifestName)) // the next call tries again
		_ = os.Remove(dir)
	}
}

// Move durably renames a directory. Files that hamgr did not create stay at their old paths.
func Move(dir, to string) error {
	if dir == to { // An earlier process may have been killed right after its rename.
		return durable.SyncDir(filepath.Dir(to))
	}
	c, err := readContents(dir)
	if err != nil {
		return err
	}
	if err := os.Rename(dir, to); err != nil {
		return err
	}
	if len(c.others) > 0 {
		err = errors.Join(os.Mkdir(dir, 0o711), Record(dir, detachedLabels(c.entries)...))
		for _, path := range c.others {
			err = errors.Join(err, os.Rename(filepath.Join(to, filepath.Base(path)), path))
		}
		err = errors.Join(err, durable.SyncDir(dir))
	}
	return errors.Join(err, durable.SyncDir(filepath.Dir(to)))
}

// removeDetached removes the files of the disks that a replica has had in earlier sessions. The caller holds d.syncing,
// and the hello on the device must be that of the current session.
func (d *Disks) removeDetached() {
	d.mu.Lock()
	kept := d.kept
	d.mu.Unlock()
	for _, path := range Made(d.dir) {
		name := strings.TrimSuffix(strings.TrimSuffix(filepath.Base(path), stagingSuffix), tableSuffix)
		attached := func(disk wire.Disk) bool { return strings.HasPrefix(name, disk.Target+".") }
		if !kept && legacyImageName.MatchString(name) && !slices.ContainsFunc(d.disks, attached) {
			_ = RemoveImage(path) // The next flush tries again.
		}
	}
}
