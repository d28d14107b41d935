package router

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/bridge"
)

// frameBufferSize leaves room for a 64 KiB packet with its headers.
const frameBufferSize = 70000

// Taps is the host's side of a router's network cards.
type Taps struct {
	Names [Cards]string
	files [Cards]*os.File
}

// OpenTaps creates taps on bridges in the calling thread's namespace, and brings them up. Their frames are not read
// until a router is plugged in.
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

// Close removes the taps.
func (t *Taps) Close() error {
	var errs []error
	for _, f := range t.files {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}

// PlugIn connects a router to unused taps. It discards the frames that they have already received.
func (r *Router) PlugIn(t *Taps) error {
	for i, f := range t.files {
		if err := discardFrames(f); err != nil {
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

// Unplug disconnects the router from its taps.
func (r *Router) Unplug() { r.taps.Store(nil) }

// discardFrames discards the frames that are waiting on a tap.
func discardFrames(f *os.File) error {
	c, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var fault error
	err = c.Read(func(fd uintptr) bool {
		for b := make([]byte, frameBufferSize); fault == nil; {
			_, fault = unix.Read(int(fd), b)
		}
		return true
	})
	if errors.Is(fault, unix.EAGAIN) {
		fault = nil
	}
	return errors.Join(err, fault)
}

// pump forwards frames until the tap is closed.
func pump(from *os.File, to func(frame []byte)) {
	for b := make([]byte, frameBufferSize); ; {
		n, err := from.Read(b)
		if err != nil {
			return
		}
		to(b[:n])
	}
}
