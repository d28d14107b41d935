package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/hamgr/hamgr/test/testbed"
)

// section is a group of figures. Each has a file of its own here, and an entry in sections.
type section struct {
	name  string // of its result, and in -only
	limit time.Duration
	run   func(context.Context, *run) error
}

// run is what a section works with.
type run struct {
	*Report
	out   string // its directory for logs
	began time.Time
}

// say tells a person what is going on.
func (r *run) say(format string, args ...any) {
	fmt.Printf("[%5.1f s] %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// measure runs one section. What was measured before an error is written with it.
func (s section) measure(ctx context.Context, out string) error {
	ctx, cancel := context.WithTimeout(ctx, s.limit)
	defer cancel()
	r := &run{Report: NewReport(s.name), out: out + "/" + s.name, began: time.Now()}
	r.Versions["accel"] = testbed.Accel()
	err := s.run(ctx, r)
	if errors.Is(err, testbed.ErrNoKVM) { // Keep the results of earlier runs.
		return err
	}
	if err != nil {
		r.Error = err.Error()
	}
	err = errors.Join(err, r.Write(out), r.missed())
	fmt.Println()
	r.Table(os.Stdout)
	if err != nil {
		return fmt.Errorf("%s: %w", s.name, err)
	}
	return nil
}
