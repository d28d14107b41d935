// Command chaos lets the hosts of protected guests fail in every way of its catalogue
// (catalogue.yaml), at random or by a given schedule, and checks after each run that every
// promise was kept for each guest: that no frame left too early or from a host that was not to
// emit (test/commit), that all answers are those of one ledger (porcupine), that the guest's disk has all that
// it has called written and is what its memory knows, and that the guest answers and is protected again once the
// faults are over. It also compares each replica's disks with the guest's, has qemu-img check the images, and checks that
// no outage, failover or reboot exceeded the limits of package availability. A guest must leave a failed part of its
// host, and must not move without a reason. Nor may it be worse off than an unprotected twin beside it.
//
// The command hamgr chaos does the same to a real cluster.
//
// Start with campaign.go, and then read run.go.
//
//	the lab       world.go, setup.go, large.go, swap.go
//	faults        schedule.go, inject.go, script.go, device.go, storage.go, port.go, ending.go
//	safety        judge.go, history.go, durability.go, ioerrors.go, replica.go, readback.go, images.go
//	availability  availability.go, silence.go, departure*.go, moves.go, twin.go
//	results       verdict.go, unjudged.go, starvation.go, report.go
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/internal/mutant"
	"github.com/hamgr/hamgr/test/internal/large"
	"github.com/hamgr/hamgr/test/lab"
)

type options struct {
	runs     int
	seed     uint64
	hosts    string
	nodes    int
	count    int // of guests
	out      string
	faults   string
	schedule string
	bound    time.Duration
	failures int
	repeats  int // of a run that was starved of CPU time
	protect  string
	config   string
	disks    bool           // the guests have one each
	writes   int            // per second to each disk; 0 keeps the guests' default
	small    bool           // the hosts have the disks of replicas on a file system that can be filled
	pool     bool           // they also have a storage pool on a volume, with the disk of g1
	volumes  bool           // stock hosts have disk_dir and the data directory on volumes whose storage can fail
	mutants  bool           // hamgr is built so that it can be told to make mistakes: in tests of this
	mutant   mutant.Mistake // the one it is to make; none if empty

	large  large.Size // of g1; zero if it is small
	commit string     // of the hamgr to test; empty for the current source
	finish bool       // the last lab is checked for leaks

	twins bool // each guest is compared with an unprotected one
	setup setup

	list           bool
	progress       io.Writer
	names          []string
	catalogue, use []catalogue.Fault
}

func main() {
	lab.Init()
	o := options{progress: os.Stdout}
	flag.IntVar(&o.runs, "runs", 20, "runs, of one or two faults each")
	flag.Uint64Var(&o.seed, "seed", uint64(time.Now().UnixNano()), "of all that is random")
	flag.StringVar(&o.hosts, "hosts", string(lab.Stock), "kind of the lab's hosts: stock, container or uml")
	flag.IntVar(&o.nodes, "nodes", 3, "hosts of the lab")
	flag.IntVar(&o.count, "guests", 0, "guests of the lab, spread over its hosts; 3, on uml hosts 1")
	flag.BoolVar(&o.disks, "disks", true, "guests of the lab have disks, which are checked after each run; not on uml hosts")
	flag.IntVar(&o.writes, "writes", 0,
		"random writes per second to each disk; 200, or 20 if there are more guests and twins than cores")
	flag.BoolVar(&o.small, "small", false, "hosts of the lab have the disks of replicas on a tmpfs, which can be full, and is lost with their power")
	flag.BoolVar(&o.pool, "pool", false, "g1 has its disk in a storage pool, which the pool faults need; only with -volumes")
	flag.BoolVar(&o.volumes, "volumes", true,
		"stock hosts keep disk_dir and the data directory on volumes, which the storage faults need; not with -small")
	flag.StringVar(&o.protect, "protect", "", `more flags for hamgr protect in the lab, as "--mode checkpoint --epoch 10ms"`)
	flag.StringVar(&o.config, "config", "", "more lines for the hosts' hamgr.yaml")
	flag.StringVar(&o.out, "out", "out/chaos", "directory for the report, and what is kept of failed runs")
	flag.StringVar(&o.faults, "faults", "",
		"faults or groups (transient, detour, poor-link), with commas; by default all that fit, except the last two groups")
	flag.BoolVar(&o.twins, "twins", true,
		"compare each guest with an unprotected twin; only on stock and container hosts, and not with -large or -small")
	flag.Func("setup", "any of restart, unmigratable, full, witness and distant, with commas; implies -faults transient", o.setup.parse)
	flag.StringVar(&o.schedule, "schedule", "",
		"files with the steps of a run as a report lists them, separated by commas; the runs use them in turn")
	flag.DurationVar(&o.bound, "bound", 0, "until when after the faults the guests must be well again; 3m, on uml hosts 4m")
	flag.IntVar(&o.failures, "failures", 5, "failed runs after which to stop")
	flag.IntVar(&o.repeats, "repeats", 2, "how often to repeat a run that other programs have starved of CPU time; 0 judges it like any other")
	flag.BoolVar(&o.finish, "leaks", true, "check the daemons for leaks in the end, which takes up to 3 minutes")
	flag.BoolVar(&o.list, "list", false, "show the catalogue, and stop")
	flag.StringVar(&o.commit, "commit", "", "test the hamgr of this commit instead of the current source")
	isLarge := flag.Bool("large", false, "make g1 a large guest, and by default the only one; not on uml hosts")
	largeMiB := large.MemoryFlag()
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	if *isLarge {
		o.large, err = large.Fit(*largeMiB)
	}
	if err == nil {
		err = o.main(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
}

// diskFull is the fault that needs the option small.
const diskFull = "disk-full"

// swappedOut is the fault that needs swap.
const swappedOut = "memory-swapped-out"

// guests are their names.
func (o *options) guests() (names []string) {
	for i := range max(o.count, 1) {
		names = append(names, fmt.Sprint("g", i+1))
	}
	return names
}

// emulated returns the number of guests, including twins.
func (o *options) emulated() int {
	if o.twins {
		return 2 * o.count
	}
	return o.count
}

// protectFlags returns the flags of hamgr protect for a guest. By default, the third guest is in restart mode.
func (o *options) protectFlags(guest string) string {
	if o.disks && o.protect == "" && guest == "g3" {
		return restartMode
	}
	return o.protect
}

const restartMode = "--mode restart"

// hasStandby reports whether a guest has a QEMU process on its backup host.
func (o *options) hasStandby(guest string) bool {
	return !strings.Contains(strings.ReplaceAll(o.protectFlags(guest), "=", " "), restartMode)
}

// prepare completes the options.
func (o *options) prepare() (err error) {
	switch {
	case !slices.Contains(lab.Kinds, lab.Kind(o.hosts)):
		return fmt.Errorf("no hosts of kind %q; there are %v", o.hosts, lab.Kinds)
	case o.nodes < 3:
		return fmt.Errorf("%d hosts cannot lose one; take 3 or 5", o.nodes)
	case o.setup.witness && o.nodes != 3:
		return errors.New("a witness needs -nodes 3")
	case o.count < 0:
		return fmt.Errorf("%d guests", o.count)
	case o.large.MemoryMiB > 0 && (o.hosts == string(lab.UML) || !o.disks):
		return errors.New("-large needs -disks, and does not work on uml hosts")
	}
	bound, count := 3*time.Minute, 3
	if o.hosts == string(lab.UML) {
		bound, count = 4*time.Minute, 1
	}
	if o.large.MemoryMiB > 0 {
		bound, count = bound+o.large.Allowance(), 1
	}
	o.disks = o.disks && o.hosts != string(lab.UML)
	o.bound, o.count = cmp.Or(o.bound, bound), cmp.Or(o.count, count)
	sharesKernel := o.hosts == string(lab.Stock) || o.hosts == string(lab.Container)
	o.twins = o.twins && sharesKernel && o.large.MemoryMiB == 0 && !o.small
	if o.writes == 0 && o.large.MemoryMiB == 0 && o.emulated() > runtime.NumCPU() {
		o.writes = twinWrites
	}
	if o.setup.restart {
		o.protect += " " + restartMode
	}
	if o.setup != (setup{}) && o.schedule == "" {
		o.faults = cmp.Or(o.faults, catalogue.Transient)
	}
	if o.faults != "" {
		o.names = strings.Split(o.faults, ",")
	}
	if o.catalogue, err = catalogue.List(catalogue.ForTests); err != nil {
		return err
	}
	o.use, err = choose(o.catalogue, o.hosts, o.names)
	if len(o.names) == 0 && o.schedule == "" {
		o.use = slices.DeleteFunc(o.use, func(f catalogue.Fault) bool {
			return f.Group == catalogue.Detour || f.Group == catalogue.PoorLink
		})
	}
	if !o.small && len(o.names) == 0 {
		o.use = slices.DeleteFunc(o.use, func(f catalogue.Fault) bool { return f.Name == diskFull })
	}
	o.volumes = o.volumes && o.hosts == string(lab.Stock) && !o.small
	o.pool = o.volumes && (o.pool || len(o.names) > 0 && slices.ContainsFunc(o.use, func(f catalogue.Fault) bool { return f.Pool }))
	if !slices.ContainsFunc(o.guests(), o.hasStandby) {
		o.use = withoutStandbys(o.use)
		if err == nil && len(o.use) == 0 {
			return fmt.Errorf("%s needs a guest that is not in restart mode", o.faults)
		}
	}
	needsVolumes := func(f catalogue.Fault) bool { return f.Storage != "" && !o.volumes || f.Pool && !o.pool }
	if i := slices.IndexFunc(o.use, needsVolumes); i >= 0 && len(o.names) > 0 {
		return fmt.Errorf("the fault %s needs -volumes, and does not work with -small", o.use[i].Name)
	}
	o.use = slices.DeleteFunc(o.use, needsVolumes)
	return err
}

func (o *options) main(ctx context.Context) error {
	if err := o.prepare(); err != nil {
		return err
	}
	if o.list {
		o.show()
		return nil
	}
	fmt.Fprintf(o.progress, "%d runs with %d guests on %d %s hosts, seed %d\n", o.runs, len(o.guests()), o.nodes, o.hosts, o.seed)
	if o.large.MemoryMiB > 0 {
		fmt.Fprintln(o.progress, "g1:", o.large)
	}
	r, err := o.campaign(ctx, o.steps)
	if e := r.write(o.out); err == nil {
		err = e
	}
	r.table(o.progress)
	if err == nil {
		err = r.err()
	}
	if err != nil {
		return fmt.Errorf("%w (seed %d; report and evidence in %s)", err, o.seed, o.out)
	}
	return nil
}

// show lists the catalogue.
func (o *options) show() {
	for _, f := range o.catalogue {
		hosts := "all"
		if len(f.Hosts) > 0 {
			hosts = strings.Join(f.Hosts, " ")
		}
		fmt.Fprintf(o.progress, "%-26s %s\n%-26s on %v; hosts: %s", f.Name, f.What, "", f.On, hosts)
		if f.Lasts[1] > 0 {
			fmt.Fprintf(o.progress, "; lasts %v to %v", f.Lasts[0], f.Lasts[1])
		}
		if f.Group != "" {
			fmt.Fprintf(o.progress, "; group: %s", f.Group)
		}
		fmt.Fprintln(o.progress)
	}
}
