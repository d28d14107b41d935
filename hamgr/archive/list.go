package archive

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
)

// Listing contains the backups in a directory.
type Listing struct {
	Backups    []Backup     // by guest, and oldest first
	Unreadable []Unreadable // directories that may be backups of the guests
}

// Unreadable is a directory whose manifest is missing or cannot be read.
type Unreadable struct {
	Dir string
	Err error
}

// Guest returns the name of the guest as far as the directory's name tells it, or "".
func (u Unreadable) Guest() string {
	if parts := backupName.FindStringSubmatch(filepath.Base(u.Dir)); parts != nil {
		return parts[1]
	}
	return ""
}

// Has reports whether the listing contains a backup that is, or may be, one of the guest.
func (l Listing) Has(domain string) bool {
	return slices.ContainsFunc(l.Backups, func(b Backup) bool { return b.Domain == domain }) ||
		slices.ContainsFunc(l.Unreadable, func(u Unreadable) bool { return mayBeBackupOf(u.Dir, domain) })
}

// List finds the backups of the given guests in dir, or of all guests if none is given. It skips symbolic links, such as
// one named "latest".
func List(dir string, domains ...string) (Listing, error) {
	var l Listing
	entries, err := readDir(dir)
	if err != nil {
		return l, fmt.Errorf("list backups: %w", err)
	}

	for _, e := range entries {
		if !e.IsDir() || isPartial(e.Name()) {
			continue
		}
		path := filepath.Join(dir, e.Name())
		b, err := Open(path)
		switch {
		case err == nil && (len(domains) == 0 || slices.Contains(domains, b.Domain)):
			l.Backups = append(l.Backups, b)
		case err != nil && mayBeBackupOf(path, domains...):
			l.Unreadable = append(l.Unreadable, Unreadable{path, err})
		}
	}

	slices.SortFunc(l.Backups, func(a, b Backup) int {
		return cmp.Or(cmp.Compare(a.Domain, b.Domain), a.Time.Compare(b.Time), cmp.Compare(a.Dir, b.Dir))
	})
	return l, nil
}

// mayBeBackupOf decides by the directory's name. A directory with an unusual name may be a renamed backup if it
// contains a manifest or a definition, or cannot be searched. One that no longer exists was pruned a moment ago.
func mayBeBackupOf(dir string, domains ...string) bool {
	if !mayExist(dir) || filepath.Base(dir) == "lost+found" { // Only the file server's root may search the latter.
		return false
	}
	if parts := backupName.FindStringSubmatch(filepath.Base(dir)); parts != nil {
		return len(domains) == 0 || slices.ContainsFunc(domains, func(d string) bool { return safeName(d) == safeName(parts[1]) })
	}
	return mayExist(filepath.Join(dir, manifestFile)) || mayExist(filepath.Join(dir, originalFile))
}

// mayExist reports false only if a file is known to be missing.
func mayExist(path string) bool {
	_, err := lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// ErrNone means that a directory contains no backup of a guest.
var ErrNone = errors.New("no backup")

// Last returns the newest backup of a guest in dir, either among the external backups or among the others. It fails
// if an unreadable backup may be newer. The error is ErrNone if there is no backup.
func Last(dir, domain string, external bool) (Backup, error) {
	l, err := List(dir, domain)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Backup{}, err
	}
	var last Backup
	for _, b := range l.Backups {
		if b.External == external {
			last = b
		}
	}
	for _, u := range l.Unreadable {
		if name := filepath.Base(u.Dir); backupName.MatchString(name) && (last.Dir == "" || name > last.Name()) {
			return Backup{}, fmt.Errorf("the newest backup cannot be read: %w", u.Err)
		}
	}
	if last.Dir == "" {
		return last, fmt.Errorf("%w of %s in %s", ErrNone, domain, dir)
	}
	return last, nil
}
