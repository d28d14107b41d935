package testbed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	poll "github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/internal/footprint"
)

// releaseLimit is long because an idle Go program collects its garbage only every two minutes.
const releaseLimit = 3 * time.Minute

// Footprints are those of the daemons, by host.
type Footprints map[string]footprint.Footprint

// Footprints measures the daemons. It works only for hosts that use this machine's kernel.
func (b *Bed) Footprints() (Footprints, error) {
	all := Footprints{}
	for _, host := range b.hosts {
		dir, err := b.daemonDir(host)
		if err == nil {
			all[host], err = footprint.Of(dir)
		}
		if err != nil {
			return nil, fmt.Errorf("measure the daemon on %s: %w", host, err)
		}
	}
	return all, nil
}

// daemonDir returns the directory of a host's daemon in that host's /proc.
func (b *Bed) daemonDir(host string) (string, error) {
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/root/proc/[0-9]*/cmdline", b.Host(host).Pid()))
	for _, file := range files {
		text, _ := os.ReadFile(file) // The process may have exited.
		if args := strings.Split(string(text), "\x00"); len(args) > 1 && filepath.Base(args[0]) == "hamgr" &&
			(args[1] == "serve" || args[1] == "witness") {
			return filepath.Dir(file), nil
		}
	}
	return "", errors.Join(err, errors.New("it is not running"))
}

// AwaitFootprints waits until the daemons hold no more than they did before. No guest may be protected. It returns the
// last measurement.
func (b *Bed) AwaitFootprints(ctx context.Context, before Footprints) (now Footprints, err error) {
	poll.Within(ctx, releaseLimit, time.Second, func() bool {
		if now, err = b.Footprints(); err != nil {
			return false
		}
		for _, host := range b.hosts {
			if leaks := now[host].Leaks(before[host], len(b.hosts)-1); leaks != nil {
				err = errors.Join(err, fmt.Errorf("the daemon on %s has leaked: %w", host, leaks))
			}
		}
		return err == nil
	})
	return now, err
}
