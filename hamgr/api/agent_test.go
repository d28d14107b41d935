package api

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/history"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/hamgr/hosts/rpc"
)

// questions calls the requests that fakeAgent implements. Package rpc tests the encoding of every request.
func questions(t *testing.T, name string) map[string]func(hosts.Host) (any, error) {
	ctx, needs := t.Context(), apiv1.GuestNeeds{Domain: name, Try: true}
	return map[string]func(hosts.Host) (any, error){
		"Domain":     func(h hosts.Host) (any, error) { return h.Domain(ctx, name, 7) },
		"Definition": func(h hosts.Host) (any, error) { return h.Definition(ctx, name) },
		"Tune":       func(h hosts.Host) (any, error) { return h.Tune(ctx, name, &apiv1.TuneRequest{}) },
		"Disks":      func(h hosts.Host) (any, error) { return h.Disks(ctx, name, &apiv1.DisksRequest{KeepOlder: true}) },
		"Follow":     func(h hosts.Host) (any, error) { return h.Follow(ctx, name, apiv1.GuestChange{Generation: 7}) },
		"Guests":     func(h hosts.Host) (any, error) { return h.Guests(ctx) },
		"HookRisks":  func(h hosts.Host) (any, error) { return h.HookRisks(ctx) },
		"Sightings":  func(h hosts.Host) (any, error) { return h.Sightings(ctx) },
		"Probe":      func(h hosts.Host) (any, error) { return nil, h.Probe(ctx, core.Probe{}) },
		"Needs":      func(h hosts.Host) (any, error) { return h.Needs(ctx, name, true) },
		"Assess":     func(h hosts.Host) (any, error) { return h.Assess(ctx, needs) },
		"Bridges":    func(h hosts.Host) (any, error) { return h.Bridges(ctx, name) },
		"CompareBridges": func(h hosts.Host) (any, error) {
			return h.CompareBridges(ctx, apiv1.BridgeCheck{Host: "h2", Bridges: []apiv1.Bridge{{Name: "br0"}}})
		},
		"MoveDisks": func(h hosts.Host) (any, error) { return h.MoveDisks(ctx, name, apiv1.DiskMoveRequest{Dir: "/srv"}) },
		"Snapshot": func(h hosts.Host) (any, error) {
			return h.Snapshot(ctx, name, apiv1.SnapshotRequest{Freeze: apiv1.FreezeOn})
		},
		"SnapshotReplica": func(h hosts.Host) (any, error) { return h.SnapshotReplica(ctx, name, 7) },
		"ReadSnapshot": func(h hosts.Host) (any, error) {
			return h.ReadSnapshot(ctx, name, apiv1.SnapshotRead{Blocks: []uint64{7}})
		},
		"GuestSnapshots": func(h hosts.Host) (any, error) { return h.GuestSnapshots(ctx, name, "u") },
		"ChangeSnapshot": func(h hosts.Host) (any, error) {
			return h.ChangeSnapshot(ctx, name, "ann on h2", apiv1.SnapshotChangeRequest{Name: "s1", Freeze: apiv1.FreezeOn, ID: "7"})
		},
		"DiskCopies": func(h hosts.Host) (any, error) { return h.DiskCopies(ctx, name) },
		"Verify": func(h hosts.Host) (any, error) {
			return h.Verify(ctx, name, apiv1.VerifyRequest{ID: "7", Node: "h1"})
		},
		"ReplicaChecksums": func(h hosts.Host) (any, error) {
			return h.ReplicaChecksums(ctx, name, apiv1.ChecksumRequest{Generation: 7, Count: 3})
		},
		"Rehearse": func(h hosts.Host) (any, error) {
			return h.Rehearse(ctx, name, apiv1.RehearsalRequest{ID: "7", Node: "h1"})
		},
		"NoteConnections": func(h hosts.Host) (any, error) { return nil, h.NoteConnections(ctx, name, nil) },
		"Paths":           func(h hosts.Host) (any, error) { return h.Paths(ctx, []string{name, "h3"}) },
		"Flows":           func(h hosts.Host) (any, error) { return h.Flows(ctx, name) },
		"Addresses":       func(h hosts.Host) (any, error) { return h.Addresses(ctx, name) },
		"Inform":          func(h hosts.Host) (any, error) { return nil, h.Inform(ctx, name, 7) },
		"MeetFunction": func(h hosts.Host) (any, error) {
			return h.MeetFunction(ctx, name, apiv1.FunctionMeeting{Generation: 7, Certificate: "mine"})
		},
		"TakenNames": func(h hosts.Host) (any, error) { return h.TakenNames(ctx, name) },
		"ImageInUse": func(h hosts.Host) (any, error) { return h.ImageInUse(ctx, "u", []string{name}, 7) },
		"Stats":      func(h hosts.Host) (any, error) { return h.Stats(), nil },
		"ScaleStats": func(h hosts.Host) (any, error) { return h.ScaleStats(), nil },
		"Room":       func(h hosts.Host) (any, error) { return h.Room(), nil },
		"History":    func(h hosts.Host) (any, error) { return h.History(name), nil },
		"Failovers":  func(h hosts.Host) (any, error) { return h.Failovers(name) },
	}
}

// TestHostsAnswerAlike checks that a request gets the same response from the local host as from a remote one.
func TestHostsAnswerAlike(t *testing.T) {
	const name = "web 1?ä"
	w := newWorld(t, "h1", "h1")
	a := w.nodes["h1"].agent
	a.domains = map[string]apiv1.DomainInfo{name: running(name)}
	a.stories, a.guests, a.seen = []apiv1.Failover{{Domain: name}}, []apiv1.HostGuest{{Domain: name}}, []core.GuestReport{{Domain: name}}
	a.scale, a.room, a.differs, a.bridge = map[string]apiv1.ScaleStats{name: {Flows: 7}}, &apiv1.Room{DiskFree: 7}, []string{"lacks a hook"}, " is not that of "
	a.stats = func() map[string]apiv1.Stats { return map[string]apiv1.Stats{name: {Epochs: 7}} }
	a.hour.Note(time.Now().Add(-5*history.Step), map[string]history.Sample{name: {Rate: 7}})

	limit := time.Now().Add(20 * time.Second)
	alike := func(what, name string) {
		t.Helper()
		all := questions(t, name)
		for request, ask := range all {
			say := func(h hosts.Host) string {
				answer, err := ask(h)
				if err != nil {
					answer = []any{apiv1.AsError(err), errors.Is(err, apiv1.ErrNoDomain)}
				}
				text, err := json.Marshal(answer)
				if err != nil {
					t.Fatal(err)
				}
				return string(text)
			}
			here, there := say(hoststest.Local(a)), say(rpc.Over(w.client("h1")))
			for here != there && time.Now().Before(limit) { // A busy host may be late, or the history may have advanced.
				here, there = say(hoststest.Local(a)), say(rpc.Over(w.client("h1")))
			}
			if here != there {
				t.Errorf("%s, %s: got %s over the API, want the local response %s", what, request, there, here)
			}
		}
	}

	alike("all is well", name)
	alike("no such guest", "nobody")
	a.trial, a.probe = errors.New("QEMU has no SPICE"), errors.New("connection refused")
	alike("it refuses", name)
	a.broken = errors.New("libvirt does not answer")
	alike("it is broken", name)
}
