package router

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
)

// Taps are a host's side of a router's cards.
type Taps struct {
	Names [Cards]string
	files [Cards]*os.File
}

// OpenTaps makes taps as ports of bridges of the calling thread's network, and takes them up. Nobody reads what comes there until a router is plugged in.
func OpenTaps(names, bridges [Cards]string) (*Taps, error) {
	t := &Taps{Names: names}
	for i, name := range names {
		var err error
		if t.files[i], err = openTap(name); err == nil && bridges[i] != "" {
			err = bridge.PlugIn(bridges[i], name)
		}
		if err != nil {
			return nil, errors.Join(err, t.Close())
		}
	}
	return t, nil
}

func openTap(name string) (*os.File, error) {
	fd, err := bridge.OpenTAP(name)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

// Close removes them.
func (t *Taps) Close() error {
	var errs []error
	for _, f := range t.files {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}

// PlugIn has a router use taps, which had no other, from now on. What has come there before is lost.
func (r *Router) PlugIn(t *Taps) error {
	for i, f := range t.files {
		if err := empty(f); err != nil {
			return err
		}
		go pump(f, func(frame []byte) {
			if r.taps.Load() == t {
				r.cards[i].Write(frame)
			}
		})
	}
	r.taps.Store(t)
	return nil
}

// Unplug has it hear nothing, and nobody hear it.
func (r *Router) Unplug() { r.taps.Store(nil) }

// empty reads all that waits at a tap.
func empty(f *os.File) error {
	c, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var fault error
	err = c.Read(func(fd uintptr) bool {
		for b := make([]byte, 70000); fault == nil; {
			_, fault = unix.Read(int(fd), b)
		}
		return true
	})
	if errors.Is(fault, unix.EAGAIN) {
		fault = nil
	}
	return errors.Join(err, fault)
}
