package core

import (
	"maps"
	"slices"
	"testing"
	"time"
)

// runningCluster lets the leader decide once a second. Its hosts carry out every command at once, unless they are dead
// or the guest is in failsAfter or unmigratable.
type runningCluster struct {
	*timelineCluster
	view         View
	failsAfter   map[string]time.Duration // how long each attempt to move a guest takes to fail
	unmigratable map[string]bool          // the guests that can only move by a reboot
	began        map[string]time.Time
	rebooted     []string
	log          []Command
}

func newRunningCluster(t *testing.T) *runningCluster {
	c := &runningCluster{timelineCluster: newTimelineCluster(t, Buffer), view: allUp, began: map[string]time.Time{}}
	c.view.Now = time.Unix(1000, 0)
	return c
}

func (c *runningCluster) commit(guest string, cmd Command) {
	c.Helper()
	cmd.Domain, cmd.Generation, cmd.Time = guest, c.Protections[guest].Generation, c.view.Now
	cmd, err := c.Proposal(cmd)
	if err == nil {
		err = c.Understood(cmd)
	}
	if err == nil {
		err = Apply(&c.State, c.Index+1, cmd)
	}
	if err != nil {
		c.Fatalf("%s of %s: %v", cmd.Kind, guest, err)
	}
	c.log = append(c.log, cmd)
}

func (c *runningCluster) startSync(o Order, primary, backup string) {
	o.UUID, o.Disks = o.Domain, true
	c.commit(o.Domain, Command{Kind: Protect, Protection: &Protection{Order: o, Owner: Owner{Primary: primary, Backup: backup}}})
}

// only replaces g1 by protected guests on h1, with their replicas on h2.
func (c *runningCluster) only(guests ...Order) {
	delete(c.Protections, "g1")
	for _, o := range guests {
		c.startSync(o, "h1", "h2")
	}
	c.pass(time.Second)
}

func (c *runningCluster) change(guest string, change func(*Protection)) {
	p := c.Protections[guest]
	change(&p)
	c.Protections[guest] = p
}

// drainWith drains a host with the same consent for all guests.
func (c *runningCluster) drainWith(host Node, accepted Harm) {
	c.Helper()
	c.commit("", Command{Kind: Drain, Node: &host, Consent: &Consent{All: accepted}})
}

func (c *runningCluster) pass(d time.Duration) {
	c.Helper()
	for end := c.view.Now.Add(d); c.view.Now.Before(end); c.view.Now = c.view.Now.Add(time.Second) {
		for _, name := range slices.Sorted(maps.Keys(c.Protections)) {
			if reply := c.reply(c.Protections[name]); reply.Kind != "" {
				c.commit(name, reply)
			}
		}
		for _, cmd := range Decide(c.State, c.view) {
			if cmd.Kind != Ask {
				c.began[cmd.Domain] = c.view.Now
				c.commit(cmd.Domain, cmd)
			}
		}
	}
}

func (c *runningCluster) reply(p Protection) Command {
	switch name := p.Domain; {
	case !slices.Contains(c.view.Alive, p.Primary), c.replicaGone(p):
	case p.Moving && c.failsAfter[name] > 0:
		if c.view.Now.Sub(c.began[name]) >= c.failsAfter[name] {
			return Command{Kind: MoveFailed}
		}
	case p.Moving && c.unmigratable[name] && !p.MayReboot():
		return Command{Kind: MoveFailed, NeedsReboot: true, Cause: "it has a device"}
	case p.Moving:
		if c.unmigratable[name] {
			c.rebooted = append(c.rebooted, name)
		}
		return Command{Kind: FailOver, Planned: true}
	case p.Phase == Recovering:
		return Command{Kind: Restored}
	case p.Phase == Syncing:
		return Command{Kind: Synced}
	case p.Seed.Host != "" && !p.Seed.Ready:
		return Command{Kind: Seeded, Backup: p.Seed.Host}
	case p.Transfer.Active() && p.Failback.Started:
		return Command{Kind: MovedOff}
	}
	return Command{}
}

func (c *runningCluster) wantMoved() {
	c.Helper()
	if p := c.guest(); p.Primary == "h1" {
		c.Errorf("g1 is still on h1 after an hour: %s", next(c.State, c.view, p))
	}
}

// wantHosts checks where a guest and its replica are, such as "h1 h2". A guest without a replica is "h1 ".
func (c *runningCluster) wantHosts(guest, want string) {
	c.Helper()
	if p := c.Protections[guest]; p.Primary+" "+p.Backup != want {
		c.Errorf("got %s on %q, want %q: %s", guest, p.Primary+" "+p.Backup, want, next(c.State, c.view, p))
	}
}

// count returns how many commands of a kind were committed for a guest.
func (c *runningCluster) count(guest string, kind Kind) (n int) {
	for _, cmd := range c.log {
		if cmd.Domain == guest && cmd.Kind == kind {
			n++
		}
	}
	return n
}

// deciderAfter returns the leader's decider for an edited cluster, and g1.
func deciderAfter(t *testing.T, edits ...edit) (*decider, Protection) {
	s := situationAfter(t, edits...)
	d := &decider{state: s.State, view: s.View, nodes: map[string]*host{}}
	d.placement = newPlacement(s.State, s.View, d.grouped())
	return d, s.Protections["g1"]
}

// accepts limits the drain of a host to some harm.
func accepts(host string, harm Harm) edit {
	return func(s *situation) { s.Consents = with(s.Consents, host, Consent{All: harm}) }
}

func inPhase(phase Phase) edit     { return editG1(func(p *Protection) { p.Phase = phase }) }
func withSeed(seed SeedState) edit { return editG1(func(p *Protection) { p.Seed = seed }) }
func withMemory(bytes uint64) edit { return editG1(func(p *Protection) { p.Memory = bytes }) }
func movingTo(host string) edit    { return editG1(func(p *Protection) { p.Destination = host }) }
func handsOver(s *situation)       { editG1(func(p *Protection) { p.Moving = true })(s) }
func limitedMove(s *situation)     { editG1(func(p *Protection) { p.Move.Limited = true })(s) }
func cannotMigrate(s *situation)   { editG1(func(p *Protection) { p.NeedsReboot = "a device" })(s) }
func pausesReplica(s *situation)   { editG1(func(p *Protection) { p.Alone = s.Now.Add(time.Minute) })(s) }

func hostsHaveNotAnswered(s *situation) {
	s.Unfit = func(Protection, string) (string, bool) { return "", false }
}

// backupIsTooSmall puts g1 into restart mode, with more memory than h2 has.
func backupIsTooSmall(s *situation) {
	editG1(func(p *Protection) { p.Mode, p.Memory = ModeRestart, 1<<30 })(s)
	s.MemoryFree = map[string]uint64{"h2": 0}
}

// next returns the sentence of nextStep.
func next(s State, v View, p Protection) string {
	n, _ := nextStep(s, v, p)
	return n.String()
}

// describeDecision returns the command with its target, or else the reason why there is none.
func describeDecision(next decision) string {
	switch {
	case next.Kind != "":
		return string(next.Kind) + " " + next.Backup
	case next.why != nil:
		return next.why()
	}
	return ""
}

func wantEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}
