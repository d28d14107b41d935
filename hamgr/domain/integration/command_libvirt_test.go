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

// TestLibvirtShutdownEnds: a guest that libvirt boots anew each time ends when hamgr shuts it down. If it stays, its definition counts again.
func TestLibvirtShutdownEnds(t *testing.T) {
	b := newBench(t)
	const name = "dom-kiosk"
	b.must(b.h.Define(b.ctx, strings.Replace(firmwareGuest(t, name), "<devices>", "<on_poweroff>restart</on_poweroff><devices>", 1)))
	t.Cleanup(func() {
		b.must(b.h.Destroy(context.Background(), name))
		b.must(b.h.WithDomain(context.Background(), name, "undefine", func(d *libvirt.Domain) error { return d.Undefine() }))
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

// TestLibvirtFinishSleep: a guest that has ordered its sleep falls asleep, and no other one does.
func TestLibvirtFinishSleep(t *testing.T) {
	b := newBench(t)
	guest := b.start("dom-sleeps", strings.Replace(firmwareGuest(t, "dom-sleeps"), "</os>", "</os><features><acpi/></features>", 1))
	hmp := func(command string) (output string) {
		b.must(b.h.Monitor(guest.Name).Execute(b.ctx, "human-monitor-command", map[string]string{"command-line": command}, &output))
		return strings.TrimSpace(output)
	}
	ordered := func() bool { return strings.HasSuffix(hmp("i /h 0x604"), "= 0x0400") }
	b.must(b.h.FinishSleep(b.ctx, guest.Name))
	for end := time.Now().Add(patience); !ordered() && time.Now().Before(end); { // its firmware has to begin
		hmp("o /h 0x604 0x400")
	}
	if is, err := b.h.RunState(b.ctx, guest.Name); err != nil || is != "running" {
		t.Fatalf("before: %s, %v", is, err)
	}
	b.must(b.h.FinishSleep(b.ctx, guest.Name))
	is := ""
	for end := time.Now().Add(patience); is != "suspended" && time.Now().Before(end); {
		var err error
		is, err = b.h.RunState(b.ctx, guest.Name)
		b.must(err)
	}
	if is != "suspended" {
		t.Errorf("it is %s", is)
	}
}

// TestLibvirtNoAgent: a guest without an agent, or with one that is not there yet, costs a moment, and is told from other faults.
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
			t.Errorf("%s: %v after %v", name, err, took)
		}
		t.Log(err)
		if err := b.h.SetGuestClock(b.ctx, name, 0); !errors.Is(err, virt.ErrNoAgent) {
			t.Errorf("%s: %v", name, err)
		}
		b.must(b.h.Destroy(b.ctx, name))
	}
}

// TestLibvirtGuests: the list has guests that run and that are off, and no standby.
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
	if got := find("runs"); len(got) != 1 || got[0] != (apiv1.HostGuest{Domain: "runs", UUID: g.UUID, MemoryBytes: g.MemoryBytes, Running: true}) {
		t.Errorf("%+v, want %+v", got, g)
	}
	if got := find("off"); len(got) != 1 || got[0].Running || got[0].MemoryBytes == 0 {
		t.Errorf("%+v", got)
	}
	b.must(b.h.Suspend(b.ctx, "runs"))
	if got := find("runs"); len(got) != 1 || !got[0].Running {
		t.Errorf("suspended by its user: %+v", got)
	}
	b.must(b.h.Destroy(b.ctx, "runs"))
	b.standby(g.XML)
	if got := find("runs"); len(got) != 0 {
		t.Errorf("a standby is listed: %+v", got)
	}
}

// TestLibvirtGuestsOmitARehearsal checks that a rehearsal is not listed, although it runs like any guest.
func TestLibvirtGuestsOmitARehearsal(t *testing.T) {
	b := newBench(t)
	g := b.guest("rehearsed")
	socket := filepath.Join(b.dir, "nbd")
	b.must(os.WriteFile(socket, nil, 0o600))
	r, err := standby.Rehearse(b.ctx, b.h, standby.RehearsalSpec{Spec: standby.Spec{XML: g.XML}, Boot: true, Socket: socket, Dir: b.dir})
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

// TestLibvirtStray: a guest that somebody has started is cut off, is known to be, and gets its network
// back. A standby is not taken for such a guest.
func TestLibvirtStray(t *testing.T) {
	b := newBench(t)
	g := b.guest("stray")
	s, runs, err := b.h.Stray(b.ctx, "stray")
	b.must(err)
	if !runs || s.UUID != g.UUID {
		t.Fatalf("%+v, runs: %v", s, runs)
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
		t.Errorf("cut off: %v, %v, %s", cut, err, b.links())
	}
	b.must(virt.Reconnect(g.UUID))
	if cut, err := virt.IsolatedGuests(); err != nil || len(cut) != 0 || down() != 0 {
		t.Errorf("connected again: %v, %v, %s", cut, err, b.links())
	}
	xml := g.XML
	b.must(b.h.Destroy(b.ctx, "stray"))
	b.must(s.CutOff()) // nothing is left to cut off
	b.standby(xml)
	if _, runs, err := b.h.Stray(b.ctx, "stray"); err != nil || runs {
		t.Errorf("a standby was taken for a guest: %v, %v", runs, err)
	}
}

// quickly is much less than the half minute for which libvirt waits for a QEMU that hangs. It gives one that is to end ten seconds.
const quickly = 20 * time.Second

// TestLibvirtHungGuest: a QEMU that hangs keeps nobody waiting but those who ask it: neither another guest and its checkpoints
// nor the start of a third one, nor its own end.
func TestLibvirtHungGuest(t *testing.T) {
	b := newBench(t)
	hung := b.guest("dom-hung")
	other := b.guestLike(hung, "dom-other")
	b.must(unix.Kill(hung.PID, unix.SIGSTOP))
	defer unix.Kill(hung.PID, unix.SIGCONT)
	var asking sync.WaitGroup
	for range 24 { // libvirtd has 20 workers at most
		asking.Go(func() {
			ctx, cancel := context.WithTimeout(b.ctx, time.Second)
			defer cancel()
			if _, err := b.h.Lookup(ctx, hung.Name); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a QEMU that hangs has answered: %v", err)
			}
			if err := b.h.Suspend(ctx, hung.Name); err == nil {
				t.Error("a QEMU that hangs was suspended")
			}
		})
	}
	asking.Wait()
	b.quick("the hung guest's state", func(ctx context.Context) error {
		_, err := b.h.Inspect(ctx, hung.Name)
		return err
	})
	if _, err := image.InUse(b.ctx, b.h, []string{b.dir}, ""); !errors.Is(err, virt.ErrUnresponsive) {
		t.Errorf("whether a directory is used was decided by what a hung guest had before: %v", err)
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
		b.Errorf("%s took %v: %v", what, took, err)
	} else {
		b.Logf("%s took %v", what, took.Round(time.Millisecond))
	}
}

// endsWithin is what libvirtd gets to end by itself, as a service manager gives it some time. It takes 30 s for workers that hang, and
// nobody reaches it meanwhile.
const endsWithin = 5 * time.Second

// restart ends libvirtd, which is started again at once. It may be about to be, after the last time.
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
				_ = unix.PidfdSendSignal(libvirtd, unix.SIGKILL, nil, 0) // it has ended, nearly always
				unix.Close(libvirtd)
			})
			return
		}
	}
	b.Fatal("no libvirtd")
}

// TestLibvirtRestart: who asks while libvirtd is restarted gets the answer a little later. A standby that starts meanwhile is
// started once, one that waits still waits, and its guest can be restored.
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
				t.Fatalf("nobody has changed the guest's devices\n%q\n%q", was, is)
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
		t.Errorf("the restored guest: %+v", i)
	}
	const at = 1 << 20
	if got := b.memory(s.Name, at, 4096); !bytes.Equal(got, c.ram[c.main()][at:][:4096]) {
		t.Log("the guest has written there since")
	}
}
