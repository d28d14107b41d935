package members

import (
	"slices"

	"github.com/hamgr/hamgr/hamgr/core"
)

// role is this host's relation to a member.
type role string

const (
	none    role = ""
	active  role = "runs"    // the guest is on this host
	standby role = "standby" // this host is the guest's backup host
)

func roleOf(host string, s core.State, m core.ScaleMember) role {
	if s.MemberNode(m) == host {
		return active
	}
	if p, ok := s.Protections[m.Domain]; ok && p.UUID == m.UUID && p.Backup == host {
		return standby
	}
	return none
}

// duty lists the steps to take for a member. They run in the order of the fields, until one fails.
type duty struct {
	start    bool         // start the guest
	stop     bool         // ask the guest to shut down
	learn    bool         // import the other members' flows, whose next packets will arrive here
	apply    bool         // write the flow distribution to its tables
	answer   bool         // check that it responds at all addresses of the visible member
	announce bool         // announce its addresses to the network
	measure  bool         // measure its flows and load, and replace report with the result of reportOf
	report   core.Command // propose this command, unless it is empty
}

// dutyOf decides what to do for a member, from the group's state and whether the guest is running here.
func dutyOf(g core.ScaleGroup, number int, running bool) duty {
	m, wanted := g.Members[number], slices.Contains(g.Serve, number)
	is := func(kind core.Kind, phase core.MemberPhase, what string) core.Command {
		return command(g, kind, m.Domain+" "+what, core.ScaleStep{Member: number, Phase: phase})
	}
	switch {
	case m.Phase == core.MemberStarting && running:
		return duty{apply: true, answer: true, report: is(core.ScaleStarted, core.MemberRuns, "runs")}
	case m.Phase == core.MemberStarting:
		return duty{start: true}
	case m.Phase == core.MemberStopping && running:
		return duty{stop: true}
	case m.Phase == core.MemberStopping, m.Phase == core.MemberOff && m.Missing && !running:
		return duty{report: is(core.ScaleStopped, core.MemberOff, "was shut down")}
	case m.Phase == core.MemberOff && !running:
		return duty{}
	case m.Phase == core.MemberOff && wanted:
		return duty{apply: true, report: is(core.ScaleMemberIs, core.MemberStarting, "was started manually")}
	case m.Phase == core.MemberOff && m.Missing && g.Replacing:
		const cause = "is still running, but its flows go to other members"
		return duty{apply: true, report: is(core.ScaleMemberIs, core.MemberStopping, cause)}
	case m.Phase == core.MemberOff: // nobody has asked to stop it, so it keeps running, hidden
		return duty{apply: true}
	case !running:
		return duty{report: is(core.ScaleLost, core.MemberOff, "has stopped")}
	case g.Heard == number && !g.Announced:
		announced := is(core.ScaleAnnounced, "", "answers for the group's addresses")
		return duty{learn: true, apply: true, announce: true, report: announced}
	}
	return duty{apply: true, measure: true}
}

type measured struct {
	drained     bool // it has had no old flows for several rounds
	notHandling bool // it has dropped all the new flows that it has recently received
	load        core.MemberLoad
}

var loadCauses = map[core.MemberLoad]string{
	core.MemberBusy: " is overloaded", core.MemberIdle: " is mostly idle", "": " has a normal load",
}

// reportOf returns the command that reports a measurement, or an empty one if there is nothing to report.
func reportOf(g core.ScaleGroup, number int, found measured) core.Command {
	m, step := g.Members[number], core.ScaleStep{Member: number}
	switch {
	case m.Draining && found.drained:
		return command(g, core.ScaleDrained, "the last old flow of "+m.Domain+" has ended", step)
	case m.Draining:
	case found.notHandling: // other members take its slots until it has finished booting
		step.Phase = core.MemberStarting
		return command(g, core.ScaleMemberIs, m.Domain+" is not handling the new flows that it receives", step)
	case g.Most > 0 && found.load != m.Load:
		g.Version, step.Load = 0, found.load // a load is valid for any version of the group
		return command(g, core.ScaleBusy, m.Domain+loadCauses[found.load], step)
	}
	return core.Command{}
}

func command(g core.ScaleGroup, kind core.Kind, cause string, step core.ScaleStep) core.Command {
	return core.Command{Kind: kind, Domain: g.Name, Generation: g.Version, Cause: cause, Scale: &step}
}
