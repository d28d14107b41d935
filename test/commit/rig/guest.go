package rig

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/trace"
	"github.com/hamgr/hamgr/test/commit"
	"github.com/hamgr/hamgr/test/commit/load"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/testbed"
)

// Guest is one of a rig's guests. All of them share the hosts, the faults and the recorder; each has a
// ledger and a load of its own.
type Guest struct {
	image.Guest
	First string              // the host that it was started on
	Each  func(load.Exchange) // called for every request of a load; none if nil
	Anew  time.Time           // when its clients reconnected after a reboot; earlier output is irrelevant
	rig   *Rig
}

// newGuest is the i-th guest, from 0. It has two NICs, each in a network of its own on the same wire.
func newGuest(r *Rig, i int, host string, disk bool) *Guest {
	nic := func(n int) image.NIC {
		return image.NIC{MAC: fmt.Sprintf("52:54:00:78:%02x:%02x", i, n+1), IP: fmt.Sprintf("10.%d.0.%d/24", 78+n, 201+i), IP6: fmt.Sprintf("fd%d::%d/64", 78+n, 201+i)}
	}
	a := nic(0)
	g := image.Guest{Name: fmt.Sprint("g", i+1), MemoryMiB: 128, MAC: a.MAC, IP: a.IP, IP6: a.IP6, NICs: []image.NIC{nic(1)}, Pvpanic: true, Sleeps: true}
	g.ModernVirtio = i == 0 // Each campaign keeps one guest with virtio 1.0.
	if disk {
		g.Disks = []image.Disk{{Format: []string{"qcow2", "raw"}[i%2], ExactRefcounts: i > 0}}
	}
	return &Guest{Guest: g, First: host, rig: r}
}

// Twin describes a similar guest with addresses of its own, whose frames the checks ignore. Its disks are small, and
// are in the same directories.
func (g *Guest) Twin() image.Guest {
	i := slices.Index(g.rig.Guests, g)
	twin := image.Guest{
		Name: fmt.Sprint("twin", i+1), MemoryMiB: 128, ModernVirtio: g.ModernVirtio,
		MAC: fmt.Sprintf("52:54:00:78:%02x:ff", i), IP: fmt.Sprintf("10.78.0.%d/24", 151+i),
	}
	for _, d := range g.Disks {
		if d.SizeMiB = 16; d.File != "" {
			d.File += ".twin"
		}
		twin.Disks = append(twin.Disks, d)
	}
	return twin
}

// LoadTwin waits until the twin serves, and begins to ask it over TCP and UDP.
func (g *Guest) LoadTwin(ctx context.Context, interval time.Duration, each func(load.Exchange)) (*load.Load, error) {
	address := netip.MustParsePrefix(g.Twin().IP).Addr()
	o := g.rig.load(load.Options{Addresses: []netip.Addr{address}, Interval: interval, Each: each})
	if err := load.Ready(ctx, o, 7080); err != nil {
		return nil, err
	}
	return load.Start("twin", o), nil
}

func (g *Guest) nics() []image.NIC {
	return append([]image.NIC{{MAC: g.MAC, IP: g.IP, IP6: g.IP6}}, g.NICs...)
}

func (g *Guest) macs() (out []string) {
	for _, n := range g.nics() {
		out = append(out, n.MAC)
	}
	return out
}

// ready waits until the ledger serves HTTP, which it does last.
func (g *Guest) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, g.rig.Patience())
	defer cancel()
	return load.Ready(ctx, g.load(0, 0), 7080)
}

// Load begins to ask the guest in every way; requests of a flow come every interval on
// the average, or what is that on slower hosts.
func (g *Guest) Load(interval time.Duration, seed uint64) *load.Load {
	g.rig.loads++
	return load.Start(fmt.Sprintf("load%d", g.rig.loads), g.load(interval, seed))
}

func (g *Guest) load(interval time.Duration, seed uint64) load.Options {
	var addresses []netip.Addr
	for _, n := range g.nics() {
		for _, a := range []string{n.IP, n.IP6} {
			addresses = append(addresses, netip.MustParsePrefix(a).Addr())
		}
	}
	return g.rig.load(load.Options{Addresses: addresses, Fleeting: addresses[:2], Interval: interval, Seed: seed, Each: g.Each})
}

// Order is the newest that any node knows of this guest.
func (g *Guest) Order() (trace.Event, error) {
	err := g.rig.readTraces()
	return g.rig.traces.newest[g.Name], err
}

// Record begins to ask the guest for records on its disk.
func (g *Guest) Record() *testbed.Records {
	return g.rig.Record(netip.MustParsePrefix(g.IP).Addr().String())
}

// Check judges all that was seen of this guest from an instant on.
func (g *Guest) Check(from time.Time) (commit.Report, error) { return g.check(from, time.Time{}) }

// check is Check with a time for commit.Options.Caught.
func (g *Guest) check(from, caught time.Time) (commit.Report, error) {
	frames, err := g.frames(from)
	if err != nil {
		return commit.Report{}, err
	}
	events, err := g.rig.Traces()
	if err != nil {
		return commit.Report{}, err
	}
	o := g.options(from)
	o.Caught = caught
	return commit.Check(frames, events, o), nil
}

// Frames returns the recorded frames from shortly before an instant on, and the guest's MAC addresses.
func (g *Guest) Frames(from time.Time) (frames []commit.Frame, macs []string, err error) {
	frames, err = g.frames(from)
	return frames, g.macs(), err
}

// frames are those that a check from an instant on needs. The other guests' are not among them: their
// ledgers say other things.
func (g *Guest) frames(from time.Time) ([]commit.Frame, error) {
	since := from.Add(-before)
	if g.Anew.After(since) && g.Anew.Before(from) {
		since = g.Anew
	}
	frames, err := g.rig.recorder.Frames(since)
	var others []string
	for _, o := range g.rig.Guests {
		others = append(others, o.Twin().MAC)
		if o != g {
			others = append(others, o.macs()...)
		}
	}
	return slices.DeleteFunc(frames, func(f commit.Frame) bool { return f.Concerns(others) }), err
}

func (g *Guest) options(from time.Time) commit.Options {
	o := g.rig.options(from)
	o.Domain, o.MACs = g.Name, g.macs()
	return o
}
