package testbed

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/test/internal/imagecheck"
)

// CheckImages has qemu-img check the qcow2 images in the directories of a host, and returns their number. If include is
// not nil, it selects the paths. The host must run, and must share this machine's kernel.
func (b *Bed) CheckImages(ctx context.Context, host string, include func(path string) bool, dirs ...string) (int, error) {
	var paths []string
	for _, dir := range dirs {
		paths = append(paths, b.PathOn(host, dir))
	}
	images, err := imagecheck.Tree(ctx, include, paths...)
	if err != nil {
		return images, fmt.Errorf("damaged images on %s: %w", host, err)
	}
	return images, nil
}
