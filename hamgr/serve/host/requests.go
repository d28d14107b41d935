package host

import (
	"github.com/hamgr/hamgr/hamgr/agent"
	"github.com/hamgr/hamgr/hamgr/function/programs"
	"github.com/hamgr/hamgr/hamgr/health/guestnet"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/netcheck"
	"github.com/hamgr/hamgr/hamgr/scale/members"
)

// agentRequests returns the requests that the agent answers. The others are nil.
func agentRequests(a *agent.Agent) hosts.Host {
	return hosts.Host{
		Domain:           a.Domain,
		Definition:       a.Definition,
		Guests:           a.Guests,
		Sightings:        a.Sightings,
		UnusedDisks:      a.UnusedDisks,
		LeftBehind:       a.LeftBehind,
		DiskUsage:        a.DiskUsage,
		ImageInUse:       a.ImageInUse,
		TakenNames:       a.TakenNames,
		DiskCopies:       a.DiskCopies,
		Needs:            a.Needs,
		PreviewMove:      a.PreviewMove,
		CheckMigration:   a.CheckMigration,
		Follow:           a.Follow,
		SnapshotReplica:  a.SnapshotReplica,
		ReplicaChecksums: a.ReplicaChecksums,
		StalledStorage:   a.StalledStorage,
		NoteConnections:  a.NoteConnections,
		PreparePorts:     a.PreparePorts,
		ReplicaObstacle:  a.ReplicaObstacle,
		FlushReplica:     a.FlushReplica,
		FlattenReplica:   a.FlattenReplica,
		Power:            a.Power,
		Grow:             a.Grow,
		GuestSnapshots:   a.GuestSnapshots,
		ChangeSnapshot:   a.ChangeSnapshot,
		Console:          a.Console,
		Probe:            a.Probe,
		Bridges:          a.Bridges,
		CompareBridges:   a.CompareBridges,
		CPUModel:         a.CPUModel,
		TSC:              a.TSC,
		MeasureLoad:      a.MeasureLoad,
		Stats:            a.Stats,
		Places:           a.Places,
		Room:             a.Room,
		History:          a.History,
		Failovers:        a.Failovers,
		HookRisks:        a.HookRisks,
		Assess:           a.Assess,
		Tune:             a.Tune,
		Disks:            a.Disks,
		MoveDisks:        a.MoveDisks,
		Snapshot:         a.Snapshot,
		ReadSnapshot:     a.ReadSnapshot,
		Rehearse:         a.Rehearse,
		Verify:           a.Verify,
		Check:            a.Check,
	}
}

// allRequests returns all the requests that a host answers.
func allRequests(
	a *agent.Agent, functions *programs.Functions, scale *members.Members,
	network *netcheck.Network, guestNetworks *guestnet.Monitor,
) hosts.Host {
	h := agentRequests(a)

	// Network functions pass the requests about guests on to the agent.
	h.Domain = functions.Domain
	h.Definition = functions.Definition
	h.Sightings = functions.Sightings
	h.Needs = functions.Needs
	h.Stats = functions.Stats
	h.History = functions.History
	h.Assess = functions.Assess
	h.MeetFunction = functions.MeetFunction
	h.ServeFunction = functions.ServeFunction

	h.ScaleStats = scale.ScaleStats
	h.Flows = scale.Flows
	h.Addresses = scale.Addresses
	h.Inform = scale.Inform
	h.Paths = network.Paths
	h.ProbeNetwork = guestNetworks.ProbeNetwork
	return h
}
