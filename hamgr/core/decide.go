package core

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// LostAfter is for how long a host must have been silent before a guest without a replica is
	// given up. Waiting costs nothing, as nothing can be done for the guest, and a short failure
	// of the network must not end its protection.
	LostAfter = 10 * time.Second
)

// View is what the leader sees of the nodes at one moment.
type View struct {
	Now time.Time
	// Self is the node whose view this is. It decides nothing while it is Isolated: it hears no other host, and may be the
	// one that is cut off.
	Self     string
	Isolated bool
	// Dead says whether a majority holds the node for failed, and what it saw. A node
	// whose host lives but whose hamgr does not counts once its grace is over. So does one whose
	// hamgr was started again and has not registered.
	Dead func(node string) (dead bool, cause string)
	// HostSilence is for how long no sign of life has come from the node's host, its kernel
	// included; zero while there is any.
	HostSilence func(node string) time.Duration
	// Unheard is for how long no heartbeat of the node has come. Nil: they all come.
	Unheard func(node string) time.Duration
	// LeaseExpired says that the node has no lease, nor will get one: what its outputs may do
	// without one is over (package lease, R4). Nil: not known of any.
	LeaseExpired func(node string) bool
	// ProcessGone says that the hamgr which node has registered last runs there no more, by what
	// the leader sees: its port is refused, or another answers. Its replicas are gone with
	// it, before the cluster has heard of that. Nil: not known of any.
	ProcessGone func(node string) bool
	// Gone says that no heartbeat of a manager has come for so long that another host may vote in its place. Nil: not known of any.
	Gone func(node string) bool
	// Alive are the nodes that could take a replica now.
	Alive []string
	// MemoryFree is what each node can give to replicas, in bytes. A node that is not
	// in it is taken to have enough.
	MemoryFree map[string]uint64
	// Unfit is why the node cannot take the guest, as it has answered; empty: it can. It is not known of a
	// node that was not asked lately. Nil: every node can.
	Unfit func(p Protection, node string) (why string, known bool)
}

// Decide is what the leader should propose for state s when it sees v. The most urgent commands
// come first: failovers, then lost backups, lost guests, new backups, and events for people. The
// same input gives the same answer. Each command is right on its own, so it is safe to propose
// only some of them. Those of the kind Ask are not to be proposed: the leader asks Command.Backup
// whether it can take the guest, and decides again when v has the answer.
// Those of the kinds ManagerAdded and ManagerRemoved are for Raft: who votes is not changed by Apply.
func Decide(s State, v View) []Command {
	d := decider{state: s, view: v, nodes: make(map[string]*facts, len(s.Nodes))}
	var unsettled []string
	for name, p := range s.Protections {
		primary, backup := d.facts(p.Primary), d.facts(p.Backup)
		if c, ok := d.afterDeath(&p, primary, backup); ok {
			d.out = append(d.out, c)
		} else if p.Phase == Solo || p.Phase == Lost && p.Restarts() || !backup.node.Usable() || p.Phase == Syncing && p.Keeper != "" || p.isAlone(v.Now) || p.Phase == Protected && !primary.node.Usable() || (p.AntiAffinity != "" || p.Together != "") && d.grouped().needsAttention(p) {
			unsettled = append(unsettled, name)
		}
	}
	slices.Sort(unsettled) // each takes room from the next
	for _, name := range unsettled {
		if c, ok := d.maintain(s.Protections[name]); ok {
			d.out = append(d.out, c)
		}
	}
	if d.placement != nil {
		d.out = append(d.out, d.placement.questions...)
	}
	d.scale()
	d.witnesses()
	d.managers()
	slices.SortFunc(d.out, func(a, b Command) int {
		return cmp.Or(cmp.Compare(commands[a.Kind].urgency, commands[b.Kind].urgency), cmp.Compare(a.Domain, b.Domain))
	})
	return d.out
}

// decider is one Decide. It asks the view about each node once: there are many times more
// protections than nodes.
type decider struct {
	state     State
	view      View
	nodes     map[string]*facts
	groups    groups     // as is the placement
	placement *placement // made when it is needed, which is seldom
	out       []Command
}

func (d *decider) grouped() groups {
	if d.groups == nil {
		d.groups = groupsOf(d.state, d.view.Now)
	}
	return d.groups
}

// facts are what is known of a node; nothing of no node.
type facts struct {
	node  Node
	dead  bool
	cause string
}

func (d *decider) facts(node string) *facts {
	f := d.nodes[node]
	if f == nil {
		f = &facts{node: d.state.Nodes[node]}
		if node != "" {
			f.dead, f.cause = d.view.Dead(node)
		}
		d.nodes[node] = f
	}
	return f
}

// afterDeath decides what follows from the death of a host. When both hosts are dead it waits:
// the guest goes on at whichever comes back first. It waits, too, while the replica seems to be
// gone: the primary may only be cut off, and its guest may live.
func (d *decider) afterDeath(p *Protection, primary, backup *facts) (c Command, ok bool) {
	gone := p.Backup != "" && p.BackupRunID != backup.node.replicaID(p.Mode)
	if !primary.dead && !backup.dead && !gone {
		return c, false
	}
	c = Command{Domain: p.Domain, Generation: p.Generation}
	silenced := primary.dead && d.view.LeaseExpired != nil && d.view.LeaseExpired(p.Primary)
	replica := p.Phase == Protected && !gone
	switch {
	case primary.dead && replica && !backup.dead && (p.buffersOutput() || silenced) && (d.view.ProcessGone == nil || !d.view.ProcessGone(p.Backup)):
		c.Kind, c.Cause, c.CannotEmit = FailOver, primary.cause, silenced
		c.HostDown = d.view.HostSilence(p.Primary) > 0
	case primary.dead && silenced && p.OnLoss == OnLossRestart && !p.Function && p.Former != "" && !d.facts(p.Former).dead:
		c.Kind, c.Cause, c.CannotEmit = GiveBack, primary.cause, true
		if p.Disks && !within(LostAfter, p.Since, d.view.Now) { // it may have run there for long, without the managers
			c.Backup = p.Primary
		}
	case primary.dead && !replica && p.Phase != Lost && d.view.HostSilence(p.Primary) >= LostAfter:
		c.Kind, c.Cause = MarkLost, primary.cause
	case !primary.dead && backup.dead && !d.heard(p.Primary): // perhaps it is dead, too, or only it
	case !primary.dead && backup.dead:
		c.Kind, c.Backup, c.Cause = GoSolo, p.Backup, backup.cause
	case !primary.dead && gone: // not its fault: it may be the backup again
		c.Kind, c.Cause = GoSolo, "hamgr on "+p.Backup+" was restarted"
	}
	return c, c.Kind != ""
}

// justHeard is less than a dead node can be silent when its backup's death is known.
const justHeard = 50 * time.Millisecond

func (d *decider) heard(node string) bool {
	return d.view.Unheard == nil || d.view.Unheard(node) < justHeard
}

// maintain is for a protection whose hosts are alive, and for a lost guest. It finds a backup where
// there is none, empties nodes that are drained or about to stop, and separates the guests of an
// anti-affinity group. A replica leaves its node for that only if another node can take it at once;
// a node that is about to stop loses it anyway. Which of two hosts has the newest disks of a lost guest, their agents find
// out first (GiveBack).
func (d *decider) maintain(p Protection) (Command, bool) {
	s, v := d.state, d.view
	if d.placement == nil {
		d.placement = newPlacement(s, v, d.grouped())
	}
	c := Command{Domain: p.Domain, Generation: p.Generation}
	primary, backup := s.Nodes[p.Primary], s.Nodes[p.Backup]
	switch {
	case p.Phase == Lost && p.Restarts() && (p.Former == "" || !p.Disks && d.facts(p.Former).dead):
		if c, ok := d.restartLost(p); ok {
			return c, true
		}
	case p.isAlone(v.Now) && p.Backup != "" && !p.Moving:
		c.Kind, c.Cause = GoSolo, "it is to run without a replica until "+moment(p.Alone)
		return c, true
	case p.isAlone(v.Now):
	case p.Phase == Solo && !p.Suspended && slices.Contains(v.Alive, p.Primary):
		if backup, ok := d.placement.choose(p); ok {
			c.Kind, c.Backup = Assign, backup
			return c, true
		}
	case p.Phase == Syncing && d.placement.keeperIsBack(p):
		d.placement.take(p, p.Keeper)
		c.Kind, c.Cause = GoSolo, p.Keeper+" is back, and has the guest's disks but for what was written since"
		return c, true
	case backup.Leaving && !p.Moving: // the replica is about to be gone
		c.Kind, c.Cause = GoSolo, p.Backup+" is about to stop"
		return c, true
	case backup.Drained && !p.Moving && !primary.Leaving:
		if _, ok := d.placement.choose(p); ok {
			c.Kind, c.Cause = GoSolo, p.Backup+" is drained"
			return c, true
		}
	case !primary.Leaving && d.shouldSeparate(p): // else there is no time for another replica
		return d.separate(p)
	case p.Phase == Protected && !primary.Usable() && !p.Moving && !recent(p.MoveFailedAt, v.Now) && slices.Contains(v.Alive, p.Backup):
		c.Kind, c.Cause = Move, p.Primary+" is drained"
		if primary.Leaving {
			c.Cause = p.Primary + " is about to stop"
		}
		return c, true
	}
	return d.reportTogether(p)
}

// restartLost chooses the host on which a lost guest is restarted. Its last host comes first, as
// the agent there knows whether the guest runs after all. Another host is taken when the old copy
// cannot emit any more, or when the last host could not start the guest. A host that could not is asked
// again after a while, which grows each time: its storage may boot more slowly than the host.
func (d *decider) restartLost(p Protection) (Command, bool) {
	c := Command{Kind: Restart, Domain: p.Domain, Generation: p.Generation, Backup: p.Primary, Cause: p.Reason}
	primary := d.facts(p.Primary)
	switch {
	case !primary.dead && !p.refusedBy(p.Primary, d.view.Now):
		return c, slices.Contains(d.view.Alive, p.Primary)
	case p.Disks, !p.restartsAnywhere(): // its disks are there, or it is to start with its host
		return c, false
	case p.Stopped:
	case !p.OutputFenced || p.Function || !primary.dead || d.view.LeaseExpired == nil || !d.view.LeaseExpired(p.Primary):
		return c, false
	default:
		c.CannotEmit = true
	}
	p.Pinned = "" // which is about replicas
	where, ok := d.placement.choose(p)
	c.Backup, p.Primary = where, where
	d.groups.add(p, d.view.Now)
	return c, ok
}

// holds says that the primary's output is held until it is committed, so that a primary
// without commits cannot emit (I2). In checkpoint mode it is not, nor on the way to or
// from it.
func (p Protection) buffersOutput() bool { return p.Mode.Holds() && p.WantedMode == "" }

// witnesses has people told when a witness is gone, and when it is back. A host that dies is missed by its guests; nobody misses a witness
// before the next failure.
func (d *decider) witnesses() {
	for _, name := range slices.Sorted(maps.Keys(d.state.Nodes)) {
		n := d.state.Nodes[name]
		if !n.Witness {
			continue
		}
		f := d.facts(name)
		c := Command{Node: &Node{Name: name}, Cause: f.cause}
		switch {
		case !n.Silent && f.dead && d.view.Unheard != nil && d.view.Unheard(name) >= LostAfter: // it may only have been restarted
			c.Kind = WitnessSilent
		case n.Silent && !f.dead:
			c.Kind = WitnessHeard
		default:
			continue
		}
		if d.state.Understood(c) == nil { // a host may have gone back to an older hamgr
			d.out = append(d.out, c)
		}
	}
}
