// Package secondcopy checks the promise that planned work always leaves a bootable copy of a guest on a second host.
package secondcopy

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/lab"
)

// interval is much shorter than a resync of the smallest guest, which includes a copy of its memory.
const interval = 100 * time.Millisecond

// Watch asks the hosts continuously for each guest's copies. The returned function ends that, and fails if a guest has
// had a bootable copy on only one host.
func Watch(ctx context.Context, hosts []*lab.Host, guests []string) (end func() error) {
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan error, len(guests))
	for _, guest := range guests {
		go func() { results <- watch(ctx, hosts, guest) }()
	}
	return func() (err error) {
		cancel()
		for range guests {
			err = errors.Join(err, <-results)
		}
		return err
	}
}

func watch(ctx context.Context, hosts []*lab.Host, guest string) error {
	var w copyWatch
	for turn := 0; wait.Sleep(ctx, interval) == nil; {
		socket := fmt.Sprintf("/proc/%d/root/run/hamgr/hamgr.sock", hosts[turn%len(hosts)].Pid())
		disks, err := client.NewSocketClient(socket).Disks(ctx, guest, nil)
		if err != nil { // That host may be restarting.
			turn++
		} else if err := w.observe(disks.Copies); err != nil {
			return fmt.Errorf("%s, at %s: %w", guest, time.Now().UTC().Format(time.TimeOnly), err)
		}
	}
	return nil
}

// copyWatch follows the copies of one guest during one step.
type copyWatch struct {
	ranOn   map[string]bool // by host, and by host and directory
	exposed bool            // in the previous list
}

// observe fails if two successive lists have a bootable copy on fewer than two hosts. One list proves nothing, because
// the hosts do not respond at the same moment.
func (w *copyWatch) observe(copies []apiv1.DiskCopy) error {
	if w.ranOn == nil {
		w.ranOn = map[string]bool{}
	}
	hosts := map[string]bool{}
	var list []string
	for _, c := range copies {
		place := c.Host + ":" + c.Dir
		if c.Running || c.State == core.CopyUpToDate && c.Role == core.RolePrimary {
			w.ranOn[c.Host], w.ranOn[place] = true, true
		}
		// After the cluster state was restored, even the disks that the guest has just left count as diverged.
		related := !c.Diverged || w.ranOn[place]
		bootable := related && (c.State == core.CopyUpToDate || c.State == core.CopyOutdated)
		recent := c.Dir != "" || w.ranOn[c.Host] // hamgr never deletes the user's images, however old they are.
		if bootable && recent || c.State == core.CopyUnknown {
			hosts[c.Host] = true
		}
		list = append(list, fmt.Sprintf("%s:%s is %s (diverged: %t)", c.Host, c.Dir, c.State, c.Diverged))
	}
	if w.exposed && len(hosts) < 2 {
		return fmt.Errorf("planned work has left no bootable copy on a second host: %s", strings.Join(list, ", "))
	}
	w.exposed = len(hosts) < 2
	return nil
}
