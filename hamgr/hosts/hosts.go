// Package hosts is how hosts ask each other: the questions that each of them answers, and the way to the one that is to answer. It has no
// goroutines.
package hosts

import (
	"context"
	"encoding/json"
	"net/netip"
	"sync"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// Host is what any host answers. Its agent and its add-ons do it for their own host, and Over asks another one. Their errors have the same code and
// text (apiv1.AsError). For a guest that is not there they are apiv1.ErrNoDomain.
type Host interface {
	Agent
	Network

	ScaleStats() map[string]apiv1.ScaleStats                            // of the members of scale groups there, by domain; known at once
	Flows(ctx context.Context, name string) ([]steer.Known, error)      // of a scale group's member that runs there
	Addresses(ctx context.Context, name string) ([][]netip.Addr, error) // that such a member has said that it has, by network card
	Inform(ctx context.Context, name string, version uint64) error      // the host hears of the other members' flows, in a version of the group
	// MeetFunction has the program of a network function there take the log of its master, by that one's certificate. It returns its port and its own.
	MeetFunction(ctx context.Context, name string, generation uint64, certificate string) (port uint16, own string, err error)
}

// Agent is what a host answers about guests, and about what is protected like them. An add-on that has such names answers for them, and asks the agent
// about all others.
type Agent interface {
	// Domain describes a domain of the host and what keeps it from being protected, once the host has seen to what the cluster had decided by index.
	Domain(ctx context.Context, name string, index uint64) (apiv1.DomainInfo, error)
	// Definition is the XML to start a domain of the host elsewhere with, with its secrets.
	Definition(ctx context.Context, name string) (string, error)
	// Tune looks at a guest's definition, or with q changes it, for shorter pauses.
	Tune(ctx context.Context, name string, q *apiv1.TuneRequest) (apiv1.Tuning, error)
	// Disks says from which files a guest ran last, or with q changes from which it is started next.
	Disks(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error)
	// DiskCopies lists the copies of a guest's disks on the host.
	DiskCopies(ctx context.Context, name string) ([]apiv1.DiskCopy, error)
	// MoveDisks begins to move the disks of a guest that runs there out of disk_dir, or says how far that is.
	MoveDisks(ctx context.Context, name string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error)
	// Probe asks a guest's service once, from the host. It is Refused if that does not answer. The URL of an agent is agent:GUEST.
	Probe(ctx context.Context, p core.Probe) error

	Guests(ctx context.Context) ([]apiv1.HostGuest, error)     // all of the host; none is marked as protected
	Sightings(ctx context.Context) ([]core.GuestReport, error) // what the host knows of its guests, and of those that it had a part in

	// Needs says what a guest that runs there needs of another host.
	Needs(ctx context.Context, name string, copyShared bool) (apiv1.GuestNeeds, error)
	// CanTake says why the host cannot take a guest: it is Refused.
	CanTake(ctx context.Context, g apiv1.GuestNeeds) error
	// Follow has the host's replica of a guest be one of the guest as it is now, and says what stays as it was.
	Follow(ctx context.Context, name string, c apiv1.GuestChange) (lacks []string, err error)
	// Differences are CanTake, and what the guest would lack there, or have otherwise, although the host can take it.
	Differences(ctx context.Context, g apiv1.GuestNeeds) ([]string, error)
	// Bridges are those of a guest that runs there. For some seconds they call the other hosts.
	Bridges(ctx context.Context, name string) ([]apiv1.Bridge, error)
	// CompareBridges says what a guest would have otherwise on the host's bridges, or which of the others it does not hear.
	CompareBridges(ctx context.Context, q apiv1.BridgeCheck) ([]string, error)

	// Snapshot has the backup of a guest that runs there begin a snapshot of its disks, while the guest is frozen.
	Snapshot(ctx context.Context, name string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error)
	// SnapshotReplica begins a snapshot of the host's replica of a guest, and ReadSnapshot reads it.
	SnapshotReplica(ctx context.Context, name string, generation uint64) (apiv1.Snapshot, error)
	ReadSnapshot(ctx context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error)
	// Rehearse begins a rehearsal of the host's replica of a guest, or says how far it is.
	Rehearse(ctx context.Context, name string, q apiv1.RehearsalRequest) (apiv1.Rehearsal, error)
	// Verify starts, follows or stops a verification of the replica of a guest that runs on the host.
	Verify(ctx context.Context, name string, q apiv1.VerifyRequest) (apiv1.Verification, error)
	// ReplicaChecksums returns checksums of the host's replica of a guest, one after another.
	ReplicaChecksums(ctx context.Context, name string, q apiv1.ChecksumRequest) (apiv1.Octets, error)
	// NoteConnections tells a host that may have to boot a guest which TCP connections the guest has.
	NoteConnections(ctx context.Context, name string, list []apiv1.Connection) error

	// What follows is known at once. Of a host that does not answer soon there is none.

	Stats() map[string]apiv1.Stats                   // of the protections whose primary is there, by domain
	Room() *apiv1.Room                               // that the host has, and has left for replicas; nil: it has no guests
	History(domain string) apiv1.History             // of the last hour, of one guest or of all together
	Failovers(name string) ([]apiv1.Failover, error) // that have brought a guest to the host, the oldest first
}

// Network is what any node answers, also a witness.
type Network interface {
	// Paths says what gets through from the node to others, as it finds out now; to nil: to all others.
	Paths(ctx context.Context, to []string) (apiv1.Paths, error)
}

// Ask has some hosts answer the same question at once. Left out is who does not answer, and who is of an older version, which does not know the question.
func Ask[T any](names []string, ask func(name string) (T, error)) map[string]T {
	var mu sync.Mutex // guards answers
	var all sync.WaitGroup
	answers := map[string]T{}
	for _, name := range names {
		all.Go(func() {
			if a, err := ask(name); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[name] = a
			}
		})
	}
	all.Wait()
	return answers
}

// Refused is what a host answers that cannot do something, and why; nil: it can.
func Refused(why error) error {
	if why == nil {
		return nil
	}
	return apiv1.Failure(apiv1.CodeRefused, "", "%v", why)
}

// At gives the Host of a node. It is how a cluster.Candidates asks.
type At func(core.Node) Host

// Needs is Wanted, as the guest's host has said it.
func (at At) Needs(ctx context.Context, s core.State, p core.Protection) (json.RawMessage, error) {
	g, err := Wanted(ctx, at(s.Nodes[p.Primary]), s, p)
	if err != nil || g.Sent != nil {
		return g.Sent, err
	}
	return json.Marshal(g)
}

// CanTake asks a possible backup.
func (at At) CanTake(ctx context.Context, n core.Node, needs json.RawMessage) error {
	g := apiv1.GuestNeeds{Sent: needs}
	if err := json.Unmarshal(needs, &g); err != nil {
		return err
	}
	if err := n.CheckSpecialMemory(); err != nil && g.SpecialMemory && !g.Boot {
		return err
	}
	return at(n).CanTake(ctx, g)
}

// Wanted is what a protected guest needs of another host, by its primary. A lost guest runs nowhere: what it needs is in its definition.
func Wanted(ctx context.Context, primary Host, s core.State, p core.Protection) (g apiv1.GuestNeeds, err error) {
	switch {
	case p.Phase == core.Lost && p.Function:
		return apiv1.GuestNeeds{Domain: p.Domain, UUID: p.UUID, Function: &talk.Function{}}, nil
	case p.Phase == core.Lost:
		return apiv1.GuestNeeds{Domain: p.Domain, UUID: p.UUID, MemoryBytes: p.Memory, Needs: apiv1.Needs{XML: s.Definitions[p.Domain]}}, nil
	}
	if g, err = primary.Needs(ctx, p.Domain, p.CopyShared); p.Mode == core.ModeRestart {
		g = g.Booted()
	}
	return g, err
}
