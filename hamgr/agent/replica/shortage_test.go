package replica

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyMemoryThatIsAboutToRunOutCostsAReplica(t *testing.T) {
	for name, c := range map[string]struct {
		mib  func(seconds float64) float64 // the memory that is left, apart from that of the shed replicas
		want int
	}{
		"plenty":             {func(float64) float64 { return 8000 }, 0},
		"always near limit":  {func(s float64) float64 { return 20 + 4*math.Sin(20*s) }, 0},
		"dip to the reserve": {func(s float64) float64 { return max(32, 2000*math.Abs(s-2)-500) }, 0},
		"settles slowly":     {func(s float64) float64 { return max(10, 60-10*s) }, 0},
		"unreadable":         {func(float64) float64 { return 0 }, 0},
		"fast allocation":    {func(s float64) float64 { return max(-80, 8000-2000*s) }, 1},
		"slow leak":          {func(s float64) float64 { return 60 - 10*s }, 1},
		"needs two replicas": {func(s float64) float64 { return max(-280, 1000-500*s) }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				began, shed := time.Now(), 0
				left := func() float64 { return c.mib(time.Since(began).Seconds()) + 200*float64(shed) }
				measure := func() (uint64, error) {
					if name == "unreadable" {
						return 0, errors.New("no such file")
					}
					return uint64(max(left(), 0) * (1 << 20)), nil
				}
				(&Host{ctx: ctx}).watchMemory(measure, func() {
					if left() < 0 {
						t.Errorf("got a shortage at %.0f MiB, want it before the memory has run out", left())
					}
					shed++
				})
				if shed != c.want {
					t.Errorf("got %d replicas given up, want %d", shed, c.want)
				}
			})
		})
	}
}

func TestMemoryLeftIsThatOfTheHost(t *testing.T) {
	m, err := preflight.MemoryInfo()
	must(t, err)
	total := *m.MemTotalBytes + *m.SwapTotalBytes
	if left, err := memoryLeft(); err != nil || left < memoryReserve || left > total {
		t.Errorf("got %d bytes (%v), want a part of %d", left, err, total)
	}
}

func TestWhichReplicaIsExpendable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &Host{node: &node.Node{Config: node.Config{QuietEpoch: time.Second}}, slots: map[string]*slot{}}
		add := func(name string, pages uint64, sinceCommit time.Duration) *slot {
			layout := wire.Layout{Blocks: []wire.Block{{Name: "ram", Size: pages * wire.PageSize}}}
			dir := t.TempDir()
			memory, err := storage.OpenReplica(dir, storage.Identity{}, layout, map[string]string{"ram": filepath.Join(dir, "ram")})
			must(t, err)
			t.Cleanup(func() { must(t, memory.Discard()) })

			r := &replica{host: h, hello: wire.Hello{Domain: name}}
			r.shared.Store(memory.SharedMemory())
			if sinceCommit > 0 {
				r.committed.Store(new(time.Now().Add(-sinceCommit)))
			}
			return enlist(r)
		}
		add("small", 2, time.Millisecond)
		add("large and quiet", 3, 1400*time.Millisecond)
		add("long epochs", 4, 4*time.Second)
		var long core.Protection
		long.Epoch = 5 * time.Second
		h.known.Protections = map[string]core.Protection{"long epochs": long}
		add("syncing", 1, 0)
		add("larger and syncing", 2, 0)
		add("primary is silent", 9, 1600*time.Millisecond)
		add("disconnected", 9, time.Millisecond).state = waiting
		add("failing over", 9, time.Millisecond).order = new(core.Protection)
		add("moving", 9, time.Millisecond).replica.moving.Store(true)
		add("restart mode", 9, time.Millisecond).replica.shared.Store(nil)

		var got []string
		for r := h.expendable(); r != nil && len(got) < len(h.slots); r = h.expendable() {
			for range 50 { // The order of the slots is random.
				if other := h.expendable(); other != r {
					t.Fatalf("got %q and then %q, want the same replica", r.hello.Domain, other.hello.Domain)
				}
			}
			got = append(got, r.hello.Domain)
			r.shared.Load().Free()
		}
		if want := []string{"larger and syncing", "syncing", "long epochs", "large and quiet", "small"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

// reservedCluster returns a cluster whose replica has allocated all of its memory.
func reservedCluster(t *testing.T) *cluster {
	c := newCluster(t, true)
	c.node.QuietEpoch = time.Hour
	c.protect()
	check.Until(t, "a proven commit", func() bool { return !c.checkpoint().Unproven })
	return c
}

func TestShedReplicaIsFreedAndReported(t *testing.T) {
	c := reservedCluster(t)
	if got := c.memoryMargin(); got > 0 {
		t.Errorf("got a margin of %d bytes, want none before a shortage", got)
	}

	c.shedReplica()
	c.shedReplica() // There is no other replica.
	if got := c.processes()[0].allocated(); got > 0 {
		t.Errorf("got %d bytes allocated, want none", got)
	}
	if _, err := c.sendCheckpoint(); err == nil || !strings.Contains(err.Error(), "h2 has run out of memory") {
		t.Errorf("got %v for a checkpoint, want the shortage", err)
	}
	check.Until(t, "the managers are told", func() bool { return c.guest().Phase == core.Solo })
	c.wantEvent(core.GoSolo, "h2 has run out of memory")
	c.reconcile()
	c.awaitState(empty)
	if got := c.memoryMargin(); got <= memoryReserve {
		t.Errorf("got a margin of %d bytes, want more than the reserve", got)
	}
}

func TestReleaseFreesTheMemoryBeforeItWaitsForUsers(t *testing.T) {
	c := reservedCluster(t)
	r, err := c.borrow("g1", c.hello.Generation)
	must(t, err)
	defer r.users.Done()

	c.decide(core.GoSolo)
	check.Until(t, "the memory is free", func() bool { return c.processes()[0].allocated() == 0 })
}

func TestRestoredGuestKeepsItsMemory(t *testing.T) {
	c := reservedCluster(t)
	c.decide(core.FailOver)
	check.Until(t, "the guest runs", func() bool { return c.guest().Phase == core.Solo })
	c.reconcile()
	c.awaitState(empty)
	if got := c.processes()[0].allocated(); got < guestMemory {
		t.Errorf("got %d bytes allocated, want %d", got, guestMemory)
	}
}

func TestFreedReplicaIsNeverRestored(t *testing.T) {
	c := reservedCluster(t)
	r, err := c.borrow("g1", c.hello.Generation)
	must(t, err)
	r.shared.Load().Free()
	r.users.Done()

	c.decide(core.FailOver)
	check.Receive(t, c.processes()[0].exited, "the standby is discarded")
	if got := c.processes()[0].activated.Len(); got > 0 {
		t.Errorf("got %d bytes of device state in the standby, want none", got)
	}
}
