package lab

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/volume"
)

// AddVolume mounts an empty volume in a running host that shares this machine's kernel. Like the volumes in Spec, it is
// mounted again at every boot.
func (h *Host) AddVolume(spec Volume) error {
	v, err := spec.create()
	if err != nil {
		return err
	}
	if err := h.mount(v, spec.Dir); err != nil {
		return errors.Join(err, v.Close())
	}

	h.volumes.mu.Lock()
	defer h.volumes.mu.Unlock()
	h.volumes.list = append(h.volumes.list, v)
	h.spec.Volumes = append(slices.Clone(h.spec.Volumes), spec)
	return nil
}

// RemoveVolume pulls out the volume at dir, even if files on it are open, and returns its description.
func (h *Host) RemoveVolume(dir string) (Volume, error) {
	v, err := h.Volume(dir)
	if err != nil {
		return Volume{}, err
	}
	if h.State() != StateOff {
		if err := h.unmount(dir); err != nil {
			return Volume{}, err
		}
	}

	h.volumes.mu.Lock()
	defer h.volumes.mu.Unlock()
	i := slices.Index(h.volumes.list, v)
	spec := h.spec.Volumes[i]
	h.volumes.list = slices.Delete(h.volumes.list, i, i+1)
	h.spec.Volumes = slices.Delete(slices.Clone(h.spec.Volumes), i, i+1)
	return spec, v.Close()
}

// ReplaceVolume swaps the volume at dir for an empty one while the host runs.
func (h *Host) ReplaceVolume(dir string) error {
	spec, err := h.RemoveVolume(dir)
	if err != nil {
		return err
	}
	return h.AddVolume(spec)
}

// RepairVolume heals the device at dir, checks its file system and mounts it again, with the data that had reached the
// device. It fails if a process keeps a file on the volume open.
func (h *Host) RepairVolume(dir string) error {
	v, err := h.Volume(dir)
	if err != nil {
		return err
	}
	if err := h.unmount(dir); err != nil {
		return err
	}
	if err := v.PowerOn(); err != nil {
		return fmt.Errorf("repair %s on %s: %w", dir, h.Name, err)
	}
	return h.mount(v, dir)
}

func (h *Host) mount(v *volume.Volume, dir string) error {
	mount, err := v.Mount()
	if err != nil {
		return err
	}
	defer mount.Close()

	return h.inside("mount "+dir, func() error {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		return volume.Attach(mount, dir)
	})
}

func (h *Host) unmount(dir string) error {
	return h.inside("unmount "+dir, func() error { return unix.Unmount(dir, unix.MNT_DETACH) })
}
