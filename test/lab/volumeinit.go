package lab

import (
	"errors"
	"os"

	"github.com/hamgr/hamgr/test/volume"
)

// firstVolumeFD is the descriptor at which a host's init receives the mount of its first volume.
const firstVolumeFD = 4

// attachVolumes runs in a host's init. It attaches the inherited mounts below root.
func (s hostSpec) attachVolumes(root string) error {
	for i, v := range s.Volumes {
		if err := os.MkdirAll(root+v.Dir, 0o755); err != nil {
			return err
		}
		mount := os.NewFile(uintptr(firstVolumeFD+i), v.Dir)
		if err := errors.Join(volume.Attach(mount, root+v.Dir), mount.Close()); err != nil {
			return err
		}
	}
	return nil
}
