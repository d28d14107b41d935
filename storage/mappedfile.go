package storage

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"

	"golang.org/x/sys/unix"
)

// mappedFile accesses a file through a shared mapping, because hugetlbfs does not support write(2).
type mappedFile struct {
	*os.File
	memory []byte // nil after Close
}

// mapFile maps the first size bytes of f. The result owns f, unless there is an error.
func mapFile(f *os.File, size uint64) (file, error) {
	memory, err := unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, &os.PathError{Op: "mmap", Path: f.Name(), Err: err}
	}
	return &mappedFile{f, memory}, nil
}

// WriteAllAt implements file.
func (m *mappedFile) WriteAllAt(pieces [][]byte, off int64) error {
	return m.guard(off, func() {
		for _, p := range pieces {
			off += int64(copy(m.memory[off:][:len(p)], p))
		}
	})
}

// ReadAt implements file.
func (m *mappedFile) ReadAt(p []byte, off int64) (n int, err error) {
	err = m.guard(off, func() { n = copy(p, m.memory[off:][:len(p)]) })
	return n, err
}

// guard turns a fault during access into an error. The kernel raises SIGBUS for a page that it cannot provide, for
// example after a hardware error. That must fail one replica, and not the daemon that holds all of them.
func (m *mappedFile) guard(off int64, access func()) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if fault := recover(); fault != nil {
			err = fmt.Errorf("access %s at offset %#x: %v", m.Name(), off, fault)
		}
	}()
	access()
	return nil
}

// Close unmaps and closes the file.
func (m *mappedFile) Close() error {
	memory := m.memory
	m.memory = nil
	return errors.Join(unix.Munmap(memory), m.File.Close())
}
