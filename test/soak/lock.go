package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// lockFirst waits until one of the jobs is not blocked by another soak in the same working tree, and returns the first
// such job. The job stays locked until unlock is called or the process exits.
func (s *soak) lockFirst(ctx context.Context, jobs []*job) (j *job, unlock func(), err error) {
	for ctx.Err() == nil {
		for _, j := range jobs {
			f, err := s.tryLock(j)
			if err == nil {
				return j, func() { f.Close() }, nil
			}
			if !errors.Is(err, unix.EWOULDBLOCK) {
				return nil, nil, fmt.Errorf("lock %s: %w", j.name, err)
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	return nil, nil, ctx.Err()
}

func (s *soak) tryLock(j *job) (*os.File, error) {
	dir := filepath.Join(s.out, "locks")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	f, err := os.Create(filepath.Join(dir, fileName(cmp.Or(j.lock, j.name))))
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}
