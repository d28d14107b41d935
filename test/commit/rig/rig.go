// Package rig is a testbed under the eyes of package commit: all frames are recorded, all
// nodes trace, and a load of TCP and UDP over IPv4 and IPv6 on two NICs keeps asking.
package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/hamgr/hamgr/test/commit"
	"github.com/hamgr/hamgr/test/internal/large"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// Options of a rig.
type Options struct {
	Kind     lab.Kind // of the hosts; containers by default
	Out      string   // directory for binaries, logs and captures
	Progress io.Writer
	Mutants  bool     // hamgr is built so that it can be told to make mistakes
	Nodes    int      // hosts that can have the guest; 3 if zero, 2 do where none is to lose power
	Guests   int      // g1, g2, ..., each on the next host; 1 if zero
	Disks    bool     // each guest has one, and writes to it
	Config   string   // lines of hamgr.yaml
	Programs []string // more packages of this module to have on the hosts

	Volumes []lab.Volume // of each stock host
	Pool    string       // the name of a storage pool on each host, which has the disk of g1

	Program string     // the hamgr to run, if it is not this source's
	Large   large.Size // enlarges g1, unless it is zero

	Witness      bool          // the last node is a witness
	Unmigratable bool          // QEMU cannot migrate the guests
	LongestFault time.Duration // extends the time for which clients wait for a response
}

// Rig is a running testbed with guests, watched. What says nothing of a guest is about the first, g1.
type Rig struct {
	*testbed.Bed
	Began    time.Time // from when on the guests served
	Guests   []*Guest
	kind     lab.Kind
	recorder *commit.Recorder
	traces   *traces
	faults   []commit.Fault
	mutated  time.Time // when hamgr was last told what mistake to make, or none
	loads    int

	longestFault time.Duration // see Options
}

// Up starts the hosts, listens, and starts the guests, g1 on h1.
func Up(ctx context.Context, o Options) (*Rig, error) {
	tags, nodes := "", cmp.Or(o.Nodes, 3)
	if o.Mutants {
		tags = "mutant"
	}
	r := &Rig{kind: o.Kind, recorder: commit.NewRecorder(), longestFault: o.LongestFault}
	hosts, last := nodes, fmt.Sprint("h", nodes)
	if o.Witness {
		hosts--
	}
	for i := range max(o.Guests, 1) {
		r.Guests = append(r.Guests, newGuest(r, i, fmt.Sprintf("h%d", i%hosts+1), o.Disks))
		r.Guests[i].Unmigratable = o.Unmigratable
	}
	if disks := r.Guests[0].Disks; o.Pool != "" && len(disks) > 0 {
		disks[0].File = testbed.PoolDir(o.Pool) + "/g1.qcow2"
	}
	if o.Large.MemoryMiB > 0 {
		o.Large.Enlarge(&r.Guests[0].Guest)
	}
	var err error
	r.Bed, err = testbed.Up(ctx, testbed.Options{
		Hosts: nodes, Kind: o.Kind, Out: o.Out, Progress: o.Progress, Config: o.Config, Tags: tags, Programs: append([]string{"test/commit/listen"}, o.Programs...),
		Volumes: o.Volumes, Program: o.Program,
		Serve: func(args []string) []string {
			if o.Witness && slices.Contains(args, last) {
				return []string{args[0], "witness", "--identity", args[slices.Index(args, "--identity")+1]}
			}
			return mutable(append(args, "--trace", r.traceOnHost()))
		},
	})
	if err != nil {
		return nil, err
	}
	r.traces = newTraces(filepath.Join(r.Out, "logs"), r.Nodes())
	for _, host := range r.Nodes() {
		if o.Pool != "" && err == nil {
			_, err = r.Host(host).Exec(ctx, "sh", "-c", testbed.PoolScript(o.Pool))
		}
	}
	if err == nil {
		err = r.start(ctx)
	}
	if err != nil {
		r.Down()
		return nil, err
	}
	r.Began = time.Now()
	return r, nil
}

func (r *Rig) start(ctx context.Context) error {
	for _, h := range append([]string{"client"}, r.Nodes()...) {
		if err := r.listen(h); err != nil {
			return err
		}
	}
	for _, a := range []string{"10.79.0.100/24", "fd79::100/64"} {
		if _, err := r.Host("client").Exec(ctx, "ip", "address", "add", a, "dev", "eth1", "nodad"); err != nil {
			return err
		}
	}
	if err := r.WaitCluster(ctx); err != nil {
		return err
	}
	if r.kind == lab.UML { // what a slow host has to find out is not to be found out in a hurry later
		if err := r.Bed.Check(ctx); err != nil {
			return err
		}
	}
	for _, g := range r.Guests {
		if err := r.Start(ctx, g.First, g.Guest); err != nil {
			return err
		}
		if err := g.ready(ctx); err != nil {
			return err
		}
	}
	return nil
}

// traceOnHost is where a host's hamgr traces.
func (r *Rig) traceOnHost() string {
	if r.kind == lab.UML {
		return "/run/" + traceFile // to be read there
	}
	return "/var/log/lab/" + traceFile
}

// listen records a host from now on, anew after it was started again.
func (r *Rig) listen(host string) error {
	h := r.Host(host)
	if err := r.recorder.Outside(host, r.Switch().Pid(), h.Port("guest")); err != nil {
		return err
	}
	switch {
	case host == "client":
		return nil
	case r.kind == lab.UML:
		cmd := h.Command(context.Background(), "/opt/hamgr/bin/listen", "-host", host, "-trace", r.traceOnHost())
		return r.recorder.InsideKernel(host, cmd)
	}
	return r.recorder.Inside(host, h.Pid())
}

// Patience is what a guest may take to be protected again, and a client to be answered, on
// a machine that is busy with all of these hosts.
func (r *Rig) Patience() time.Duration {
	if r.kind == lab.UML {
		return 4 * time.Minute
	}
	return 90 * time.Second
}

// PowerOff takes a host's power and ends it. What a kernel of its own has heard until then is
// brought here first; from outside, nothing can be told of that.
func (r *Rig) PowerOff(host string) error {
	h := r.Host(host)
	err := r.during(commit.PowerOff, host, func() error {
		_, err := h.LosePower()
		return err
	})
	if r.kind == lab.UML {
		if err := errors.Join(err, r.recorder.Await(time.Now())); err != nil {
			return err
		}
	}
	_, off := h.PowerOff()
	return errors.Join(err, off)
}

// Boot starts a host that was powered off.
func (r *Rig) Boot(host string) error {
	if err := r.Host(host).Start(); err != nil {
		return err
	}
	return r.Booted(host)
}

// Booted is for a host that has booted by itself: it is recorded again from now on.
func (r *Rig) Booted(host string) error { return r.listen(host) }

// Down ends all.
func (r *Rig) Down() {
	r.recorder.Close()
	r.traces.close()
	r.Bed.Down()
}

// Protect protects the guest, which is on h1. On a host with a kernel of its own a checkpoint
// takes 100 ms, most of it system calls.
func (r *Rig) Protect(ctx context.Context) error {
	var flags []string
	if r.kind == lab.UML {
		flags = []string{"--epoch", "100ms"}
	}
	if text, err := r.Bed.Protect(ctx, "h1", "g1", flags...); err != nil {
		return fmt.Errorf("%s: %w", text, err)
	}
	return nil
}
