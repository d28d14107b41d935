package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestEachFallOfTheMemoryCostsOneReplica(t *testing.T) {
	for name, mib := range map[string][]uint64{
		"freeing does not help": {60, 20, 20, 20},
		"after a brief rise":    {20, 60, 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			shed := 0
			(&Host{ctx: ctx}).watchMemory(func() (uint64, error) {
				left := mib[0] << 20
				if mib = mib[1:]; len(mib) == 0 {
					cancel()
				}
				return left, nil
			}, func() { shed++ })
			if shed != 1 {
				t.Errorf("%s: got %d replicas given up, want 1", name, shed)
			}
		})
	}
}

func TestMemoryIsWatchedByAThreadWithTheHighestPriority(t *testing.T) {
	check.NeedRoot(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var thread, nice int
	var watching sync.WaitGroup
	watching.Go(func() {
		(&Host{ctx: ctx}).watchMemory(func() (uint64, error) {
			cancel()
			thread = unix.Gettid()
			priority, err := unix.Getpriority(unix.PRIO_PROCESS, thread)
			nice = 20 - priority
			return 0, err
		}, func() {})
	})
	if watching.Wait(); nice != highestNice {
		t.Errorf("got the nice value %d, want %d", nice, highestNice)
	}
	check.Until(t, "no other goroutine can get the thread", func() bool {
		_, err := os.Stat(fmt.Sprint("/proc/self/task/", thread))
		return err != nil || thread == os.Getpid() // Go parks the main thread instead of ending it.
	})
}

func TestSwapSpaceCountsAsMemoryLeft(t *testing.T) {
	check.NeedRoot(t)
	for swap, want := range map[string]uint64{"": 2048, "SwapFree: 3 kB\n": 5120} {
		info := filepath.Join(t.TempDir(), "meminfo")
		must(t, os.WriteFile(info, []byte("MemTotal: 9 kB\nMemAvailable: 2 kB\n"+swap), 0o600))
		var left uint64
		var err error
		must(t, inject.Calls(nil, nil, func() { // Its thread gets a mount namespace, and ends afterwards.
			if err = unix.Unshare(unix.CLONE_NEWNS); err != nil {
				return
			}
			if err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
				return
			}
			if err = unix.Mount(info, "/proc/meminfo", "", unix.MS_BIND, ""); err == nil {
				left, err = memoryLeft()
			}
		}))
		if err != nil || left != want {
			t.Errorf("%q: got %d bytes (%v), want %d", swap, left, err, want)
		}
	}
}

func TestUnreadableMemoryIsNotEmpty(t *testing.T) {
	for failing := 1; failing <= 2; failing++ {
		var err error
		opened := 0
		must(t, inject.Files("/proc", func(c inject.Call) unix.Errno {
			if c.String() != "open meminfo" {
				return 0
			}
			opened++
			return map[int]unix.Errno{failing: unix.EMFILE}[opened]
		}, func() { _, err = memoryLeft() }))
		if !errors.Is(err, unix.EMFILE) {
			t.Errorf("read %d: got %v, want %v", failing, err, unix.EMFILE)
		}
	}
}

func TestEndedSessionIsNoRefusalOfTheMemory(t *testing.T) {
	c := stagingReceiver(t)
	r := c.replica
	var log strings.Builder
	r.log = slog.New(slog.NewTextHandler(&log, nil))
	r.memory.Store(nil)
	r.endStream(nil)
	if c.reportRefusal(context.Canceled); log.Len() > 0 {
		t.Errorf("got the log %q, want no refusal", &log)
	}
}

func TestPagesBeforeTheLayoutAreNoRefusalOfTheMemory(t *testing.T) {
	c := newCluster(t, true)
	c.dial()
	must(t, c.sendHello())
	if _, err := c.sendCheckpoint(); err == nil || c.guest().Phase != core.Syncing {
		t.Errorf("got %v and the phase %s, want an error that leaves the decision to the primary", err, c.guest().Phase)
	}
}
