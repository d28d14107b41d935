package definition

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
)

// review finds the access to the host that the new definition would add. It examines the definition in its final
// form, with a random path in place of the files that the restore creates.
func (p *RestorePlan) review(ctx context.Context, granted []guestxml.Access) error {
	placeholder := "/" + rand.Text()
	files := map[string]string{}
	for _, target := range p.from.Targets {
		files[target] = placeholder
	}
	if p.from.Firmware.Variables != nil {
		files[image.NVRAMTarget] = placeholder
	}

	text, err := p.Definition(files)
	if err != nil {
		return err
	}
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return err
	}
	_ = image.ResolveTree(ctx, p.host, t) // A volume that is not resolved counts as a privilege.

	currentVariables := p.tree.FindElement("os/nvram").NotNil().Text()
	for _, a := range t.HostAccess(placeholder) {
		switch {
		case slices.Contains(granted, a), currentVariables != "" && a.What == "nvram: "+currentVariables:
		case a.ReadOnlyFile != "" && isPublic(a.ReadOnlyFile):
			p.Reads = append(p.Reads, a.What)
		default:
			p.Privileges = append(p.Privileges, a.What)
		}
	}
	return nil
}

// isPublic reports whether every user of the host can read a file, or it does not exist.
func isPublic(path string) bool {
	if !filepath.IsAbs(path) {
		return false
	}
	st, err := os.Stat(path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	closed, err := ClosedDir(filepath.Dir(path))
	return err == nil && closed == "" && st.Mode().IsRegular() && st.Mode()&0o004 != 0
}

// ClosedDir returns the outermost directory on the way to path that not every user may traverse, or "" if there is
// none.
func ClosedDir(path string) (closed string, err error) {
	path, err = filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	for ; ; path = filepath.Dir(path) {
		st, err := os.Stat(path)
		if err != nil {
			return "", err
		}
		if st.Mode()&0o001 == 0 {
			closed = path
		}
		if path == filepath.Dir(path) {
			return closed, nil
		}
	}
}
