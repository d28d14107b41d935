package virt

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
)

// polledGuest polls one guest through a Memo, and counts the reads.
type polledGuest struct {
	host     Host
	name     string
	status   string
	modified time.Time
	err      error

	memo  Memo[int]
	reads int
}

func newPolledGuest(name string) *polledGuest {
	return &polledGuest{name: name, status: `<domstatus state='running'><domain id='1'><disk/></domain></domstatus>`}
}

// poll returns the number of the read that its result comes from.
func (g *polledGuest) poll() (int, error) {
	return g.memo.get(g.host.revisionWith(g.name, []byte(g.status), g.modified), func() (int, error) {
		g.reads++
		return g.reads, g.err
	})
}

func TestMemoReadsAgainOnlyAfterAChange(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*polledGuest)
		reads  int // of one poll before the change, and two after it
	}{
		"nothing": {func(*polledGuest) {}, 1},
		"a checkpoint": {func(g *polledGuest) {
			g.status = `<domstatus state='paused'><domain id='1'><disk/></domain></domstatus>`
		}, 1},
		"a detached disk": {func(g *polledGuest) {
			g.status = `<domstatus state='running'><domain id='1'></domain></domstatus>`
		}, 2},
		"virsh edit":            {func(g *polledGuest) { g.modified = time.Now() }, 2},
		"libvirt has restarted": {func(g *polledGuest) { g.host.reconnects.Add(1) }, 2},
		"the guest has stopped": {func(g *polledGuest) { g.status = "" }, 3},
		"libvirt is down":       {func(g *polledGuest) { g.host.down.Store(true) }, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newPolledGuest("g1")
			_, err := g.poll()
			must(t, err)
			c.change(g)
			for range 2 {
				if got, err := g.poll(); got != g.reads || err != nil {
					t.Errorf("%s: got the result of read %d (%v), want that of read %d", name, got, err, g.reads)
				}
			}
			if g.reads != c.reads {
				t.Errorf("%s: %d reads, want %d", name, g.reads, c.reads)
			}
		})
	}
}

// All guests poll at the same moment. If one guest outdated the others' results, their requests would occupy libvirtd
// together, while a checkpoint waits for it.
func TestChangesOutsideTheStatusFileOutdateOnlyTheirGuest(t *testing.T) {
	conn, err := libvirt.NewConnect("test:///default")
	must(t, err)
	defer conn.Close()
	const guest = "test"
	d, err := conn.LookupDomainByName(guest)
	must(t, err)
	defer func() { must(t, d.Free()) }()
	tuned, err := guestxml.Parse(tunedGuest)
	must(t, err)
	defer lapsedOverrides.Delete(guest)
	defer InvalidateCachedXML(guest)

	var h Host
	for name, change := range map[string]func() error{
		"a cancelled block job": func() error {
			h.onDiskEvent(conn, d, &libvirt.DomainQemuMonitorEvent{Event: "BLOCK_JOB_CANCELLED"})
			return nil
		},
		"a hung QEMU": func() error {
			_, stored := storeOrRecallXML(xmlKey{name: guest}, 1, "<domain/>", nil)
			_, recalled := storeOrRecallXML(xmlKey{name: guest}, 1, "", ErrUnresponsive)
			return errors.Join(stored, recalled)
		},
		"a lapsed override": func() error {
			notLegacy := func(context.Context, string, any, any) error { return nil }
			return (&Info{Name: guest, XML: tunedGuest, Domain: tuned}).findLapsedOverrides(t.Context(), notLegacy)
		},
	} {
		of := func(guest string) revision {
			r := h.revisionWith(guest, []byte("<domain >"), time.Time{})
			r.period = 0
			return r
		}
		own, other := of(guest), of("other")
		must(t, change())
		if of(guest) == own {
			t.Errorf("%s: the guest's results are kept", name)
		}
		if of("other") != other {
			t.Errorf("%s: another guest's results are discarded", name)
		}
	}
}

const tunedGuest = `<domain><override xmlns="http://libvirt.org/schemas/domain/qemu/1.0"><device alias="ua-disk">
	<frontend><property name="disable-legacy" type="string" value="off"/>
	<property name="disable-modern" type="bool" value="true"/></frontend></device></override></domain>`

func TestMemoKeepsNothingAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, failure := newPolledGuest("g1"), errors.New("libvirt has failed")
		_, err := g.poll()
		must(t, err)
		g.modified, g.err = time.Now(), failure
		for range 2 {
			if _, err := g.poll(); !errors.Is(err, failure) {
				t.Errorf("got %v, want %v", err, failure)
			}
		}
		g.modified, g.err = time.Time{}, nil
		if got, err := g.poll(); got != 4 || err != nil {
			t.Errorf("got the result of read %d (%v), want a fourth read", got, err)
		}
	})
}

func TestMemosExpireOncePerPeriodAtDifferentTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var guests []*polledGuest
		for i := range 60 {
			guests = append(guests, newPolledGuest(fmt.Sprint("g", i)))
		}
		busySeconds := map[time.Duration]bool{}
		for elapsed := time.Duration(0); elapsed <= memoPeriod; elapsed += time.Second {
			for _, g := range guests {
				before := g.reads
				if got, _ := g.poll(); got > before && elapsed > 0 {
					busySeconds[elapsed] = true
				}
			}
			time.Sleep(time.Second)
		}
		for _, g := range guests {
			if g.reads != 2 {
				t.Errorf("%s was read %d times in one period, want once more than at its start", g.name, g.reads)
			}
		}
		if len(busySeconds) < 10 {
			t.Errorf("60 guests were read within %d different seconds, want them spread out", len(busySeconds))
		}
	})
}

func TestMemoAlwaysReadsAGuestWithoutAStatusFile(t *testing.T) {
	var memo Memo[int]
	for want := 1; want <= 2; want++ {
		if got, err := memo.Get(nil, "no such guest", func() (int, error) { return want, nil }); got != want || err != nil {
			t.Errorf("got %d and %v, want %d", got, err, want)
		}
	}
}

func TestReconnectingInvalidatesMemos(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	must(t, err)
	defer h.Close()
	events := h.Events(t.Context(), EventReconnected)
	wait.Notify(h.disconnected)
	check.Receive(t, events, "the connection is restored")
	if h.reconnects.Load() == 0 {
		t.Error("the events that may have been missed were not counted")
	}
}

func TestDiskEventsLeaveOutThoseOfCheckpoints(t *testing.T) {
	for event, want := range map[string]bool{
		"BLOCK_IO_ERROR": true, "BLOCK_JOB_CANCELLED": true, "BLOCK_JOB_COMPLETED": true, "BLOCK_JOB_ERROR": true,
		"BLOCK_JOB_PENDING": true, "JOB_STATUS_CHANGE": false, "STOP": false, "RESUME": false,
	} {
		if got := regexp.MustCompile(diskEvents).MatchString(event); got != want {
			t.Errorf("subscribed to %s: %t, want %t", event, got, want)
		}
	}
}

func TestInspectionsAreSharedUntilTheRevisionChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h Host
		reads := 0
		for i, step := range []struct {
			after time.Duration
			live  uint64
			want  int
		}{
			{0, 1, 1}, {0, 1, 1}, {memoPeriod / 2, 2, 2},
			{memoPeriod * 3 / 4, 2, 2}, // The end of the first result's period does not affect its successor.
			{memoPeriod / 2, 2, 3},     // Using a result does not extend its life.
		} {
			time.Sleep(step.after)
			got, err := h.inspectAt("g1", revision{known: true, live: step.live}, func() (Info, error) {
				reads++
				return Info{PID: reads}, nil
			})
			if got.PID != step.want || err != nil {
				t.Errorf("step %d: got the result of read %d (%v), want that of read %d", i, got.PID, err, step.want)
			}
		}
	})
}

func TestDiskErrorEventReachesItsGuest(t *testing.T) {
	conn, err := libvirt.NewConnect("test:///default")
	must(t, err)
	defer conn.Close()
	d, err := conn.LookupDomainByName("test")
	must(t, err)
	defer func() { must(t, d.Free()) }()

	var h Host
	var got []string
	for _, guest := range []string{"test", ""} {
		h.OnDiskError(t.Context(), guest, func(DiskError) { got = append(got, guest) })
	}
	for _, from := range []*libvirt.Domain{d, {}} { // The name of the second one cannot be read.
		h.onDiskEvent(conn, from, &libvirt.DomainQemuMonitorEvent{Event: "BLOCK_IO_ERROR", Details: "{}"})
	}
	if len(got) != 1 || got[0] != "test" {
		t.Errorf("got errors for %q, want one for test", got)
	}
}
