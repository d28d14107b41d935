package image

import (
	"context"
	"errors"
	"io/fs"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/internal/volume"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Absent returns the name of the first image in the backing chain of a <disk> element that this host lacks, or "".
func Absent(ctx context.Context, h *virt.Host, disk *etree.Element) (string, error) {
	for _, source := range disk.FindElements(".//source") {
		name := nameOf(source)
		absent, err := isAbsent(ctx, h, name)
		if err != nil {
			return "", err
		}
		if absent {
			return name, nil
		}
	}
	return "", nil
}

// isAbsent reports whether this host is known to lack an image, which is given as a path or as POOL/VOLUME.
func isAbsent(ctx context.Context, h *virt.Host, name string) (bool, error) {
	at, err := volume.Locate(ctx, h, name)
	if err != nil {
		return false, err
	}
	if at.Path == "" || at.Missing != nil {
		return at.Missing != nil, nil
	}

	_, err = statImage(ctx, at.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return false, err
}
