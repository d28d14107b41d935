package primary

import (
	"context"
	"errors"
	"os/exec"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
)

// TestHowEnded: where libvirt says that a process has crashed, only one that calls its own end a
// success has not. Whatever was killed has crashed.
func TestHowEnded(t *testing.T) {
	for script, want := range map[string]protocol.Guest{
		"exit 0": protocol.Ended, "exit 1": protocol.Crashed, "kill -KILL $$": protocol.Crashed, "kill -ABRT $$": protocol.Crashed,
	} {
		cmd := exec.Command("sh", "-c", "read x; "+script)
		in, err := cmd.StdinPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		p, err := detector.WatchProcess(cmd.Process.Pid)
		if err != nil {
			t.Fatal(err)
		}
		if got := howEnded(virt.EndCrash, p); got != protocol.Crashed {
			t.Errorf("%s: while it lives, %v", script, got)
		}
		in.Close()
		check.Receive(t, p.Ended(), "the end of the process")
		if got := howEnded(virt.EndCrash, p); got != want {
			t.Errorf("%s: %v, want %v", script, got, want)
		}
		if got := howEnded(virt.EndPanic, p); got != protocol.Panicked {
			t.Errorf("%s: a panic is %v", script, got)
		}
		cmd.Wait()
		p.Close()
	}
	if got := howEnded(virt.EndCrash, nil); got != protocol.Crashed {
		t.Errorf("of no process: %v", got)
	}
}

// TestPanicIsForgotten when the guest boots again: a later end of its QEMU is a crash, after which its backup has it.
func TestPanicIsForgotten(t *testing.T) {
	panicked, reset, ended := virt.Event{Kind: virt.EventPanicked}, virt.Event{Kind: virt.EventReset}, virt.Event{Kind: virt.EventCrashed, End: virt.EndCrash}
	for _, c := range []struct {
		events []virt.Event
		later  time.Duration // when the last one comes
		want   virt.End
	}{
		{[]virt.Event{ended}, 0, virt.EndCrash},
		{[]virt.Event{panicked, ended}, time.Minute, virt.EndPanic},
		{[]virt.Event{panicked, reset, ended}, time.Second, virt.EndPanic}, // the kernel has reset the guest, and libvirt has ended it
		{[]virt.Event{panicked, reset, ended}, time.Minute, virt.EndCrash},
		{[]virt.Event{panicked, {Kind: virt.EventDestroyed, End: virt.EndByRequest}}, 0, virt.EndByRequest},
	} {
		synctest.Test(t, func(t *testing.T) {
			j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Phase: core.Protected}})
			for i, e := range c.events {
				if i == len(c.events)-1 {
					time.Sleep(c.later)
				}
				j.Event(e)
				time.Sleep(time.Millisecond)
			}
			if got := j.fate.known().lastEnd(); got != c.want {
				t.Errorf("%+v: %v", c, got)
			}
			if len(j.fate.panics) > 0 {
				t.Error("a session that begins later would end with an old panic")
			}
			j.senders.Wait()
		})
	}
}

// TestWasRebooting: libvirt ends a guest that it could not let run after a reset. Nobody has asked for that end.
func TestWasRebooting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJob(t, &fakeCluster{}, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1", Phase: core.Protected}})
		ends := func(k virt.EventKind) bool {
			j.Event(virt.Event{Kind: k, End: virt.EndByRequest})
			return j.fate.known().wasRebooting()
		}
		if ends(virt.EventShutDown) {
			t.Error("without a reset")
		}
		j.Event(virt.Event{Kind: virt.EventReset})
		if !j.fate.known().reboots() || !ends(virt.EventShutDown) || ends(virt.EventDestroyed) {
			t.Error("a moment after a reset")
		}
		if time.Sleep(destroyDelay); j.fate.known().reboots() || ends(virt.EventShutDown) {
			t.Error("long after a reset")
		}
	})
}

// TestIsOver: what is over is left alone, and what may run, or may come to run, is ended.
func TestIsOver(t *testing.T) {
	for name, tc := range map[string]struct {
		info virt.Info
		err  error
		over bool
	}{
		"unknown to libvirt": {virt.Info{}, virt.ErrNoDomain, true},
		"shut off":           {virt.Info{State: "shut off"}, nil, true},
		"running":            {virt.Info{State: "running", PID: 1}, nil, false},
		"libvirt is away":    {virt.Info{}, errors.New("libvirtd does not answer"), false},
		"paused":             {virt.Info{State: "paused", PID: 1}, nil, false},
		"asleep":             {virt.Info{State: "suspended by the guest", PID: 1}, nil, false},
		"panicked, and kept": {virt.Info{State: "crashed", PID: 1}, nil, false},
	} {
		if over := isOver(tc.info, tc.err); over != tc.over {
			t.Errorf("%s: over %t", name, over)
		}
	}
}

// TestLateCopiesEnd: by themselves, or when they are stopped, and once.
func TestLateCopiesEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ends atomic.Int32
		end, begin := func() { ends.Add(1) }, time.Now()
		i := &inputCopies{late: copyUntilStopped(end)}
		time.Sleep(lateLimit - time.Millisecond)
		if synctest.Wait(); ends.Load() != 0 {
			t.Errorf("ended before %v", time.Since(begin))
		}
		time.Sleep(time.Millisecond)
		if synctest.Wait(); ends.Load() != 1 {
			t.Errorf("ended %d times after %v", ends.Load(), time.Since(begin))
		}
		i.stopLate()
		i.late = copyUntilStopped(end)
		i.stopLate()
		i.stopLate()
		time.Sleep(2 * lateLimit)
		if synctest.Wait(); ends.Load() != 2 || i.late != nil {
			t.Errorf("ended %d times", ends.Load())
		}
	})
}

// TestMayOutlive: a tap is of no use without its QEMU where libvirt does something to it then.
func TestMayOutlive(t *testing.T) {
	plain := virt.NIC{Tap: "vnet0"}
	for _, tc := range []struct {
		nics []virt.NIC
		want bool
	}{
		{nil, true}, {[]virt.NIC{plain, plain}, true},
		{[]virt.NIC{plain, {Tap: "vnet1", Filtered: true}}, false}, {[]virt.NIC{{Tap: "vnet1", OpenVSwitch: true}}, false},
	} {
		if err := mayOutlive(tc.nics); (err == nil) != tc.want {
			t.Errorf("%+v: %v", tc.nics, err)
		}
	}
}

// TestWatchdog: a QEMU that takes part in checkpoints, slowly, is not given up; one that does not is,
// once; and a session's waits for its backup do not count.
func TestWatchdog(t *testing.T) {
	for name, c := range map[string]struct {
		session func(ctx context.Context, w *wait.Watchdog)
		hung    bool
	}{
		"slow checkpoints": {func(ctx context.Context, w *wait.Watchdog) {
			for ctx.Err() == nil {
				_ = w.During(func() error { return wait.Sleep(ctx, watchdogTick*(watchdogTicks-2)) })
			}
		}, false},
		"a slow backup": {func(ctx context.Context, _ *wait.Watchdog) { <-ctx.Done() }, false},
		"no answer": {func(ctx context.Context, w *wait.Watchdog) {
			_ = w.During(func() error { <-ctx.Done(); return nil })
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				w, hung := &wait.Watchdog{}, 0
				go c.session(ctx, w)
				if w.Hangs(ctx.Done(), time.Tick(watchdogTick), watchdogTicks) {
					hung++
					cancel()
				}
				if (hung == 1) != c.hung {
					t.Errorf("given up %d times", hung)
				}
				synctest.Wait()
			})
		})
	}
}
