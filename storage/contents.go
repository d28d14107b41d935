package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/internal/durable"
)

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
	}
	if err != nil {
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
