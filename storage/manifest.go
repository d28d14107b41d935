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
)

// Users keep their own files beside a guest's disks: a backup, the disk of a clone, a snapshot's overlay. Their names
// do not tell them from hamgr's. Each directory therefore has a list of the files that hamgr created, and hamgr removes
// or moves only those.

// manifestName is that list, with one name per line. It stays until the directory is otherwise empty.
const manifestName = "made-by-hamgr"

var (
	// metadataNames always belong to hamgr.
	metadataNames = []string{replicaMark, promotedMark, failedName, flushedName, helloName}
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
	if err != nil {
		return nil, false, err
	}
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' }), true, nil
}

// upgradeManifest completes the list of a directory that a release below level 5 created; see metadata.keepsMark.
func upgradeManifest(dir string) error {
	return editManifest(dir, func(entries []string) []string { return withNames(entries, []string{promotedMark}) })
}

// editManifest writes the manifest only if edit has changed it. A directory without one starts with its legacy images.
func editManifest(dir string, edit func(entries []string) []string) error {
	c, err := readContents(dir)
	if err != nil {
		return err
	}
	if entries := edit(slices.Clone(c.entries)); !slices.Equal(entries, c.entries) {
		return writeManifest(dir, entries)
	}
	return nil
}
