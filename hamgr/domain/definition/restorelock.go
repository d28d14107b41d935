package definition

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Lock keeps other restores of the guest on this host out until the returned file is closed.
func (p *RestorePlan) Lock() (*os.File, error) {
	if err := os.MkdirAll(p.from.KeepDir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(p.keepPath(".lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := p.lockFile(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (p *RestorePlan) lockFile(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return fmt.Errorf("another restore of %s is in progress", p.from.Name)
	}
	if err != nil {
		return fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return nil
}
