package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/test/commit/load"
	"github.com/hamgr/hamgr/test/commit/rig"
	"github.com/hamgr/hamgr/test/internal/large"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// labSite contains the names and paths that all labs share.
var labSite = catalogue.Site{Domain: "g1", Memory: "/dev/shm/hamgr", Data: testbed.DataDir, Disks: testbed.DiskDir, Mgmt: "eth0", Guest: "eth1"}

// world is a lab with guests, and what was seen of them so far. One that has lost a guest,
// or in which something is wrong, is replaced by a new one.
type world struct {
	*rig.Rig
	labKind lab.Kind
	site    catalogue.Site
	guests  []*guest
	bound   time.Duration // until when they must be well again after the faults
	volumes bool          // disk_dir and the data directory are on volumes
	writes  int           // see options
	large   large.Size    // see options
	twins   bool          // see options
	setup   setup
	runs    int // so far, including repeated ones; names the directories of their faults

	failedDisks []string // the hosts on which a storage fault may have damaged images

	footprints testbed.Footprints // before the first protection; nil if the hosts have their own kernels
}

// guest is one of them, with its clients.
type guest struct {
	*rig.Guest
	clients *load.Load
	records *testbed.Records // on its disk; nil: it has none
	twin    *twin            // in the current run; nil if there is none
	history history
	place   place // where the ledger stood after the last run
}

// newWorld brings hosts up, with all guests protected.
func newWorld(ctx context.Context, o options, progress io.Writer) (*world, error) {
	w := &world{labKind: lab.Kind(o.hosts), site: labSite, bound: o.bound, volumes: o.volumes, writes: o.writes, large: o.large}
	w.twins, w.setup = o.twins, o.setup
	var volumes []lab.Volume
	if o.volumes {
		volumes = testbed.Volumes()
	}
	if o.volumes && o.large.MemoryMiB == 0 {
		volumes = append(volumes, lab.Volume{Dir: imageDir, Size: 4 << 30})
	}
	pool := ""
	if o.pool {
		pool, volumes = poolName, append(volumes, testbed.PoolVolume(poolName, 2<<30))
	}
	config := o.config + "\n"
	if o.small {
		w.site.Disks = "/tmp/disks"
		config += "disk_dir: " + w.site.Disks + "\n"
	}
	built, err := testbed.BuildCommit(ctx, o.commit)
	if err != nil {
		return nil, err
	}
	w.Rig, err = rig.Up(ctx, rig.Options{
		Kind: w.labKind, Out: o.out, Progress: progress, Nodes: o.nodes, Guests: len(o.guests()), Disks: o.disks, Config: config, Mutants: o.mutants, Programs: []string{"test/chaos/swapout"},
		Volumes: volumes, Pool: pool, Program: built.Program, Large: o.large,
		Witness: o.setup.witness, Unmigratable: o.setup.unmigratable, LongestFault: longestFault,
	})
	if err != nil {
		return nil, err
	}
	if w.labKind != lab.UML && w.labKind != lab.KVM {
		if w.footprints, err = w.Footprints(); err != nil {
			w.Down()
			return nil, err
		}
	}
	for _, host := range w.hosts() {
		if err := w.Host(host).Shape(o.setup.link); err != nil {
			w.Down()
			return nil, err
		}
	}
	for _, r := range w.Guests {
		g := &guest{Guest: r}
		r.Each = g.history.add
		w.guests = append(w.guests, g)
		if err := w.loadLarge(ctx, g); err != nil {
			w.Down()
			return nil, err
		}
		w.paceDisks(ctx, g) // An overloaded guest may not get to this request once it is protected.
		text, err := w.Bed.Protect(ctx, g.First, g.Name, strings.Fields(o.protectFlags(g.Name))...)
		if err != nil {
			w.Down()
			return nil, fmt.Errorf("%s: %w", text, err)
		}
		if o.disks {
			g.records = g.Record()
		}
	}
	if o.mutant != "" {
		if err := w.Mutate(ctx, o.mutant); err != nil {
			w.Down()
			return nil, err
		}
	}
	return w, nil
}

// Down ends all.
func (w *world) Down() {
	for _, g := range w.guests {
		if g.records != nil {
			g.records.Stop()
		}
	}
	w.Rig.Down()
}

// paceDisks sets the guest's write rate, which a reboot or a fault may have changed. If the guest does not respond, its
// clients report that.
func (w *world) paceDisks(ctx context.Context, g *guest) {
	writes := w.writes
	if w.isLarge(g) {
		writes = w.large.WritesPerDisk(len(g.Disks))
	}
	if writes > 0 {
		_ = w.setWrites(ctx, g.address(), writes)
	}
}

func (w *world) setWrites(ctx context.Context, address string, perSecond int) error {
	url := fmt.Sprintf("http://%s:7080/disk?writes_per_s=%d", address, perSecond)
	_, err := w.Host("client").Exec(ctx, "/opt/hamgr/bin/ledgerclient", "-get", url)
	return err
}

func (w *world) hosts() []string { return w.Nodes() }

func (w *world) guestNames() (names []string) {
	for _, g := range w.guests {
		names = append(names, g.Name)
	}
	return names
}

func (w *world) run(ctx context.Context, host, script string) (string, error) {
	return w.Feed(ctx, host, script)
}

func (w *world) powerOff(_ context.Context, host string) error { return w.PowerOff(host) }

func (w *world) powerOn(_ context.Context, host string) error {
	var state *lab.StateError
	if err := w.Boot(host); !errors.As(err, &state) { // then another fault has booted it
		return err
	}
	return nil
}

func (w *world) down(_ context.Context, host string) bool {
	return w.Host(host).State() == lab.StateOff
}
func (w *world) booted(host string) error { return w.Booted(host) }

// awake returns a host that can respond to requests.
func (w *world) awake() string {
	hosts := w.hosts()
	return hosts[max(0, slices.IndexFunc(hosts, func(h string) bool { return w.Host(h).State() == lab.StateRunning }))]
}

func (w *world) now(name string) (standing, error) {
	for _, g := range w.guests {
		if g.Name == name {
			return g.now()
		}
	}
	return standing{}, fmt.Errorf("there is no guest %s", name)
}

func (g *guest) now() (standing, error) {
	e, err := g.Order()
	return standingOf(e), err
}

func (g *guest) mode() core.Mode {
	o, _ := g.Order()
	return core.Mode(o.Mode)
}

// rollsBack reports whether a failover may undo acknowledged requests, because output is not held or the guest reboots.
func (g *guest) rollsBack() bool { return g.mode() != core.Buffer }

func (g *guest) address() string {
	address, _, _ := strings.Cut(g.IP, "/")
	return address
}
