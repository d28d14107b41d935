package integration

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestLibvirtShutdownEnds checks that Shutdown stops a guest that libvirt would boot again, and that StayOn restores
// the setting of its definition.
func TestLibvirtShutdownEnds(t *testing.T) {
	b := newBench(t)
	const name = "dom-kiosk"
	b.must(b.h.Define(b.ctx,
		strings.Replace(firmwareGuest(t, name), "<devices>", "<on_poweroff>restart</on_poweroff><devices>", 1)))
	t.Cleanup(func() {
		b.must(b.h.Destroy(context.Background(), name))
		b.must(b.h.WithDomain(context.Background(), name, "undefine", func(d *libvirt.Domain) error {
			return d.Undefine()
		}))
	})
	b.must(b.h.StartDomain(b.ctx, name, 0, nil))
	for _, c := range []struct {
		do   func(context.Context, string) error
		want string
	}{{b.h.Shutdown, "destroy"}, {b.h.StayOn, "restart"}} {
		b.must(c.do(b.ctx, name))
		if got := b.look(name).Domain.OnPoweroff; got != c.want {
			t.Errorf("on_poweroff is %s, want %s", got, c.want)
		}
	}
}

// TestLibvirtFinishSleep checks that only a guest that has requested a suspend to RAM is put to sleep.
func TestLibvirtFinishSleep(t *testing.T) {
	b := newBench(t)
	guest := b.start("dom-sleeps",
		strings.Replace(firmwareGuest(t, "dom-sleeps"), "</os>", "</os><features><acpi/></features>", 1))
	hmp := func(command string) (output string) {
		b.must(b.h.Monitor(guest.Name).Execute(b.ctx, "human-monitor-command",
			map[string]string{"command-line": command}, &output))
		return strings.TrimSpace(output)
	}
	ordered := func() bool { return strings.HasSuffix(hmp("i /h 0x604"), "= 0x0400") }
	b.must(b.h.FinishSleep(b.ctx, guest.Name))
	// The register exists once the firmware has started.
	for end := time.Now().Add(patience); !ordered() && time.Now().Before(end); {
		hmp("o /h 0x604 0x400")
	}
	if is, err := b.h.RunState(b.ctx, guest.Name); err != nil || is != "running" {
		t.Fatalf("got the state %s (%v) before the request was completed, want running", is, err)
	}
	b.must(b.h.FinishSleep(b.ctx, guest.Name))
	is := ""
	for end := time.Now().Add(patience); is != "suspended" && time.Now().Before(end); {
		var err error
		is, err = b.h.RunState(b.ctx, guest.Name)
		b.must(err)
	}
	if is != "suspended" {
		t.Errorf("got the state %s, want suspended", is)
	}
}

// TestLibvirtNoAgent checks that calls fail quickly with ErrNoAgent if the agent is not configured, or is not running
// yet.
func TestLibvirtNoAgent(t *testing.T) {
	b := newBench(t)
	channel := "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel></devices>"
	for name, xml := range map[string]string{
		"without-agent": firmwareGuest(t, "without-agent"),
		"agent-away":    strings.Replace(firmwareGuest(t, "agent-away"), "</devices>", channel, 1),
	} {
		b.must(b.h.WithConnectionUnbounded(func(c *libvirt.Connect) error {
			d, err := c.DomainCreateXML(xml, 0)
			if err != nil {
				return err
			}
			return d.Free()
		}))
		began := time.Now()
		_, err := b.h.GuestClock(b.ctx, name)
		if took := time.Since(began); !errors.Is(err, virt.ErrNoAgent) || took > 15*time.Second {
			t.Errorf("%s: got %v after %v, want ErrNoAgent within 15 s", name, err, took)
		}
		t.Log(err)
		if err := b.h.SetGuestClock(b.ctx, name, 0); !errors.Is(err, virt.ErrNoAgent) {
			t.Errorf("%s: got %v when setting the clock, want ErrNoAgent", name, err)
		}
		b.must(b.h.Destroy(b.ctx, name))
	}
}

// TestLibvirtGuests checks that the list includes running and stopped guests, but no standbys.
func TestLibvirtGuests(t *testing.T) {
	b := newBench(t)
	g := b.guest("runs")
	b.must(b.h.Define(b.ctx, firmwareGuest(t, "off")))
	defer b.h.WithDomain(b.ctx, "off", "undefine", func(d *libvirt.Domain) error { return d.Undefine() })
	find := func(name string) []apiv1.HostGuest {
		all, err := b.h.Guests(b.ctx)
		b.must(err)
		return slices.DeleteFunc(all, func(g apiv1.HostGuest) bool { return g.Domain != name })
	}
	if got := find("runs"); len(got) != 1 || got[0].Autostart == nil || *got[0].Autostart ||
		got[0].UUID != g.UUID || got[0].MemoryBytes != g.MemoryBytes || !got[0].Running {
		t.Errorf("%+v, want %+v", got, g)
	}
	if got := find("off"); len(got) != 1 || got[0].Running || got[0].MemoryBytes == 0 {
		t.Errorf("got %+v, want one stopped guest with its memory size", got)
	}
	b.must(b.h.Suspend(b.ctx, "runs"))
	if got := find("runs"); len(got) != 1 || !got[0].Running {
		t.Errorf("got %+v for a suspended guest, want one running guest", got)
	}
	b.must(b.h.Destroy(b.ctx, "runs"))
	b.standby(g.XML)
	if got := find("runs"); len(got) != 0 {
		t.Errorf("got %+v for a standby, want no guest", got)
	}
}

// TestLibvirtGuestsOmitARehearsal checks that a rehearsal is not listed, although it runs like any guest.
func TestLibvirtGuestsOmitARehearsal(t *testing.T) {
	b := newBench(t)
	g := b.guest("rehearsed")
	socket := filepath.Join(b.dir, "nbd")
	b.must(os.WriteFile(socket, nil, 0o600))
	r, err := standby.Rehearse(b.ctx, b.h, standby.RehearsalSpec{
		Spec: standby.Spec{XML: g.XML}, Boot: true, Socket: socket, Dir: b.dir,
	})
	b.must(err)
	defer func() { b.must(r.End()) }()
	b.must(r.Run(b.ctx))
	all, err := b.h.Guests(b.ctx)
	b.must(err)
	listed := func(name string) bool {
		return slices.ContainsFunc(all, func(g apiv1.HostGuest) bool { return g.Domain == name })
	}
	if !listed(g.Name) || listed(r.Name) {
		t.Errorf("the guests are %+v, want %s without %s", all, g.Name, r.Name)
	}
}

// TestLibvirtStray checks that a guest that was started outside hamgr can be isolated and reconnected, and that a
// standby is not mistaken for such a guest.
func TestLibvirtStray(t *testing.T) {
	b := newBench(t)
	g := b.guest("stray")
	s, runs, err := b.h.Stray(b.ctx, "stray")
	b.must(err)
	if !runs || s.UUID != g.UUID {
		t.Fatalf("got %+v and running = %v, want a running guest with UUID %s", s, runs, g.UUID)
	}
	down := func() (n int) {
		for line := range strings.Lines(b.links()) {
			if strings.Contains(line, g.NICs[0].Tap+" ") || strings.Contains(line, g.NICs[1].Tap+" ") {
				n += strings.Count(line, "DOWN")
			}
		}
		return n
	}

	b.must(s.CutOff())
	b.must(s.CutOff())
	if cut, err := virt.IsolatedGuests(); err != nil || !cut[g.UUID] || down() != 2 {
		t.Errorf("got the isolated guests %v (%v), want this one with both taps down:\n%s", cut, err, b.links())
	}

	b.must(virt.Reconnect(g.UUID))
	if cut, err := virt.IsolatedGuests(); err != nil || len(cut) != 0 || down() != 0 {
		t.Errorf("got the isolated guests %v (%v), want none, and no tap down:\n%s", cut, err, b.links())
	}

	xml := g.XML
	b.must(b.h.Destroy(b.ctx, "stray"))
	b.must(s.CutOff()) // The taps no longer exist.
	b.standby(xml)
	if _, runs, err := b.h.Stray(b.ctx, "stray"); err != nil || runs {
		t.Errorf("got running = %v (%v) for a standby, want false", runs, err)
	}
}

// quickly is well below the 30 s for which libvirt waits for a hung QEMU, and above the 10 s that it takes to kill
// one.
const quickly = 20 * time.Second

// TestLibvirtHungGuest checks that a hung QEMU delays only the calls to itself. Other guests can still be checkpointed
// and started, and the hung one can be destroyed.
func TestLibvirtHungGuest(t *testing.T) {
	b := newBench(t)
	hung := b.guest("dom-hung")
	other := b.guestLike(hung, "dom-other")
	b.must(unix.Kill(hung.PID, unix.SIGSTOP))
	defer unix.Kill(hung.PID, unix.SIGCONT)

	var asking sync.WaitGroup
	for range 24 { // libvirtd has at most 20 workers.
		asking.Go(func() {
			ctx, cancel := context.WithTimeout(b.ctx, time.Second)
			defer cancel()
			if _, err := b.h.Lookup(ctx, hung.Name); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v from a hung QEMU, want a timeout", err)
			}
			if err := b.h.Suspend(ctx, hung.Name); err == nil {
				t.Error("got no error when suspending a hung QEMU, want one")
			}
		})
	}
	asking.Wait()

	b.quick("the hung guest's state", func(ctx context.Context) error {
		_, err := b.h.Inspect(ctx, hung.Name)
		return err
	})
	if _, err := image.InUse(b.ctx, b.h, []string{b.dir}, ""); !errors.Is(err, virt.ErrUnresponsive) {
		t.Errorf("got %v from InUse, want ErrUnresponsive instead of an answer from cached XML", err)
	}
	b.quick("another guest's QEMU", func(ctx context.Context) error {
		_, err := b.h.Lookup(ctx, other.Name)
		return err
	})
	b.quick("a checkpoint", func(context.Context) error { b.copyOf(other.Name); return nil })
	b.quick("another guest's start", func(context.Context) error { b.guestLike(other, "dom-third"); return nil })
	b.quick("the end of the hung guest", func(ctx context.Context) error { return b.h.Destroy(ctx, hung.Name) })
}

func (b *bench) quick(what string, f func(context.Context) error) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	began := time.Now()
	err := f(ctx)
	if took := time.Since(began); err != nil || took > quickly {
		b.Errorf("%s: got %v after %v, want success within %v", what, err, took, quickly)
	} else {
		b.Logf("%s took %v", what, took.Round(time.Millisecond))
	}
}

// endsWithin is how long libvirtd may take to exit before it is killed, as a service manager would do. With hung
// workers it would take 30 s, and be unreachable meanwhile.
const endsWithin = 5 * time.Second

// restart terminates libvirtd, which the lab starts again immediately. It first waits if libvirtd is not back yet from
// the previous restart.
func (b *bench) restart() {
	b.Helper()
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		all, err := filepath.Glob("/proc/[0-9]*/comm")
		b.must(err)
		for _, file := range all {
			if name, _ := os.ReadFile(file); strings.TrimSpace(string(name)) != "libvirtd" {
				continue
			}
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			b.must(err)
			libvirtd, err := unix.PidfdOpen(pid, 0)
			b.must(err)
			b.must(unix.PidfdSendSignal(libvirtd, unix.SIGTERM, nil, 0))
			time.AfterFunc(endsWithin, func() {
				_ = unix.PidfdSendSignal(libvirtd, unix.SIGKILL, nil, 0) // It has usually exited already.
				unix.Close(libvirtd)
			})
			return
		}
	}
	b.Fatal("found no libvirtd process to restart")
}

// TestLibvirtRestart checks that calls survive a restart of libvirtd. A standby that is starting meanwhile is started
// once, a waiting one keeps waiting, and its guest can be restored.
func TestLibvirtRestart(t *testing.T) {
	b := newBench(t)
	before := b.guest("dom-restart")
	was, err := before.Devices()
	b.must(err)
	for range 3 {
		b.restart()
		for range 20 {
			now, err := b.h.Inspect(b.ctx, before.Name)
			b.must(err)
			is, err := now.Devices()
			b.must(err)
			if strings.Join(is, ",") != strings.Join(was, ",") {
				t.Fatalf("got the devices %q after a restart, want %q", is, was)
			}
		}
	}

	c := b.copyOf(before.Name)
	b.must(b.h.Destroy(b.ctx, before.Name))
	soon := time.AfterFunc(100*time.Millisecond, b.restart)
	defer soon.Stop()
	s := b.standby(before.XML)
	b.fill(s, c)
	b.must(s.Activate(b.ctx, func(w io.Writer) error {
		b.restart()
		return c.restore(w)
	}))
	b.restart()
	b.must(s.Settle(b.ctx))
	defer b.h.Destroy(b.ctx, s.Name)

	if i := b.look(s.Name); !i.Running() || i.PID != s.PID {
		t.Errorf("got %+v, want a running guest with the standby's PID %d", i, s.PID)
	}
	const at = 1 << 20
	if got := b.memory(s.Name, at, 4096); !bytes.Equal(got, c.ram[c.main()][at:][:4096]) {
		t.Log("the guest has written there since")
	}
}
