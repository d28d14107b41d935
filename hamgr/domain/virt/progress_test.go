package virt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

func TestUntilStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const work = 10 * time.Minute
		start := time.Now()
		ctx, cancel := untilStalled(t.Context(), callTimeout, func() string {
			return min(time.Since(start), work).String()
		})
		defer cancel()
		<-ctx.Done()
		took, cause := time.Since(start), context.Cause(ctx)
		if took != work+callTimeout || !errors.Is(cause, context.DeadlineExceeded) {
			t.Errorf("ended after %v with %v, want a timeout after %v", took, cause, work+callTimeout)
		}
	})
}

func TestStartMayTakeAMinuteWithoutProgress(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	must(t, err)
	defer h.Close()
	synctest.Test(t, func(t *testing.T) {
		finished := errors.New("the work has finished")
		work := func() error {
			time.Sleep(time.Minute - time.Second)
			return finished
		}
		for name, err := range map[string]error{
			"a defined domain": h.StartDomain(t.Context(), "test", 0, func(*libvirt.Domain) error { return work() }),
			"a trial":          h.WhileStarting(t.Context(), "test", "try", func(*libvirt.Connect) error { return work() }),
		} {
			if !errors.Is(err, finished) {
				t.Errorf("%s: got %v, want %v", name, err, finished)
			}
		}
	})
}

func TestMemoryProgress(t *testing.T) {
	type process struct{ flags, systemTime, peak, huge int }
	progress := func(p process) string {
		dir := t.TempDir()
		stat := fmt.Appendf(nil, "7 (a) b) R 1 7 7 0 -1 %d 0 0 0 0 5 %d 0 0", p.flags, p.systemTime)
		status := fmt.Appendf(nil, "VmHWM:\t%d kB\nHugetlbPages:\t%d kB\n", p.peak, p.huge)
		must(t, errors.Join(os.WriteFile(dir+"/stat", stat, 0o600), os.WriteFile(dir+"/status", status, 0o600)))
		return memoryProgress(dir)
	}
	for name, tc := range map[string]struct {
		before, after process
		want          bool
	}{
		"allocates":            {process{}, process{peak: 4}, true},
		"allocates huge pages": {process{}, process{huge: 2048}, true},
		"spins":                {process{}, process{systemTime: 9}, false},
		"frees":                {process{flags: 4}, process{flags: 4, systemTime: 9}, true},
		"hangs in its exit":    {process{flags: 4}, process{flags: 4}, false},
	} {
		if got := progress(tc.before) != progress(tc.after); got != tc.want {
			t.Errorf("%s: got progress %t, want %t", name, got, tc.want)
		}
	}
	if got := memoryProgress("/proc/self"); !peakMemory.MatchString(got) {
		t.Errorf("got %q for this process, want its peak memory", got)
	}
}

func TestCallerMayGiveAStartMoreTime(t *testing.T) {
	usual, longer := startTimeout(t.Context()), startTimeout(WithStartTimeout(t.Context(), time.Hour))
	if usual != StartTimeout || longer != time.Hour {
		t.Errorf("got the limits %v and %v, want %v and an hour", usual, longer, StartTimeout)
	}
}

func TestLongWorkHoldsUpNoOtherCall(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	must(t, err)
	defer h.Close()
	err = h.WhileWorking(t.Context(), "test", "revert", func(*libvirt.Domain) error {
		return h.WithDomain(t.Context(), "test", "inspect", func(*libvirt.Domain) error { return os.ErrInvalid })
	})
	if want := "revert test: inspect test: invalid argument"; fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if err := h.WhileWorking(t.Context(), "missing", "revert", nil); !errors.Is(err, ErrNoDomain) {
		t.Errorf("got %v, want %v", err, ErrNoDomain)
	}
}

func TestWorkIsAwaitedForAsLongAsQEMUDoesIO(t *testing.T) {
	volume.Isolate(t, func(system volume.Isolated) {
		h, err := Open(t.Context(), "test:///default")
		must(t, err)
		defer h.Close()
		system.Replace("/run", map[string]string{"libvirt/qemu/test.pid": "7"})
		system.Replace("/proc", map[string]string{"7/io": ""})
		synctest.Test(t, func(t *testing.T) {
			const work = 10 * time.Minute
			began, givenUp := time.Now(), make(chan struct{})
			defer close(givenUp)
			err := h.WhileWorking(t.Context(), "test", "revert", func(*libvirt.Domain) error {
				time.Sleep(work - progressInterval/2)
				err := os.WriteFile("/proc/7/io", []byte("read_bytes: 512\n"), 0o600)
				check.Within(t, 2*workPatience, givenUp, "the end of the test")
				return err
			})
			if took := time.Since(began); took != work+workPatience || !errors.Is(err, errNoProgress) {
				t.Errorf("got %v after %v, want a timeout after %v", err, took, work+workPatience)
			}
		})
	})
}

func TestOnlyTransfersToAndFromStorageAreCounted(t *testing.T) {
	volume.Isolate(t, func(system volume.Isolated) {
		system.Replace("/proc", map[string]string{
			"7/io": "rchar: 1\nwchar: 2\nsyscr: 4\nsyscw: 8\nread_bytes: 4096\nwrite_bytes: 8589934592\ncancelled_write_bytes: 512\n",
		})
		for pid, want := range map[int]uint64{7: 8<<30 + 4096, 8: 0} {
			if got := Transferred(pid); got != want {
				t.Errorf("process %d: got %d bytes, want %d", pid, got, want)
			}
		}
	})
}
