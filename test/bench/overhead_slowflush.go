package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/testbed"
)

//go:embed slowflush/slowflush.c
var slowFlushSource string

const (
	flushDelay      = 5 * time.Millisecond
	slowFlushSwitch = "/run/bench-slow-flush"
)

// buildSlowFlush compiles a library that delays flushes while switchFile exists.
func buildSlowFlush(ctx context.Context, library, switchFile string) error {
	gcc := exec.CommandContext(ctx, "gcc", "-shared", "-fPIC", "-O2", "-o", library,
		fmt.Sprintf("-DSWITCH=%q", switchFile), fmt.Sprint("-DDELAY_US=", flushDelay.Microseconds()), "-x", "c", "-")
	gcc.Stdin = strings.NewReader(slowFlushSource)
	if text, err := gcc.CombinedOutput(); err != nil {
		return fmt.Errorf("build the library for slow flushes: %w: %s", err, text)
	}
	return nil
}

// installSlowFlush loads that library into each QEMU that h1 starts from now on.
func installSlowFlush(ctx context.Context, bed *testbed.Bed) error {
	if err := buildSlowFlush(ctx, filepath.Join(bed.Out, "bin", "slowflush.so"), slowFlushSwitch); err != nil {
		return err
	}
	_, err := bed.Run(ctx, "h1", "echo /opt/hamgr/bin/slowflush.so > /etc/ld.so.preload")
	return err
}

// withSlowFlush delays each flush of the guest's disk on h1 during a measurement.
func withSlowFlush(m measurement) measurement {
	return func(ctx context.Context, bed *testbed.Bed, c load.Client) (sample, error) {
		path := fmt.Sprintf("/proc/%d/root%s", bed.Host("h1").Pid(), slowFlushSwitch)
		defer os.Remove(path)
		if err := errors.Join(os.WriteFile(path, nil, 0o666), os.Chmod(path, 0o666)); err != nil {
			return nil, err
		}
		s, err := m(ctx, bed, c)
		if err != nil {
			return nil, err
		}
		delayed, err := os.ReadFile(path)
		if err == nil && len(delayed) == 0 {
			err = errors.New("no flush was delayed")
		}
		return s, err
	}
}
