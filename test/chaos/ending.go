package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/catalogue"
)

const (
	// downLimit is how long an orderly shutdown may take: hamgr moves the guests away first, perhaps to
	// a host that has yet to copy their memory.
	downLimit = 2 * time.Minute
	// bootLimit is how long a host may take until hamgr runs there again, with libvirt.
	bootLimit = time.Minute
	// lateLimit is how long a run waits for a fault's scripts after they are overdue.
	lateLimit = 2 * time.Minute
)

// end waits until a fault is over, or ends it.
func (i *injector) end(ctx context.Context, d *done, id string) error {
	switch f := d.fault; {
	case f.Then == catalogue.Reboots:
		return i.rebooted(ctx, d.Host, id)
	case f.Then == catalogue.IsOff:
		if on, err := i.shutDown(ctx, d.Host, id); on || err != nil {
			return err
		}
	}
	i.awaitDepartures(ctx, *d)
	if err := sleep(ctx, d.Lasts.Duration); err != nil {
		return err
	}
	switch f := d.fault; {
	case d.heal != nil:
		return d.heal()
	case f.NeedsPowerOn():
		return i.boot(ctx, d, id)
	case f.Wish:
		i.grant(ctx, d, id)
		return nil
	}
	return i.undoneThere(ctx, d, id)
}

func (i *injector) rebooted(ctx context.Context, host, id string) error {
	err := i.await(ctx, downLimit+bootLimit+i.allowance, "it has rebooted", func(ctx context.Context) bool { return i.back(ctx, host, id) })
	if err != nil {
		return err
	}
	return i.booted(host)
}

// shutDown waits until a host is off, or on again: another fault may have had it boot.
func (i *injector) shutDown(ctx context.Context, host, id string) (on bool, err error) {
	err = i.await(ctx, downLimit+i.allowance, "it is off", func(ctx context.Context) bool {
		on = i.back(ctx, host, id)
		return on || i.down(ctx, host)
	})
	return on, err
}

func (i *injector) boot(ctx context.Context, d *done, id string) error {
	if err := i.powerOn(ctx, d.Host); err != nil || d.fault.Undo == "" {
		return err
	}
	return i.await(ctx, bootLimit, "it is undone after the boot", func(ctx context.Context) bool { return i.undone(ctx, d, d.Host, id) })
}

// await asks until it is so.
func (i *injector) await(ctx context.Context, limit time.Duration, what string, so func(context.Context) bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !so(ctx) {
		if sleep(ctx, look) != nil {
			return fmt.Errorf("not within %v: %s", limit, what)
		}
	}
	return nil
}

func (i *injector) back(ctx context.Context, host, id string) bool {
	says, err := i.run(ctx, host, back(id))
	return err == nil && strings.TrimSpace(says) == "back"
}

func (i *injector) undone(ctx context.Context, d *done, host, id string) bool {
	_, err := i.run(ctx, host, prelude(d.fault, i.site, d.Guest, id)+d.fault.Undo+"\n")
	return err == nil
}

// grant undoes a wish where the guest is by now. If there is none, or it does not obey, that is seen
// when it does not answer.
func (i *injector) grant(ctx context.Context, d *done, id string) {
	_ = i.await(ctx, bootLimit+i.allowance, "", func(ctx context.Context) bool {
		at, err := i.standing(d.Guest)
		return err == nil && at.Primary != "" && i.undone(ctx, d, at.Primary, id)
	})
}

// undoneThere waits for the shell that was left on the host. That shell may still be injecting the fault. If it is merely
// late, the run continues, so that its safety is checked.
func (i *injector) undoneThere(ctx context.Context, d *done, id string) error {
	began, limit := time.Now(), extra+d.fault.Takes+i.allowance
	ctx, cancel := context.WithTimeout(ctx, limit+lateLimit)
	defer cancel()
	said := ""
	for {
		says, err := i.run(ctx, d.Host, result(id))
		if err == nil {
			said = says
		}
		_, off := i.off.Load(d.Host)
		lines := strings.Split(strings.TrimSpace(says), "\n")
		switch last := lines[len(lines)-1]; {
		case err == nil && last == "undone":
			if took := time.Since(began); took > limit {
				d.Late = fmt.Sprintf("its scripts took %v, but the limit is %v", took.Round(time.Second), limit)
			}
			return nil
		case err == nil && last == "failed":
			d.Missed = strings.TrimSpace(says)
			return nil
		case err == nil && last == "stuck":
			return fmt.Errorf("not undone: %s", says)
		case err != nil && off:
			return nil
		}
		if sleep(ctx, look) != nil {
			return fmt.Errorf("not undone within %v; the scripts have printed %q", limit+lateLimit, said)
		}
	}
}
