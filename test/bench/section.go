package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/test/testbed"
)

// section is a group of figures. Each has a file of its own here, and an entry in sections.
type section struct {
	name  string // of its result, and in -only
	limit time.Duration
	run   func(context.Context, *run) error
}

// part is a measurement within a section that can also run alone.
type part struct {
	name string // of its directory, and in -parts
	run  func(context.Context, *run) error
}

var onlyParts = flag.String("parts", "", "sections hosts, failover and drain: parts, separated by commas (default: all)")

// inParts returns a section that continues after a part has failed.
func inParts(name string, parts ...part) section {
	return section{name: name, limit: 3 * time.Hour, run: func(ctx context.Context, r *run) error {
		var all []string
		for _, p := range parts {
			all = append(all, p.name)
		}
		wanted, err := parseNames("part", *onlyParts, all)
		if err != nil {
			return err
		}
		var errs []error
		for _, p := range parts {
			if wanted != nil && !slices.Contains(wanted, p.name) {
				continue
			}
			r.say("part %s", p.name)
			own := &run{Report: r.Report, out: filepath.Join(r.out, p.name), began: r.began}
			if err := p.run(ctx, own); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w; logs are in %s", p.name, err, own.out))
			}
		}
		return errors.Join(errs...)
	}}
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
