package core

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

var walks = flag.Uint64("walks", 300, "the number of seeded random walks in each property test")

const walkLength = 100

// A walk applies random commands to a cluster with three hosts and up to two guests. It takes their kinds from the
// command table, so a new kind needs a case in addPayload only if Apply would refuse it otherwise.
type walk struct {
	*testing.T
	State
	random *rand.Rand
	kinds  []Kind
	mixed  bool // hosts may register with levels that only old logs contain
	log    []string
}

// transition is a kind of command, with the phase that it leaves if it is a step.
type transition struct {
	kind Kind
	from Phase
}

// walkedKinds omits Ask, which is never applied, and the scale groups, which have a random test of their own.
func walkedKinds() []Kind {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(commands)), func(k Kind) bool {
		return k == Ask || strings.HasPrefix(string(k), "scale-")
	})
}

func newWalk(t *testing.T, seed uint64) *walk {
	return &walk{
		T: t, random: rand.New(rand.NewPCG(seed, 0)), kinds: walkedKinds(), mixed: seed%4 == 0,
		log: []string{fmt.Sprint("seed ", seed)},
	}
}

// forEachStep calls check after each command of each walk, with the result of Apply. The test fails if a state is
// illegal, or if the walks miss a transition of the command table.
func forEachStep(t *testing.T, check func(w *walk, before State, c Command, err error)) {
	applied := map[transition]int{}
	for seed := range *walks {
		w := newWalk(t, seed)
		for _, name := range []string{"h1", "h2", "h3", "witness"} {
			if err := w.apply(Command{Kind: RegisterNode, Node: w.node(name)}); err != nil {
				t.Fatal(err)
			}
		}
		for range walkLength {
			c, err := w.Proposal(w.command())
			if err != nil {
				continue
			}
			w.Events = w.Events[max(0, len(w.Events)-4):] // Copying and comparing them would take most of the time.
			before := w.State
			if err = w.apply(c); err == nil {
				applied[transition{kind: c.Kind}]++
				applied[transition{c.Kind, before.Protections[c.Domain].Phase}]++
			}
			check(w, before, c, err)
		}
	}

	for _, kind := range walkedKinds() {
		if applied[transition{kind: kind}] == 0 {
			t.Errorf("no walk has applied %s", kind)
		}
		for _, from := range commands[kind].step.from {
			if applied[transition{kind, from}] == 0 {
				t.Errorf("no walk has applied %s to a guest that was %s", kind, from)
			}
		}
	}
	t.Logf("%d failovers and %d give-backs", applied[transition{kind: FailOver}], applied[transition{kind: GiveBack}])
}

func (w *walk) apply(c Command) error {
	w.Helper()
	if err := Apply(&w.State, w.Index+1, c); err != nil {
		return err
	}
	p := w.Protections[c.Domain]
	w.log = append(w.log, fmt.Sprintf("%s %s %s: %s on %s", c.Kind, c.Domain, c.Backup, p.Phase, p.Primary))
	if err := w.CheckInvariants(); err != nil {
		w.Fatalf("%v", err)
	}
	return nil
}

// Fatalf also prints the commands that have led to the failure.
func (w *walk) Fatalf(format string, args ...any) {
	w.Helper()
	w.T.Fatalf("%s\n%s", strings.Join(w.log, "\n"), fmt.Sprintf(format, args...))
}

func oneOf[T any](w *walk, values ...T) T { return values[w.random.IntN(len(values))] }

func (w *walk) oneIn(n int) bool { return w.random.IntN(n) == 0 }

func (w *walk) host() string {
	if w.oneIn(20) {
		return oneOf(w, "", "unknown", "witness")
	}
	return oneOf(w, "h1", "h2", "h3")
}

func (w *walk) otherHost(than string) string {
	return oneOf(w, withoutHost([]string{"h1", "h2", "h3"}, than)...)
}

func (w *walk) node(name string) *Node {
	id := oneOf(w, "1", "2")
	n := &Node{Name: name, ID: name, Addr: name, RunID: NewRunID(id), Boot: oneOf(w, "", id), Witness: name == "witness"}
	if w.mixed {
		n.RunID = fmt.Sprintf("%s/%d", id, oneOf(w, 1, Level()-1, Level()))
	}
	return n
}

// likelyKinds returns the commands that continue what is under way. By chance alone, few guests would get far.
func likelyKinds(p Protection) []Kind {
	switch {
	case p.WantedMode != "":
		return []Kind{SetMode}
	case p.Destination != "":
		return []Kind{MoveCancelled, Seeded, Assign, Synced}
	case p.Moving:
		return []Kind{FailOver, MoveFailed}
	case p.StartsBesideCompleteReplica():
		return []Kind{BootSpare}
	case p.Phase == Off && len(p.Diverged) > 0:
		return []Kind{CopyChosen, CopySwitched}
	case p.Transfer.Host != "":
		return []Kind{CopiedOff, MovedOff, CopyOffFailed, CopyOffCancelled, MoveCancelled, CopyOff}
	case p.Phase == Off && p.Spare.Complete:
		return []Kind{Start}
	}
	return map[Phase][]Kind{
		"":         {Protect, Protect, Protect, RestoreState},
		Solo:       {Assign, Assign, Assign, Undrain},
		Syncing:    {Synced},
		Protected:  {FailOver, FailOver, Move, Seed, WantMode, StopRequested},
		Recovering: {Restored, MarkLost, FailoverConfirmed, RunsUnflushed},
		Lost:       {Restored, GiveBack, SpareFound, Diverged},
		Off:        {Started, SpareFound, SpareFound, CopyOff, MoveOff},
	}[p.Phase]
}

// kind returns a likely kind, a step that the guest's phase allows, or any kind.
func (w *walk) kind(p Protection) Kind {
	if w.oneIn(2) {
		return oneOf(w, likelyKinds(p)...)
	}
	for anyKind := p.Phase == "" || w.oneIn(2); ; {
		if k := oneOf(w, w.kinds...); anyKind || slices.Contains(commands[k].step.from, p.Phase) {
			return k
		}
	}
}

func (w *walk) command() Command {
	name := oneOf(w, "g1", "g1", "g1", "g2")
	p := w.Protections[name]
	c := Command{
		Kind: w.kind(p), Domain: name, Generation: p.Generation, Time: time.Unix(int64(w.Index), 0),
		Backup: w.host(), Cause: oneOf(w, "one cause", "another cause"), Mode: oneOf(w, Buffer, Checkpoint, ModeRestart),
		CannotEmit: w.oneIn(2), Planned: w.oneIn(2), Stopped: w.oneIn(2), Orderly: w.oneIn(2), LeavesNewer: w.oneIn(4),
		LiveOnly: w.oneIn(2), NeedsReboot: w.oneIn(2), Rescue: w.oneIn(4), KeepsReboot: w.oneIn(2),
		Consent: oneOf(w, nil, &Consent{}, &Consent{All: Harm{Sync: true, Reboot: true}}), Definition: "<domain/>",
	}
	if w.oneIn(10) {
		c.Generation = oneOf(w, p.Generation+1, max(p.Generation, 1)-1)
	}
	w.addPayload(&c, p)
	return c
}

// addPayload fills in the fields that only some kinds have, in the forms that their proposers use.
func (w *walk) addPayload(c *Command, p Protection) {
	order := Order{
		Domain: c.Domain, UUID: "u" + c.Domain, Mode: c.Mode, Disks: !w.oneIn(4), Probe: Probe{Restarts: 2},
		OnLoss: oneOf(w, "", OnLossStop, OnLossRestart), Unbuffered: oneOf(w, nil, nil, nil, []string{"bfd"}),
	}
	switch c.Kind {
	case Protect, Resized:
		order.Pinned = oneOf(w, "", "", "", "h3")
		c.Protection = &Protection{Order: order, Owner: Owner{Primary: w.host(), Backup: c.Backup}}
		c.Protection.Phase = oneOf(w, "", "", "", Off)
	case RestoreState:
		c.Generation, c.RestorePlan = w.GenerationFloor, &RestorePlan{
			Generation: w.GenerationFloor + 1, Definitions: map[string]string{c.Domain: c.Definition},
			Protections: []Protection{{Order: order, Owner: Owner{Primary: w.host()}}},
		}
	case Change:
		c.Options = &Options{OnLoss: order.OnLoss, Unbuffered: oneOf(w, nil, &order.Unbuffered)}
	case BypassClosed:
		c.Closes = oneOf(w, 1, p.Bypass.Closing)
	case SetMode:
		c.Mode = oneOf(w, c.Mode, p.WantedMode, p.WantedMode)
	case Move:
		c.Home = cmp.Or(p.Home, p.Primary)
		c.Displaced, c.Failback = !w.mixed && w.Index%2 == 0, p.Failback.pending() && w.Index%2 == 1
	case FailOver:
		c.KeepsDisks = c.Planned && w.oneIn(2)
	case GiveBack:
		c.Provisional, c.Spare = w.oneIn(4), oneOf(w, nil, p.NotBooted(c.Cause))
	case Start:
		c.Spare = w.StartCommand(p, c.Cause).Spare
	case BootSpare:
		c.Backup, c.Spare = oneOf(w, c.Backup, p.Spare.Node), oneOf(w, nil, &p.Spare)
	case SpareFound:
		c.Spare = &Spare{Node: w.otherHost(p.Primary), Of: c.Time, NotBooted: oneOf(w, "", c.Cause)}
		c.Spare.Complete = p.Phase == Off && !w.oneIn(4)
	case Seeded, SeedFailed, SeedResumed, SeedCancelled:
		c.Backup = oneOf(w, c.Backup, p.Seed.Host)
	case StopRequested, RebootRequested:
		c.Power = &Power{Time: c.Time, Reboot: c.Kind == RebootRequested}
	case Rebooted, PowerAbandoned:
		c.Power = &p.Power
	case Verified, ReplicaMismatch:
		c.Verification = &Verification{Time: c.Time, Backup: p.Backup}
	case ImagesRecorded:
		c.ImageHost = &ImageHost{Name: w.host(), Shared: oneOf(w, nil, []SharedImage{{Target: "vda", Path: "/share/a", Inode: 2}})}
		c.Origins = map[string]Origin{"vda": {Host: c.ImageHost.Name, Path: oneOf(w, "", "/a"), MovedFrom: oneOf(w, "", "/b")}}
	case BackupClaimed:
		c.BackupClaim = &BackupClaim{Serial: p.Backups.Claim.Serial + 1, Done: w.oneIn(2)}
	case AutostartRestored, RunsAgain, EndedAgain:
		c.Generation = w.Ended[c.Domain].Generation
	case HostReported, ReportOver:
		c.Report = &Report{Host: w.host(), Type: oneOf(w, "fan", "disk"), Time: c.Time, Taken: c.Time}
		c.Report.Over, c.Report.Drains = c.Kind == ReportOver, c.Kind == HostReported && w.oneIn(2)
	case PartFaulty, PartHealthy, PartRemoved:
		part := oneOf(w, ssd, cable, stateDisk)
		part.Health, part.Guests = HealthOK, []string{c.Domain}
		if c.Kind == PartFaulty {
			part.Health = oneOf(w, HealthFailed, HealthStalled)
		}
		c.Node, c.Part = &Node{Name: w.host()}, &part
	case RegisterNode, Admit:
		c.Node, c.Certificate, c.Renews = w.node(w.otherHost("")), "certificate", w.oneIn(2)
	case WitnessSilent, WitnessHeard:
		c.Node = &Node{Name: "witness"}
	case AddUser:
		c.Node, c.Certificate = &Node{Name: "viewer/u"}, "certificate"
	case RemoveUser:
		c.Node = &Node{Name: "viewer/u"}
	case AlarmsTold:
		c.Alarms = "{}"
	default:
		host := w.host()
		c.Node = &Node{Name: host, RunID: w.Nodes[host].RunID, Leaving: w.oneIn(2)}
	}
}
