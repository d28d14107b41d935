package protocol

import "github.com/hamgr/hamgr/hamgr/core"

// CareCommand returns the command with which a node reports Care.Tell about the named guest.
func CareCommand(node, name string, s core.State, kind core.Kind) core.Command {
	p := s.Protections[name]
	c := core.Command{Kind: kind, Domain: name, Generation: p.Generation, Node: &core.Node{Name: node}}
	switch kind {
	case core.CopyFound:
		c.Cause = "the protected guest was started a second time; the duplicate is isolated from the network"
	case core.CopyGone:
		c.Cause = "the duplicate has stopped"
	case core.Started:
		c.Cause = "it was started"
	case core.Unprotect:
		c.Cause = "the guest is off, and " + node + " has no definition of it"
	case core.HostBooted:
		c.Cause = node + " was shut down or lost power"
		if p.Phase == core.Off {
			c.Cause = node + " has booted"
		}
	case core.AutostartRestored, core.RunsAgain, core.EndedAgain:
		c.Generation = s.Ended[name].Generation
	}
	return c
}
