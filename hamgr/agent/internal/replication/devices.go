package replication

import (
	"errors"
	"slices"
)

var errDevices = errors.New("a device or CPU was attached or detached; restarting the sync")

// checkDevices returns errDevices if the guest's devices differ from those at the start of the session.
func checkDevices(l *link) error {
	now, err := l.node.Libvirt.Inspect(l.ctx, l.policy.Domain)
	if err != nil {
		return err
	}
	was, err := l.info.Devices()
	if err != nil {
		return err
	}
	is, err := now.Devices()
	if err != nil {
		return err
	}

	if !slices.Equal(was, is) {
		return errDevices
	}
	return nil
}
