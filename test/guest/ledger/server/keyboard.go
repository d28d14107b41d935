package server

import (
	"errors"
	"net/url"
	"sync"

	"golang.org/x/sys/unix"
)

// keyboard collects what is typed at the guest's first virtual terminal.
type keyboard struct {
	mu   sync.Mutex
	tty  int // 0 until the first request
	text []byte
}

func (k *keyboard) typed(url.Values) (_ any, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.tty == 0 {
		if k.tty, err = openTerminal(); err != nil {
			return nil, err
		}
	}
	buf := make([]byte, 4096) // The terminal keeps no more than this.
	n, err := unix.Read(k.tty, buf)
	if err != nil && !errors.Is(err, unix.EAGAIN) {
		return nil, err
	}
	k.text = append(k.text, buf[:max(n, 0)]...)
	return string(k.text), nil
}

// openTerminal turns line editing off, so that keys can be read before the end of their line.
func openTerminal() (fd int, err error) {
	if fd, err = unix.Open("/dev/tty1", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0); err != nil {
		return 0, err
	}
	mode, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return fd, err
	}
	mode.Lflag &^= unix.ICANON
	return fd, unix.IoctlSetTermios(fd, unix.TCSETS, mode)
}
