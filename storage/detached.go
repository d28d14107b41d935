package storage

import (
	"path/filepath"
	"slices"
	"strings"
)

// SetDetached durably takes an image that hamgr created out of its copy, or returns it to the copy. Remove and Move
// leave a detached image where it is.
func SetDetached(path string, detached bool) error {
	dir, name := filepath.Split(path)
	from, to := name, detachedLabel+name
	if !detached {
		from, to = to, from
	}
	return editManifest(dir, func(entries []string) []string {
		if i := slices.Index(entries, from); i >= 0 {
			entries[i] = to
		}
		return entries
	})
}

// Detached returns the paths of the detached images in dir.
func Detached(dir string) (paths []string, err error) {
	c, err := readContents(dir)
	if err != nil {
		return nil, err
	}
	for _, name := range labelled(c.entries, detachedLabel) {
		if path := filepath.Join(dir, name); slices.Contains(c.others, path) {
			paths = append(paths, path)
		}
	}
	return paths, nil
}

// detachedLabels returns the entries that must stay with the detached images when their copy is moved.
func detachedLabels(entries []string) []string {
	return slices.DeleteFunc(slices.Clone(entries), func(e string) bool { return !strings.HasPrefix(e, detachedLabel) })
}
