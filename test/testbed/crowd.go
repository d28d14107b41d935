package testbed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
)

// Crowd is many small guests that run on one host and are asked all the time.
type Crowd struct {
	*Bed
	Guests []image.Guest
}

const (
	// crowdAtOnce is how many of them boot, or get their replica, at a time: all of them share a few cores.
	crowdAtOnce = 4
	crowdLimit  = 5 * time.Minute
	observe     = 3 * time.Second // how long the guests are observed before and after a power failure
)

// StartCrowd starts n guests on a host, and returns when all of them answer.
func (b *Bed) StartCrowd(ctx context.Context, host string, n int) (*Crowd, error) {
	c := &Crowd{Bed: b}
	if err := image.BuildEcho(ctx, filepath.Join(b.Out, "guest")); err != nil {
		return nil, err
	}
	for i := range n {
		c.Guests = append(c.Guests, image.Guest{Name: fmt.Sprint("c", i+1), Echo: true, MemoryMiB: image.EchoMiB,
			MAC: fmt.Sprintf("52:54:00:78:01:%02x", 110+i), IP: fmt.Sprintf("10.78.0.%d/24", 110+i)})
	}
	return c, c.each(func(g image.Guest) error { return b.Start(ctx, host, g) })
}

// StartBareCrowd starts n guests without an operating system on a host. Each has a small disk and a network interface.
func (b *Bed) StartBareCrowd(ctx context.Context, host string, n int) (*Crowd, error) {
	c := &Crowd{Bed: b}
	for i := range n {
		c.Guests = append(c.Guests, image.Guest{
			Name: fmt.Sprint("c", i+1), Bare: true, MemoryMiB: image.EchoMiB,
			MAC: fmt.Sprintf("52:54:00:78:01:%02x", 110+i), Disks: []image.Disk{{SizeMiB: 16, Idle: true}},
		})
	}
	return c, c.each(func(g image.Guest) error { return b.Start(ctx, host, g) })
}

func address(g image.Guest) string { return strings.TrimSuffix(g.IP, "/24") }

// each does something for every guest, a few at a time.
func (c *Crowd) each(do func(g image.Guest) error) error {
	errs := make(chan error, len(c.Guests))
	turn := make(chan struct{}, crowdAtOnce)
	for _, g := range c.Guests {
		turn <- struct{}{}
		go func() {
			errs <- do(g)
			<-turn
		}()
	}
	var all []error
	for range c.Guests {
		all = append(all, <-errs)
	}
	return errors.Join(all...)
}

// Protect protects all of them.
func (c *Crowd) Protect(ctx context.Context, host string, flags ...string) error {
	err := c.each(func(g image.Guest) error {
		_, err := c.Bed.Protect(ctx, host, g.Name, flags...)
		return err
	})
	if err != nil {
		return err
	}
	return c.Await(ctx, host, "all protected", func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Protected })
}

// Await waits until a host says of each guest that it is so.
func (c *Crowd) Await(ctx context.Context, host, what string, so func(apiv1.ProtectionStatus) bool) error {
	_, err := c.WaitStatus(ctx, host, crowdLimit, what, func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		n := 0
		for _, p := range s.Protections {
			if so(p) {
				n++
			}
		}
		return n == len(c.Guests)
	})
	return err
}

// HostLoss is what became of a crowd whose host lost its power; times in ms.
type HostLoss struct {
	Back  []float64 // from the power-off until a guest answered again, the first one first
	Lists []float64 // how long virsh list took on the backup meanwhile

	Decided, Running []float64 // when the managers had decided, and heard that it runs, for each guest
}

// LoseHost pulls the plug of the host that has all the guests, which have their replicas on another, and returns
// when the managers know that all run there, or do not. While it waits every guest is pinged.
func (c *Crowd) LoseHost(ctx context.Context, host, backup string) (o HostLoss, err error) {
	stop := c.watch(ctx, backup)
	defer stop()
	time.Sleep(observe)
	off, err := c.Host(host).PowerOff()
	if err != nil {
		return o, err
	}
	failed := c.Await(ctx, backup, "all run on "+backup, func(p apiv1.ProtectionStatus) bool {
		return p.Primary == backup && p.Phase != core.Recovering && p.Phase != core.Lost
	})
	time.Sleep(observe)
	stop()
	if o.Back, err = c.back(off); err == nil {
		o.Lists, err = c.lists(backup, off)
	}
	events, noEvents := c.Events(ctx, backup)
	for _, e := range events {
		switch after := ms(e.Time.Sub(off)); e.Kind {
		case core.FailOver:
			o.Decided = append(o.Decided, after)
		case core.Restored:
			o.Running = append(o.Running, after)
		}
	}
	return o, errors.Join(failed, err, noEvents)
}

// watch pings every guest, and asks libvirt on a host for its list, until stop is called.
func (c *Crowd) watch(ctx context.Context, libvirt string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	begin := func(host, script string) {
		work.Go(func() { _, _ = c.Run(ctx, host, script) }) // The script is killed, so it always fails.
	}
	var pings strings.Builder
	for _, g := range c.Guests {
		fmt.Fprintf(&pings, "ping -n -D -i 0.2 %s >/var/log/lab/ping-%s 2>&1 &\n", address(g), g.Name)
	}
	begin("client", pings.String()+"wait")
	begin(libvirt, `while sleep 0.2; do a=$(date +%s%N); virsh list >/dev/null && echo $a $(date +%s%N); done >/var/log/lab/virsh-list`)
	return sync.OnceFunc(func() {
		_, _ = c.Host("client").Exec(context.WithoutCancel(ctx), "pkill", "-x", "ping")
		cancel()
		work.Wait()
	})
}

// onItsWay is how long after a power-off an answer may still come that the guest has given before.
const onItsWay = 100 * time.Millisecond

func (c *Crowd) back(off time.Time) (took []float64, err error) {
	for _, g := range c.Guests {
		log, err := os.ReadFile(filepath.Join(c.Out, "logs", "client", "ping-"+g.Name))
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(log)) { // [1734465600.123456] 64 bytes from ...
			stamp, rest, _ := strings.Cut(strings.TrimPrefix(line, "["), "] ")
			at, err := strconv.ParseFloat(stamp, 64)
			if err != nil || !strings.Contains(rest, "bytes from") {
				continue
			}
			if after := time.UnixMicro(int64(at * 1e6)).Sub(off); after > onItsWay {
				took = append(took, ms(after))
				break
			}
		}
	}
	slices.Sort(took)
	return took, nil
}

func (c *Crowd) lists(host string, since time.Time) (took []float64, err error) {
	log, err := os.ReadFile(filepath.Join(c.Out, "logs", host, "virsh-list"))
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(log)) {
		var from, to int64
		if _, err := fmt.Sscan(line, &from, &to); err == nil && time.Unix(0, from).After(since) {
			took = append(took, float64(to-from)/1e6)
		}
	}
	if took == nil {
		err = errors.New("virsh list was never answered on " + host)
	}
	return took, err
}
