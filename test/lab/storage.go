package lab

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/hamgr/hamgr/test/volume"
)

// Volume describes a file system that each stock host gets in addition to its root file system. Unlike the root file
// system, a volume discards unsynced data when the host loses power, and its device can fail. See package volume.
type Volume struct {
	Dir  string // mount point inside the host
	Size int64  // in bytes

	Speed *volume.Speed // makes the device a slow one, whose speed can be changed later
}

func (v Volume) create() (*volume.Volume, error) {
	if v.Speed != nil {
		return volume.NewSlow(v.Size, *v.Speed)
	}
	return volume.New(v.Size)
}

// volumes holds the volumes of one host, in the order of hostSpec.Volumes.
type volumes struct {
	mu   sync.Mutex
	list []*volume.Volume
	cut  bool // the power was cut, and the volumes have not been mounted again
}

// Volume returns the volume that is mounted at dir inside the host, for injecting faults.
func (h *Host) Volume(dir string) (*volume.Volume, error) {
	h.volumes.mu.Lock()
	defer h.volumes.mu.Unlock()
	for i, v := range h.volumes.list {
		if h.spec.Volumes[i].Dir == dir {
			return v, nil
		}
	}
	return nil, fmt.Errorf("%s has no volume at %s", h.Name, dir)
}

// powerOn creates the volumes at the first boot and remounts them at every later one. It returns a mount of each for
// the host's init. The caller must close the mounts, even after an error.
func (vs *volumes) powerOn(specs []Volume) (mounts []*os.File, err error) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	for i, spec := range specs {
		if i < len(vs.list) {
			err = vs.list[i].PowerOn()
		} else {
			err = vs.create(spec)
		}
		if err != nil {
			return mounts, fmt.Errorf("volume at %s: %w", spec.Dir, err)
		}
		mount, err := vs.list[i].Mount()
		if err != nil {
			return mounts, fmt.Errorf("volume at %s: %w", spec.Dir, err)
		}
		mounts = append(mounts, mount)
	}
	vs.cut = false
	return mounts, nil
}

func (vs *volumes) create(spec Volume) error {
	v, err := spec.create()
	if err == nil {
		vs.list = append(vs.list, v)
	}
	return err
}

// cutPower discards the unsynced data of all volumes.
func (vs *volumes) cutPower() (err error) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if vs.cut {
		return nil
	}
	vs.cut = true
	for _, v := range vs.list {
		err = errors.Join(err, v.CutPower())
	}
	return err
}

func (vs *volumes) close() {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	for _, v := range vs.list {
		v.Close()
	}
	vs.list = nil
}
