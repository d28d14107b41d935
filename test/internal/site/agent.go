package site

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/wire"
)

const (
	// An agent needs this long to notice a change, so that its own search adds little to the measured CPU time.
	obeyPause  = 50 * time.Millisecond
	partsPause = 2 * time.Second

	// These are the limits of a real agent's reports.
	reportTimeout = 2 * time.Second
	reportPause   = 50 * time.Millisecond
)

// agent is the fake agent of one host. It can take any guest, and copies and restores guests in no time. Its exported
// methods answer the requests in hosts.Host.
type agent struct {
	name    string
	node    *serve.Node // of its process
	propose func(context.Context, core.Command) error

	checks, snapshots atomic.Int64
}

// obey reports each sync, move and failover of the agents' guests as complete, until ctx ends.
func obey(ctx context.Context, n *serve.Node, agents map[string]*agent) {
	var reports sync.WaitGroup
	defer reports.Wait()
	steps := map[core.Phase][]core.Kind{
		core.Syncing: {core.Synced}, core.Recovering: {core.FailoverConfirmed, core.Restored},
	}
	done, handedOver := map[string]uint64{}, map[string]uint64{} // generations, by guest
	for range wait.Changes(ctx, n.Watch, 0) {
		for name, p := range n.State().Protections {
			if a := agents[p.Primary]; p.Moving && a != nil && handedOver[name] != p.Generation {
				handedOver[name] = p.Generation
				c := core.Command{
					Kind: core.FailOver, Domain: name, Generation: p.Generation, Planned: true, Paused: true, CannotEmit: true,
				}
				reports.Go(func() { a.report(ctx, c) })
			}
			if p.Phase == core.Protected || agents[p.Primary] == nil || steps[p.Phase] == nil || done[name] == p.Generation {
				continue
			}
			done[name] = p.Generation
			a, kinds, generation := agents[p.Primary], steps[p.Phase], p.Generation
			reports.Go(func() {
				for _, kind := range kinds {
					a.report(ctx, core.Command{Kind: kind, Domain: name, Generation: generation})
				}
			})
		}
		_ = wait.Sleep(ctx, obeyPause) // The loop ends with ctx.
	}
}

// reportParts keeps the cluster's lists of the guests on this host's network and disk current, until ctx ends.
func (a *agent) reportParts(ctx context.Context) {
	for range wait.Changes(ctx, a.node.Watch, 0) {
		s := a.node.State()
		for _, part := range partsOf(s, a.name) {
			if !slices.ContainsFunc(s.Parts[a.name], func(r core.PartRecord) bool {
				return r.Name == part.Name && slices.Equal(r.Guests, part.Guests) && slices.Equal(r.Replicas, part.Replicas)
			}) {
				a.report(ctx, part.Report(a.name))
			}
		}
		_ = wait.Sleep(ctx, partsPause) // The loop ends with ctx.
	}
}

// report proposes a command until the cluster accepts or refuses it.
func (a *agent) report(ctx context.Context, c core.Command) {
	_ = wait.Until(ctx, reportPause, func() bool { // It fails only when the process stops.
		attempt, cancel := context.WithTimeout(ctx, reportTimeout)
		defer cancel()
		err := a.propose(attempt, c)
		return err == nil || core.Refused(err)
	})
}

func (a *agent) Stats() map[string]apiv1.Stats {
	all, s := map[string]apiv1.Stats{}, a.node.State()
	for _, r := range s.Parts[a.name] {
		if r.Kind != core.NetworkPart {
			continue
		}
		for _, name := range r.Guests {
			all[name] = typicalStats(s.Protections[name].Mode)
		}
		for _, name := range r.Replicas {
			all[name] = apiv1.Stats{ReplicaDisk: guestDisk}
		}
	}
	return all
}

// typicalStats returns measurements with as many fields and digits as those of a guest that has run for a while.
func typicalStats(mode core.Mode) apiv1.Stats {
	step := &apiv1.StepStats{P50: 1.231, P99: 7.903, Count: 12345678, TotalMS: 23456789.123}
	x := apiv1.Stats{
		Epochs: 12345678, CommitP50: 1.231, CommitP99: 7.903, OutputP50: 2.111, OutputP99: 9.215, Rate: 1e6 * math.Pi,
		BytesSent: 123456789012, Session: true, SyncPercent: 100, SyncLimit: 400 << 20, DiskCopied: guestDisk,
		Backend: "plug", Released: 123456789, ReleasedBytes: 123456789012, QEMUVersion: "10.0.2",
		Steps: apiv1.CheckpointSteps{Commit: step},
	}
	if mode == core.Buffer {
		x.PauseP50, x.PauseP99, x.DirtyP50, x.Stood, x.Lost, x.ClockKept = 3.119, 8.447, 312, math.Pi, math.E, true
		x.Pages, x.ZeroPages, x.InputCopied = 1234567890, 1234567, 123456789
		x.Steps = apiv1.CheckpointSteps{Batching: step, Stopping: step, Saving: step, Commit: step}
	}
	return x
}

func (*agent) Room() *apiv1.Room {
	return &apiv1.Room{MemoryFree: freeMemory, DiskFree: freeDisk, Pools: []core.Pool{
		{Dir: "/var/lib/hamgr/disks", FileSystem: 1, Total: 4 * freeDisk, Free: freeDisk},
		{Name: "default", Dir: "/var/lib/libvirt/images", FileSystem: 1, Total: 4 * freeDisk, Free: freeDisk},
	}}
}

func (a *agent) Domain(_ context.Context, name string, _ uint64) (apiv1.DomainInfo, error) {
	var number int
	if _, err := fmt.Sscanf(name, unprotectedName, &number); err != nil || a.name != Host(0) {
		return apiv1.DomainInfo{}, apiv1.Failure(apiv1.CodeNotFound, "", "%s has no guest %s", a.name, name)
	}
	return apiv1.DomainInfo{
		Name: name, UUID: uuid(1<<32 + number), Running: true, MemoryBytes: guestMemory, Disks: true, ForBoot: []string{},
		Pools: map[string]uint64{"default": guestDisk}, Origins: origins(name),
	}, nil
}

// Needs returns a definition of a typical size.
func (*agent) Needs(_ context.Context, name string, _ bool) (apiv1.GuestNeeds, error) {
	return apiv1.GuestNeeds{Domain: name, Needs: apiv1.Needs{XML: strings.Repeat("<device type='x'/>", 400)}}, nil
}

func (a *agent) Assess(context.Context, apiv1.GuestNeeds) (finding.List, error) {
	a.checks.Add(1)
	return nil, nil
}

func (*agent) Disks(context.Context, string, *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	return apiv1.GuestDisks{}, nil
}

func (*agent) PreviewMove(context.Context, string, string) (apiv1.MovePreview, error) {
	return apiv1.MovePreview{}, nil
}

func (*agent) Bridges(context.Context, string) ([]apiv1.Bridge, error) { return nil, nil }

func (*agent) Guests(context.Context) ([]apiv1.HostGuest, error) { return nil, nil }

// Snapshot returns a disk of one block.
func (a *agent) Snapshot(_ context.Context, name string, _ apiv1.SnapshotRequest) (apiv1.Snapshot, error) {
	a.snapshots.Add(1)
	p := a.node.State().Protections[name]
	return apiv1.Snapshot{
		ID: name, Node: p.Backup, Domain: name, UUID: p.UUID, Time: time.Now(), Consistency: apiv1.WasOff,
		Disks: []apiv1.SnapshotDisk{{Target: "vda", Size: wire.SumBlock}},
		XML: fmt.Sprintf("<domain><name>%s</name><uuid>%s</uuid><devices><disk type='file'><source file='%s'/>"+
			"<target dev='vda'/></disk></devices></domain>", name, p.UUID, p.Origins["vda"].Path),
	}, nil
}

func (*agent) ReadSnapshot(_ context.Context, _ string, q apiv1.SnapshotRead) (apiv1.Octets, error) {
	block := bytes.Repeat([]byte{1}, wire.SumBlock)
	switch {
	case q.Sums > 0:
		sum := wire.SumOf(block)
		return sum[:], nil
	case len(q.Blocks) > 0:
		return block, nil
	}
	return nil, nil
}
